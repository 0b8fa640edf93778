//! Tells the operator what to do when a disk fault stops the node, because a restart alone would meet it again.

/// The texts of EIO in glibc and musl, and of a corrupt state file. RocksDB reports its errors only as text.
const FAULTS: [&str; 3] = [
    "Input/output error",
    "I/O error",
    "its checksum does not match",
];
/// Parts of the messages that already name a remedy.
const REMEDIES: [&str; 3] = ["--replace", "--renew-metadata", "check the disk"];

/// Appends the general remedy to a disk fault that has no specific one.
pub(crate) fn add_to(error: anyhow::Error) -> anyhow::Error {
    let message = format!("{error:#}");
    let mentions = |texts: &[&str]| texts.iter().any(|text| message.contains(text));
    if !mentions(&FAULTS) || mentions(&REMEDIES) {
        return error;
    }
    anyhow::anyhow!(
        "{message}; check the disk. If the error persists, move the data directory away and start with --replace and \
         this node's host ID from `quorate admin status`, to stream the data from the other replicas"
    )
}
