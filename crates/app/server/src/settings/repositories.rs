//! The `repositories` setting, which declares the places that backups are written to.

use super::Settings;
use anyhow::{Context, ensure};
use quorate_backup_stores::RepositorySettings;
use std::collections::BTreeMap;
use std::path::Path;
use toml::Value;

impl Settings {
    /// Returns the backup repositories by name. Key and credentials files are read later, whenever a repository is opened.
    pub(crate) fn repositories(&self) -> anyhow::Result<BTreeMap<String, RepositorySettings>> {
        let parsed = self.repositories.iter().map(|(name, value)| {
            let settings = parse(name, value)
                .with_context(|| format!("invalid section [repositories.{name}]"))?;
            Ok((name.clone(), settings))
        });
        parsed.collect()
    }

    /// Returns the directory of a repository, or `None` if it is in an object store.
    pub(crate) fn repository_directory(&self, name: &str) -> Option<&Path> {
        let url = self.repositories.get(name)?.get("url")?.as_str()?;
        url.strip_prefix("file://").map(Path::new)
    }
}

fn parse(name: &str, value: &Value) -> anyhow::Result<RepositorySettings> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    ensure!(
        !name.is_empty() && name.bytes().all(is_allowed),
        "a name may contain only letters, digits, hyphens and underscores"
    );
    ensure!(value.is_table(), "expected a table with at least a url");
    let settings: RepositorySettings = value.clone().try_into()?;
    settings.validate()?;
    Ok(settings)
}
