//! Reads static credentials from a file or from the environment.

use crate::error::{SettingsError, invalid, read};
use std::path::Path;

/// Looks up an environment variable. Tests supply their own, so they never see the machine's credentials.
pub(crate) type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

/// A source of named values.
pub(crate) enum Values<'a> {
    /// The path and text of a file in the format of AWS credentials files.
    File(&'a Path, String),
    /// The environment, in which the names are in upper case.
    Environment(Environment<'a>),
}

impl<'a> Values<'a> {
    /// Uses `file` if there is one, and otherwise the environment.
    pub(crate) fn load(
        file: Option<&'a Path>,
        environment: Environment<'a>,
    ) -> Result<Self, SettingsError> {
        Ok(match file {
            Some(path) => Self::File(path, String::from_utf8_lossy(&read(path)?).into_owned()),
            None => Self::Environment(environment),
        })
    }

    pub(crate) fn optional(&self, name: &str) -> Result<Option<String>, SettingsError> {
        let value = match self {
            Self::File(_, text) => in_default_profile(text, name).map(str::to_owned),
            Self::Environment(variable) => variable(&name.to_uppercase()),
        };
        match value
            .as_deref()
            .map(str::trim)
            .filter(|value| !value.is_empty())
        {
            // The value goes into an HTTP header.
            Some(value) if !value.bytes().all(|byte| byte.is_ascii_graphic()) => {
                Err(invalid(format!("{name} has an invalid character")))
            }
            value => Ok(value.map(str::to_owned)),
        }
    }

    pub(crate) fn required(&self, name: &str) -> Result<String, SettingsError> {
        self.optional(name)?.ok_or_else(|| match self {
            Self::File(path, _) => invalid(format!(
                "{} has no {name} in its default profile",
                path.display()
            )),
            Self::Environment(_) => invalid(format!(
                "the node's environment has no {}",
                name.to_uppercase()
            )),
        })
    }
}

/// Returns a value that is in the section `[default]`, or before any section.
fn in_default_profile<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let mut is_default = true;
    text.lines().map(str::trim).find_map(|line| {
        if line.starts_with('[') {
            is_default = line == "[default]";
        }
        let (key, value) = line.split_once('=')?;
        (is_default && key.trim().eq_ignore_ascii_case(name)).then_some(value)
    })
}
