//! The settings of encryption at rest, which name the sources of the operator's keys.

use super::{Secret, Settings};
use anyhow::{Context, anyhow, ensure};
use quorate_encryption::{OperatorKey, run_key_command};
use quorate_net::read_config_file;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The time limit of the key command. A first start runs it twice, within the 90 seconds that systemd allows.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);

/// The key files and the key command of a node.
#[derive(Debug, Clone)]
pub(crate) struct KeySource {
    files: Vec<PathBuf>,
    command: Vec<Secret>,
}

impl KeySource {
    pub(crate) fn of(settings: &Settings) -> Self {
        Self {
            files: settings.encryption_key_files.clone(),
            command: settings.encryption_key_command.clone(),
        }
    }

    pub(crate) fn files(&self) -> &[PathBuf] {
        &self.files
    }

    /// Returns the keys of all files and of the command. The list is empty only if neither setting is used.
    ///
    /// One failure fails the whole list, because the node would retire a key that it could not read.
    pub(crate) fn read(&self) -> anyhow::Result<Vec<OperatorKey>> {
        let mut keys = Vec::new();
        for path in &self.files {
            keys.push(read_key_file(path)?);
        }
        let words: Vec<&str> = self.command.iter().map(|word| word.0.as_str()).collect();
        if let Some((program, arguments)) = words.split_first() {
            let printed = run_key_command(program, arguments, COMMAND_TIMEOUT)
                .map_err(|error| anyhow!("encryption_key_command {error}"))?;
            keys.extend(printed);
        }
        Ok(keys)
    }
}

fn read_key_file(path: &Path) -> anyhow::Result<OperatorKey> {
    let text = read_config_file(path)
        .with_context(|| format!("cannot read {} in encryption_key_files", path.display()))?;
    // As one key, the lines would stop opening the directory when a rotation removes one of them. A binary key may
    // contain a newline by chance.
    let has_several_lines =
        str::from_utf8(&text).is_ok_and(|text| text.trim_ascii().contains('\n'));
    ensure!(
        !has_several_lines,
        "{} in encryption_key_files has several lines; put each key on one line, in a file of its own",
        path.display()
    );
    OperatorKey::new(&text).with_context(|| {
        format!(
            "{} in encryption_key_files has fewer than {} bytes; generate a key with `openssl rand -hex 32`",
            path.display(),
            OperatorKey::BYTES_MIN
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    const KEY: &str = "a-sesame-of-thirty-two-bytes-or-more";

    fn load(flags: &[String]) -> Settings {
        Settings::load(None, std::iter::empty(), flags).unwrap()
    }

    #[test]
    fn keys_come_from_the_files_and_the_command_together() {
        assert!(KeySource::of(&load(&[])).read().unwrap().is_empty());
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("key");
        fs::write(&path, format!("{KEY}1\n")).unwrap();
        let settings = load(&[
            format!("encryption_key_files={}", path.display()),
            format!("encryption_key_command=echo,{KEY}2"),
        ]);
        let expected =
            [1, 2].map(|number| OperatorKey::new(format!("{KEY}{number}").as_bytes()).unwrap());
        assert_eq!(KeySource::of(&settings).read().unwrap(), expected);

        let shown = format!("{settings:?} {:?}", settings.shown().unwrap());
        assert!(!shown.contains("sesame"), "{shown}");
    }

    #[test]
    fn binary_key_and_key_between_blank_lines_are_one_key() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("key");
        for contents in [b"\xff\n".repeat(20), format!("\n{KEY}\r\n\n").into_bytes()] {
            fs::write(&path, &contents).unwrap();
            assert_eq!(
                read_key_file(&path).ok(),
                Some(OperatorKey::new(&contents).unwrap())
            );
        }
    }

    #[test]
    fn one_unusable_source_fails_the_list_and_names_its_setting() {
        let directory = tempfile::tempdir().unwrap();
        let top = directory.path().display();
        fs::write(directory.path().join("good"), KEY).unwrap();
        fs::write(directory.path().join("short"), "sesame").unwrap();
        fs::write(directory.path().join("two"), format!("{KEY}1\n{KEY}2\n")).unwrap();
        for (flag, expected) in [
            (
                format!("encryption_key_files={top}/good,{top}/absent"),
                "absent in encryption_key_files: No such file",
            ),
            (
                format!("encryption_key_files={top}/good,{top}/short"),
                "short in encryption_key_files has fewer than 32",
            ),
            (
                format!("encryption_key_files={top}/two"),
                "two in encryption_key_files has several lines",
            ),
            (
                "encryption_key_command=false,sesame".to_owned(),
                "encryption_key_command failed",
            ),
        ] {
            let settings = load(&[format!("encryption_key_files={top}/good"), flag]);
            let error = format!("{:#}", KeySource::of(&settings).read().unwrap_err());
            assert!(
                error.contains(expected) && !error.contains("sesame"),
                "{error}"
            );
        }
    }
}
