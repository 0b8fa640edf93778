//! Loads the keys that verify the tokens of clients, and reloads them when their file changes.

use anyhow::Context;
use quorate_jwt::{KeySet, Policy, Verifier};
use quorate_net::read_config_file;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The interval at which the file is checked for changes.
const RELOAD_INTERVAL: Duration = Duration::from_secs(2);

/// A verifier, and the file that has its keys.
pub(crate) struct TokenKeys {
    path: PathBuf,
    /// The contents from which the present keys come.
    contents: Vec<u8>,
    verifier: Arc<Verifier>,
}

impl TokenKeys {
    /// Reads the keys.
    pub(crate) fn load(path: &Path, policy: Policy) -> anyhow::Result<Self> {
        let contents = read(path)?;
        Ok(Self {
            verifier: Arc::new(Verifier::new(policy, parse(path, &contents)?)),
            path: path.to_owned(),
            contents,
        })
    }

    /// Returns the verifier, and keeps its keys up to date from now on.
    pub(crate) fn reload_on_change(mut self) -> Arc<Verifier> {
        let verifier = Arc::clone(&self.verifier);
        tokio::spawn(async move {
            let mut last_error = None;
            loop {
                tokio::time::sleep(RELOAD_INTERVAL).await;
                let path = self.path.clone();
                // A read that has panicked is repeated like any other.
                let Ok(contents) = tokio::task::spawn_blocking(move || read(&path)).await else {
                    continue;
                };
                let result = contents.and_then(|contents| self.install(contents));
                let error = result.err().map(|error| format!("{error:#}"));
                if error != last_error
                    && let Some(error) = &error
                {
                    tracing::error!(
                        %error,
                        "failed to reload the keys for tokens; the previous ones stay in use"
                    );
                }
                last_error = error;
            }
        });
        verifier
    }

    fn install(&mut self, contents: Vec<u8>) -> anyhow::Result<()> {
        if contents != self.contents {
            let keys = parse(&self.path, &contents)?;
            let count = keys.count();
            self.verifier.replace_keys(keys);
            self.contents = contents;
            tracing::info!(count, "reloaded the keys for tokens");
        }
        Ok(())
    }
}

fn read(path: &Path) -> anyhow::Result<Vec<u8>> {
    read_config_file(path).with_context(|| format!("cannot read jwt_keys {}", path.display()))
}

fn parse(path: &Path, contents: &[u8]) -> anyhow::Result<KeySet> {
    KeySet::parse(contents)
        .map_err(anyhow::Error::msg)
        .with_context(|| format!("cannot use jwt_keys {}", path.display()))
}
