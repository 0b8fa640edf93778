//! Checks the settings that a first start requires. Reports all missing ones at once, with an
//! example command that supplies them.

use crate::settings::{PASSWORD_VARIABLE, Settings};
use anyhow::anyhow;
use std::io;

/// A missing setting, the reason why it is needed, and the additions to the example command.
struct MissingSetting {
    setting: &'static str,
    why: String,
    variables: String,
    flags: String,
}

impl MissingSetting {
    fn new(setting: &'static str, why: impl Into<String>, value: &str) -> Self {
        Self {
            setting,
            why: why.into(),
            variables: String::new(),
            flags: format!(" --set {setting}={}", quoted(value)),
        }
    }
}

/// Fails if a first start cannot succeed. `mkdir_error` is the error from creating the data
/// directory, `founds_cluster` is whether `--found-cluster` was given, and `command` is the
/// process's command line.
pub(crate) fn check(
    settings: &Settings,
    mkdir_error: Option<io::Error>,
    founds_cluster: bool,
    command: impl Iterator<Item = String>,
) -> anyhow::Result<()> {
    let mut missing = Vec::new();
    if let Some(error) = mkdir_error {
        let directory = settings.data_directory.display();
        let why = format!("cannot create {directory}: {error}");
        missing.push(MissingSetting::new("data_directory", why, "quorate-data"));
    }
    if settings.seeds.is_empty() {
        let why = "list this node to create a new cluster, or existing nodes to join their cluster";
        missing.push(MissingSetting::new("seeds", why, settings.advertised()));
    }
    let founds = founds_cluster || settings.is_only_seed();
    if settings.authentication && founds && settings.superuser().is_none() {
        let variables = format!("{PASSWORD_VARIABLE}='choose a password' ");
        let name = &settings.initial_superuser;
        let mut role = if name.is_empty() {
            let why = "authentication is on, so a new cluster needs the name and password of its first superuser";
            MissingSetting::new("initial_superuser", why, "admin")
        } else {
            let why = format!(
                "set this environment variable to the password for the initial superuser {name}"
            );
            MissingSetting {
                flags: String::new(),
                ..MissingSetting::new(PASSWORD_VARIABLE, why, "")
            }
        };
        role.variables = variables;
        missing.push(role);
    }
    if missing.is_empty() {
        return Ok(());
    }
    let lines = missing
        .iter()
        .map(|one| format!("\n  {}: {}", one.setting, one.why));
    let variables: String = missing.iter().map(|one| one.variables.as_str()).collect();
    let flags: String = missing.iter().map(|one| one.flags.as_str()).collect();
    let command: Vec<String> = command.map(|word| quoted(&without_secret(word))).collect();
    Err(anyhow!(
        "the node cannot start until these settings are provided:{}\nfor example:\n  {variables}{}{flags}",
        lines.collect::<String>(),
        command.join(" "),
    ))
}

/// Returns a warning if a first start succeeds only if another seed is already in a cluster.
pub(crate) fn warning(settings: &Settings) -> Option<String> {
    let may_found = settings.is_first_seed() && !settings.is_only_seed();
    (may_found && settings.authentication && settings.superuser().is_none()).then(|| {
        format!(
            "this node is the first seed, and cannot create a cluster without a superuser; unless the other seeds \
             already form one, set initial_superuser and {PASSWORD_VARIABLE}"
        )
    })
}

/// Redacts the internode secrets and the key command, because the error may end up in a log.
fn without_secret(word: String) -> String {
    for setting in [
        "internode_secret=",
        "internode_secret_alternate=",
        "encryption_key_command=",
    ] {
        if let Some((before, _)) = word.split_once(setting) {
            return format!("{before}{setting}…");
        }
    }
    word
}

/// Quotes `word` for a shell if necessary.
fn quoted(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./:=,@%+".contains(c);
    if !word.is_empty() && word.chars().all(is_plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(flags: &[&str], mkdir_error: Option<io::Error>) -> Option<String> {
        let flags: Vec<String> = flags.iter().map(|flag| (*flag).to_owned()).collect();
        let settings = Settings::load(None, std::iter::empty(), &flags).unwrap();
        let command = ["quorate", "serve", "--set", "internode_secret=sesame"];
        let command = command.map(str::to_owned).into_iter();
        let checked = check(&settings, mkdir_error, false, command);
        checked.err().map(|error| error.to_string())
    }

    #[test]
    fn error_lists_all_missing_settings_with_example_command() {
        let all = refusal(&[], Some(io::ErrorKind::PermissionDenied.into())).unwrap();
        for setting in ["data_directory: ", "seeds: ", "initial_superuser: "] {
            assert!(all.contains(&format!("\n  {setting}")), "{all}");
        }
        let command = "  QUORATE_INITIAL_SUPERUSER_PASSWORD='choose a password' quorate serve --set 'internode_secret=…' \
                       --set data_directory=quorate-data --set seeds=127.0.0.1 --set initial_superuser=admin";
        assert_eq!(all.lines().last(), Some(command));
    }

    #[test]
    fn first_of_several_seeds_is_warned_without_a_superuser() {
        let warns = |flags: &[&str]| {
            let flags: Vec<String> = flags.iter().map(|flag| (*flag).to_owned()).collect();
            warning(&Settings::load(None, std::iter::empty(), &flags).unwrap()).is_some()
        };
        let seeds = "seeds=127.0.0.2,127.0.0.1";
        assert!(warns(&[seeds]));
        assert!(!warns(&[seeds, "authentication=false"]));
        assert!(!warns(&["seeds=10.0.0.2,127.0.0.1"]), "it joins");
    }

    #[test]
    fn provided_settings_are_not_reported_missing() {
        let one = refusal(&["seeds=127.0.0.1"], None).unwrap();
        assert!(
            one.contains("initial_superuser") && !one.contains("seeds: "),
            "{one}"
        );
        let named = refusal(&["seeds=127.0.0.1", "initial_superuser=ada"], None).unwrap();
        assert!(
            named.contains("\n  QUORATE_INITIAL_SUPERUSER_PASSWORD: "),
            "{named}"
        );
        assert_eq!(
            refusal(&["seeds=127.0.0.1", "authentication=false"], None),
            None
        );
        assert_eq!(refusal(&["seeds=10.0.0.2"], None), None, "it joins");
    }
}
