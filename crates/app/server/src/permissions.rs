//! Restricts file permissions to the node's own user, because the files contain rows and password
//! hashes.

use nix::sys::stat::{Mode, umask};
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::{fs, io};

/// A dedicated file system has this directory, which only root may read.
pub const LOST_AND_FOUND: &str = "lost+found";
/// The permission bits of the group and of other users.
const OTHERS: u32 = 0o077;

/// Sets the umask, so that files created from now on are private.
pub(crate) fn keep_new_files_private() {
    umask(Mode::S_IRWXG | Mode::S_IRWXO);
}

/// Recursively removes the permissions of the group and of other users. Logs a warning for each
/// path that cannot be changed, such as one that belongs to another user.
pub(crate) fn make_private(directory: &Path) -> io::Result<()> {
    let mut left = vec![directory.to_owned()];
    while let Some(path) = left.pop() {
        let found = fs::symlink_metadata(&path)?;
        if found.is_symlink() || path.ends_with(LOST_AND_FOUND) {
            continue;
        }
        let mode = found.permissions().mode();
        if mode & OTHERS != 0 {
            let private = Permissions::from_mode(mode & !OTHERS);
            if let Err(error) = fs::set_permissions(&path, private) {
                tracing::warn!(path = %path.display(), %error, "cannot restrict the permissions of this path; other users may be able to read it");
            }
        }
        if found.is_dir() {
            for entry in fs::read_dir(&path)? {
                left.push(entry?.path());
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use tempfile::TempDir;

    #[test]
    fn make_private_removes_group_and_other_permissions() {
        let directory = TempDir::new().unwrap();
        let inside = directory.path().join("a/b");
        fs::create_dir_all(&inside).unwrap();
        let file = inside.join("rows");
        fs::write(&file, "secret").unwrap();
        let elsewhere = TempDir::new().unwrap();
        let of_others = elsewhere.path().join("file");
        fs::write(&of_others, "").unwrap();
        std::os::unix::fs::symlink(&of_others, inside.join("link")).unwrap();
        for path in [directory.path(), &inside, &file, &of_others] {
            fs::set_permissions(path, Permissions::from_mode(0o755)).unwrap();
        }
        make_private(directory.path()).unwrap();
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!([directory.path(), &inside, &file].map(mode), [0o700; 3]);
        assert_eq!(mode(&of_others), 0o755);
    }
}
