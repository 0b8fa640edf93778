//! Identifies a data directory, so that a node notices when it has been started from a copy.

use quorate_node::DiskId;
use quorate_types::murmur3_h1;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::UNIX_EPOCH;

/// The files below a block device in sysfs that identify its volume. For a partition, they are in the parent.
const SERIAL_FILES: [&str; 6] = [
    "wwid",
    "device/wwid",
    "serial",
    "../wwid",
    "../device/wwid",
    "../serial",
];

/// Returns hashes of the directory's inode number and creation time, which differ in a copy of the files, and of its
/// volume's serial number and UUID, which differ in a copy of the volume. Device numbers, addresses and host names are
/// left out, because they change when the same volume is attached to another machine.
pub(crate) fn disk_id(directory: &Path) -> Option<DiskId> {
    let metadata = fs::metadata(directory).ok()?;
    let created = metadata
        .created()
        .ok()
        .and_then(|time| time.duration_since(UNIX_EPOCH).ok())
        .unwrap_or_default();
    let identity = [
        &metadata.ino().to_be_bytes()[..],
        &created.as_nanos().to_be_bytes(),
        &read_first(metadata.dev(), &SERIAL_FILES),
    ];
    Some(DiskId {
        directory: murmur3_h1(&identity.concat()) as u32,
        volume: murmur3_h1(&read_first(metadata.dev(), &["dm/uuid"])) as u32,
    })
}

/// Returns the contents of the first of these sysfs files that a block device has, or nothing.
fn read_first(device: u64, files: &[&str]) -> Vec<u8> {
    // Linux splits the minor number around the 12 bits of the major number.
    let major = (device >> 8) & 0xfff;
    let minor = (device & 0xff) | ((device >> 12) & 0xf_ff00);
    files
        .iter()
        .find_map(|file| fs::read(format!("/sys/dev/block/{major}:{minor}/{file}")).ok())
        .unwrap_or_default()
}
