//! Reads files that the operator names in the configuration, with a size limit.

use std::fs::File;
use std::io;
use std::io::Read;
use std::path::Path;

/// Maximum size of such a file.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// Reads a configuration, certificate or key file. A wrong path may name an endless file, which
/// fails with [`io::ErrorKind::FileTooLarge`] instead of exhausting memory.
pub fn read_config_file(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let file = File::open(path)?;
    if file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > FILE_BYTES_MAX {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    Ok(bytes)
}
