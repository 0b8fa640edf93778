//! Unlocks an encrypted data directory, creates the key of a new one, and follows changes of the operator's keys.
//!
//! The stored node key is always wrapped with exactly the configured keys. A new list is accepted only if one of its
//! keys opens the present file, so a faulty key source cannot replace the only keys that work.

use crate::settings::KeySource;
use anyhow::{Context, bail, ensure};
use quorate_diagnostics::Encryption;
use quorate_encryption::{NodeKey, OperatorKey, Unwrapped, has_hardware_aes};
use quorate_storage::node_key::{self, DirectoryState};
use std::io;
use std::path::{Path, PathBuf};
use tokio::signal::unix::{SignalKind, signal};

/// The operator's keys, and the state in which they have found a data directory.
#[derive(Debug)]
pub(crate) struct Keyring {
    directory: PathBuf,
    source: KeySource,
    operator_keys: Vec<OperatorKey>,
    state: DirectoryState,
}

impl Keyring {
    /// Opens the node key of a directory, if it has one, with keys that were read from `source`. Only reads (**EN2**).
    pub(crate) fn unlock(
        directory: &Path,
        source: KeySource,
        operator_keys: Vec<OperatorKey>,
    ) -> anyhow::Result<Self> {
        Ok(Self {
            state: node_key::unlock(directory, &operator_keys)?,
            directory: directory.to_owned(),
            source,
            operator_keys,
        })
    }

    /// Returns the key of the node's files, or `None` if they are plain or do not exist yet.
    pub(crate) fn node_key(&self) -> Option<NodeKey> {
        match &self.state {
            DirectoryState::Encrypted(unwrapped) => Some(unwrapped.key.clone()),
            DirectoryState::Unused | DirectoryState::Plain => None,
        }
    }

    /// Returns the state for reports.
    pub(crate) fn encryption(&self) -> Encryption {
        match self.state {
            _ if self.operator_keys.is_empty() => Encryption::Off,
            DirectoryState::Plain => Encryption::Pending,
            DirectoryState::Unused | DirectoryState::Encrypted(_) => Encryption::On,
        }
    }

    /// Returns a warning for each way in which the keys fail to protect the node, or make it slow.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if self.encryption() == Encryption::Pending {
            warnings.push(
                "the data directory is not encrypted, because it was created without a key; replace this node to encrypt it"
                    .to_owned(),
            );
        }
        if self.encryption() == Encryption::On && !has_hardware_aes() {
            warnings.push(
                "this processor has no AES instructions, so encryption at rest will be slow"
                    .to_owned(),
            );
        }
        if let Ok(directory) = self.directory.canonicalize() {
            for path in self.source.files() {
                if path
                    .canonicalize()
                    .is_ok_and(|path| path.starts_with(&directory))
                {
                    warnings.push(format!(
                        "the key {} is inside the data directory, so every copy of the data includes it; move it to another volume",
                        path.display()
                    ));
                }
            }
        }
        warnings
    }

    /// Records that the directory has been erased, together with its node key.
    pub(crate) fn forget_node_key(&mut self) {
        self.state = DirectoryState::Unused;
    }

    /// Creates the key of a new node, or wraps the existing one again if the operator's keys have changed. This must
    /// precede every other write.
    pub(crate) fn store(&mut self) -> anyhow::Result<()> {
        match &self.state {
            DirectoryState::Unused if !self.operator_keys.is_empty() => {
                let key = self.create_node_key()?;
                self.state = DirectoryState::Encrypted(Unwrapped {
                    key,
                    is_current: true,
                });
            }
            // A node whose disk is full must still start.
            DirectoryState::Encrypted(unwrapped) if !unwrapped.is_current => {
                log_rotation(self.write(&unwrapped.key));
            }
            DirectoryState::Unused | DirectoryState::Plain | DirectoryState::Encrypted(_) => {}
        }
        Ok(())
    }

    fn create_node_key(&self) -> anyhow::Result<NodeKey> {
        // With a command that generates a key, the node would work until its first restart, and then lose its data.
        let again = self.source.read()?;
        ensure!(
            again.iter().any(|key| self.operator_keys.contains(key)),
            "the encryption key differs each time that it is read; encryption_key_command must print a stored key, not generate one"
        );
        let key = NodeKey::generate();
        self.write(&key)?;
        Ok(key)
    }

    fn write(&self, key: &NodeKey) -> anyhow::Result<()> {
        node_key::store(&self.directory, key, &self.operator_keys).with_context(|| {
            format!(
                "cannot write the file '{}' in the data directory",
                node_key::FILE_NAME
            )
        })
    }

    /// From now on, reads the operator's keys again at each SIGHUP. Does nothing on a plain node.
    pub(crate) fn rotate_on_hangup(&self) -> io::Result<()> {
        if self.node_key().is_none() {
            return Ok(());
        }
        let mut hangups = signal(SignalKind::hangup())?;
        let directory = self.directory.clone();
        let source = self.source.clone();
        tokio::spawn(async move {
            while hangups.recv().await.is_some() {
                let directory = directory.clone();
                let source = source.clone();
                let rotation = tokio::task::spawn_blocking(move || rotate(&directory, source));
                log_rotation(rotation.await.unwrap_or_else(|error| Err(error.into())));
            }
        });
        Ok(())
    }
}

