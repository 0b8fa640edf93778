//! Checks for the processor instructions that the bundled RocksDB is compiled to use.

/// Fails if the processor lacks a required instruction, which would otherwise end the node with SIGILL.
pub(crate) fn check() -> anyhow::Result<()> {
    #[cfg(target_arch = "x86_64")]
    anyhow::ensure!(
        is_x86_feature_detected!("sse4.2") && is_x86_feature_detected!("popcnt"),
        "this processor lacks the SSE 4.2 or POPCNT instructions; in a virtual machine, choose the \
         processor type x86-64-v2 or later"
    );
    #[cfg(target_arch = "aarch64")]
    anyhow::ensure!(
        std::arch::is_aarch64_feature_detected!("crc")
            && std::arch::is_aarch64_feature_detected!("pmull"),
        "this processor lacks the ARMv8 CRC or PMULL instructions"
    );
    Ok(())
}
