// The checker of transaction histories. The test in ../transactions/history.rs builds it.
module quorate/tests/consistency/porcupine

go 1.27.0

require github.com/anishathalye/porcupine v1.3.1