/// Reads the operator's keys, and makes them the only ones that open the directory.
fn rotate(directory: &Path, source: KeySource) -> anyhow::Result<()> {
    let operator_keys = source.read()?;
    let keyring = Keyring::unlock(directory, source, operator_keys)?;
    match &keyring.state {
        DirectoryState::Encrypted(unwrapped) if unwrapped.is_current => Ok(()),
        DirectoryState::Encrypted(unwrapped) => keyring.write(&unwrapped.key),
        DirectoryState::Unused | DirectoryState::Plain => {
            bail!(
                "the file '{}' is missing from the data directory",
                node_key::FILE_NAME
            )
        }
    }
}

fn log_rotation(outcome: anyhow::Result<()>) {
    match outcome {
        Ok(()) => {
            tracing::info!("applied the encryption keys; no other key opens the data directory");
        }
        Err(error) => tracing::error!(
            error = format!("{error:#}"),
            "failed to apply the encryption keys; the next start needs one of the previous keys"
        ),
    }
}

/// Keeps the process from writing a core dump, which would hold its keys and rows. A limit on the size of core files
/// would not bind a program to which the kernel pipes them.
pub(crate) fn disable_core_dumps() -> anyhow::Result<()> {
    nix::sys::prctl::set_dumpable(false).context("cannot disable core dumps")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::Settings;
    use std::fs;
    use tempfile::TempDir;

    /// A data directory, and the key files `a`, `b` and `c` beside it.
    struct Machine(TempDir);

    impl Machine {
        fn new() -> Self {
            let top = tempfile::tempdir().unwrap();
            fs::create_dir_all(top.path().join("data/blobs")).unwrap();
            for name in ["a", "b", "c"] {
                fs::write(top.path().join(name), name.repeat(32)).unwrap();
            }
            Self(top)
        }

        fn data(&self) -> PathBuf {
            self.0.path().join("data")
        }

        fn files(&self, names: &[&str]) -> KeySource {
            let paths: Vec<String> = names
                .iter()
                .map(|name| format!("{}/{name}", self.0.path().display()))
                .collect();
            source(format!("encryption_key_files={}", paths.join(",")))
        }

        fn start(&self, source: KeySource) -> anyhow::Result<Keyring> {
            let operator_keys = source.read()?;
            let mut keyring = Keyring::unlock(&self.data(), source, operator_keys)?;
            keyring.store()?;
            Ok(keyring)
        }

        fn refusal(&self, source: KeySource) -> String {
            self.start(source).unwrap_err().to_string()
        }
    }

    fn source(flag: String) -> KeySource {
        KeySource::of(&Settings::load(None, std::iter::empty(), &[flag]).unwrap())
    }

    #[test]
    fn rotation_keeps_the_node_key_and_retires_the_omitted_keys() {
        let machine = Machine::new();
        let key = machine.start(machine.files(&["a"])).unwrap().node_key();
        assert!(key.is_some());
        assert_eq!(
            machine
                .start(machine.files(&["a", "b"]))
                .unwrap()
                .node_key(),
            key
        );
        rotate(&machine.data(), machine.files(&["b"])).unwrap();
        assert!(
            machine
                .refusal(machine.files(&["a"]))
                .contains("another key")
        );
        assert_eq!(
            machine.start(machine.files(&["b"])).unwrap().node_key(),
            key
        );
    }

    #[test]
    fn rotation_to_unrelated_or_unreadable_keys_changes_nothing() {
        let machine = Machine::new();
        machine.start(machine.files(&["a", "b"])).unwrap();
        let stored = || fs::read(machine.data().join("blobs/node-key")).unwrap();
        let before = stored();
        for (names, expected) in [
            (&["c"][..], "another key"),
            (&["a", "absent"][..], "cannot read"),
        ] {
            let error = rotate(&machine.data(), machine.files(names)).unwrap_err();
            assert!(error.to_string().contains(expected), "{error}");
            assert_eq!(stored(), before);
        }
    }

    #[test]
    fn command_that_generates_a_key_cannot_create_a_node() {
        let machine = Machine::new();
        let random = source("encryption_key_command=cat,/proc/sys/kernel/random/uuid".to_owned());
        assert!(machine.refusal(random).contains("differs each time"));
        assert!(!machine.data().join("blobs/node-key").exists());
    }

    #[test]
    fn plain_directory_stays_plain_with_a_warning_until_it_is_erased() {
        let machine = Machine::new();
        assert_eq!(
            machine.start(machine.files(&[])).unwrap().encryption(),
            Encryption::Off
        );
        fs::write(machine.data().join("blobs/host-id"), [0; 20]).unwrap();
        fs::copy(machine.0.path().join("a"), machine.data().join("key")).unwrap();
        let mut keyring = machine.start(machine.files(&["data/key"])).unwrap();
        assert_eq!(keyring.encryption(), Encryption::Pending);
        assert_eq!(keyring.node_key(), None);
        let warnings = keyring.warnings().join("\n");
        assert!(
            warnings.contains("not encrypted") && warnings.contains("inside the data"),
            "{warnings}"
        );

        keyring.forget_node_key();
        keyring.store().unwrap();
        assert_eq!(keyring.encryption(), Encryption::On);
        assert!(keyring.node_key().is_some());
    }
}
