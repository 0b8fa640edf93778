//! Converts values from the file, the environment and `--set` to the types of their settings, and
//! records the origin of each value so that an error can name it.

use super::Settings;
use anyhow::{Context, anyhow, bail};
use quorate_cluster::Setting;
use quorate_cluster::units::{DURATION_UNITS, SIZE_UNITS, quantity};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::LazyLock;
use strsim::jaro;
use toml::{Spanned, Table, Value};

/// `config/quorate.toml`, which lists every setting with its default.
pub const DOCUMENTED: &str = include_str!("../../../../../config/quorate.toml");

/// The values given so far. A later value for a setting replaces the earlier one.
#[derive(Default)]
pub(super) struct Input {
    values: Table,
    /// The live settings that have no field in [`Settings`].
    live: BTreeMap<Setting, u64>,
    /// The origin of each value, such as `quorate.toml, line 3`.
    origins: BTreeMap<String, String>,
}

impl Input {
    /// Adds the settings in `text`, the content of the file at `path`.
    pub(super) fn add_file(&mut self, path: &Path, text: &str) -> anyhow::Result<()> {
        let line_index = |offset: usize| text.get(..offset).unwrap_or(text).matches('\n').count();
        let origin = |offset: usize| format!("{}, line {}", path.display(), line_index(offset) + 1);
        let entries: BTreeMap<Spanned<String>, Value> = match toml::from_str(text) {
            Ok(entries) => entries,
            Err(error) => {
                let offset = error.span().map_or(0, |span| span.start);
                let line = text.lines().nth(line_index(offset)).unwrap_or_default();
                let problem = syntax_problem(line, error.message());
                bail!("in {}: {problem}", origin(offset));
            }
        };
        for (name, value) in entries {
            self.add(name.get_ref(), value, origin(name.span().start))?;
        }
        Ok(())
    }

    /// Adds one value. A string is parsed if the setting has another type.
    pub(super) fn add(&mut self, name: &str, value: Value, origin: String) -> anyhow::Result<()> {
        let located = || format!("in {origin}");
        if let Some(setting) = Setting::named(name).filter(|_| !has_field(name)) {
            let text = value
                .as_str()
                .map_or_else(|| value.to_string(), str::to_owned);
            let value = setting
                .parse(&text)
                .map_err(anyhow::Error::msg)
                .with_context(located)?;
            self.live.insert(setting, value);
        } else {
            let value = convert(name, value).with_context(located)?;
            self.values.insert(name.to_owned(), value);
        }
        self.origins.insert(name.to_owned(), origin);
        Ok(())
    }

    /// Returns the settings, with defaults for those that were not given.
    pub(super) fn settings(&self) -> anyhow::Result<Settings> {
        let values = self.values.clone();
        let mut settings: Settings = values.try_into().context("invalid configuration")?;
        settings.live.clone_from(&self.live);
        settings
            .live
            .retain(|setting, value| *value != setting.default_value());
        Ok(settings)
    }

    /// Adds to an error the origin of the first given setting that it mentions.
    pub(super) fn locate(&self, error: anyhow::Error) -> anyhow::Error {
        let message = format!("{error:#}");
        let mut words = message.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        match words.find_map(|word| self.origins.get(word)) {
            Some(origin) => error.context(format!("in {origin}")),
            None => error,
        }
    }
}

/// Describes a TOML error without quoting the line, which may contain a secret.
fn syntax_problem(line: &str, message: &str) -> String {
    if let Some(problem) = quorate_types::paste_problem(line) {
        return format!("invalid TOML: {problem}");
    }
    // The parser reports an overflow with the names of Rust's integer types.
    let overflows = ["u64", "i128", "u128"];
    let problem = if overflows.iter().any(|name| message.contains(*name)) {
        "the number is too large"
    } else {
        message.split(", expected").next().unwrap_or(message)
    };
    let name = line.split('=').next().unwrap_or(line).trim();
    if Kind::of(name).is_ok() {
        format!("invalid TOML for {name}: {problem}")
    } else if !line.contains('=') && line.contains(':') {
        "invalid TOML: expected `name = value`; Quorate does not read cassandra.yaml".to_owned()
    } else {
        format!("invalid TOML: {problem}")
    }
}

/// Converts a value to the form that [`Settings`] deserializes.
fn convert(name: &str, value: Value) -> anyhow::Result<Value> {
    let kind = Kind::of(name)?;
    let shown = match &value {
        // The setting may be a secret.
        _ if kind == Kind::Text => "not a string".to_owned(),
        _ if kind == Kind::Table => "not a table".to_owned(),
        Value::String(text) => format!("'{text}'"),
        Value::Array(_) => "a list".to_owned(),
        Value::Table(_) => "a table".to_owned(),
        Value::Datetime(_) => "a date or time".to_owned(),
        other => other.to_string(),
    };
    let converted = match value {
        Value::String(text) => kind.parse(&text),
        other => kind.accepts(&other).then_some(other),
    };
    let converted =
        converted.ok_or_else(|| anyhow!("{name} is {shown}, expected {}", kind.description()))?;
    if converted.is_integer() && !fits(name, converted.clone()) {
        let largest = if fits(name, Value::Integer(i64::from(u32::MAX))) {
            u32::MAX
        } else {
            u32::from(u16::MAX)
        };
        let unit = if kind == Kind::Size { " bytes" } else { "" };
        bail!("{name} is {shown}, expected at most {largest}{unit}");
    }
    Ok(converted)
}

/// Returns whether [`Settings`] has a field with this name.
fn has_field(name: &str) -> bool {
    Table::try_from(Settings::default()).is_ok_and(|fields| fields.contains_key(name))
}

/// Returns whether the setting's field in [`Settings`] can hold the value.
fn fits(name: &str, value: Value) -> bool {
    let mut table = Table::new();
    table.insert(name.to_owned(), value);
    table.try_into::<Settings>().is_ok()
}

/// The type of a setting.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Text,
    List,
    Table,
    Integer,
    Float,
    Boolean,
    Size,
    Duration,
}

/// Settings of `cassandra.yaml`, each with its nearest equivalent.
const CASSANDRA_NAMES: &[(&str, &str)] = &[
    ("authenticator", "authentication"),
    ("authorizer", "authentication"),
    ("broadcast_address", "advertise_address"),
    ("commitlog_segment_size", "commit_log_segment_bytes"),
    ("commitlog_sync", "commit_log_sync"),
    ("commitlog_sync_period", "commit_log_sync_interval_ms"),
    ("commitlog_total_space", "commit_log_bytes_max"),
    ("concurrent_compactors", "background_threads"),
    ("concurrent_reads", "read_threads"),
    ("data_file_directories", "data_directory"),
    ("hinted_handoff_enabled", "hinted_handoff"),
    ("hinted_handoff_throttle", "hint_bytes_per_second"),
    ("max_hint_window", "hint_window_ms"),
    ("native_transport_port", "native_port"),
    ("phi_convict_threshold", "phi_threshold"),
    ("range_request_timeout", "range_timeout_ms"),
    ("read_request_timeout", "read_timeout_ms"),
    ("rpc_address", "listen_address"),
    ("seed_provider", "seeds"),
    ("storage_port", "internode_port"),
    ("truncate_request_timeout", "truncate_timeout_ms"),
    ("write_request_timeout", "write_timeout_ms"),
];

impl Kind {
    /// Sizes and durations are recognized by their names, other types by their documented defaults.
    fn of(name: &str) -> anyhow::Result<Self> {
        static DEFAULTS: LazyLock<Table> =
            LazyLock::new(|| uncommented().parse().unwrap_or_default());
        let likely = || {
            if let Some((_, ours)) = CASSANDRA_NAMES.iter().find(|(theirs, _)| *theirs == name) {
                return format!("; in Quorate, this setting is called {ours}");
            }
            let names = DEFAULTS.keys();
            let likely = names.max_by(|a, b| jaro(a, name).total_cmp(&jaro(b, name)));
            let likely = likely.filter(|likely| jaro(likely, name) > 0.8);
            likely.map_or_else(String::new, |likely| format!("; did you mean {likely}?"))
        };
        let default = DEFAULTS
            .get(name)
            .with_context(|| format!("unknown setting '{name}'{}", likely()))?;
        Ok(match default {
            _ if name.ends_with("_ms") => Self::Duration,
            _ if name.contains("_bytes") => Self::Size,
            Value::String(_) | Value::Datetime(_) => Self::Text,
            Value::Table(_) => Self::Table,
            Value::Array(_) => Self::List,
            Value::Integer(_) => Self::Integer,
            Value::Float(_) => Self::Float,
            Value::Boolean(_) => Self::Boolean,
        })
    }

    const fn description(self) -> &'static str {
        match self {
            Self::Text => "text in double quotes",
            Self::List => "a list of strings, such as [\"10.0.0.1\", \"10.0.0.2\"]",
            Self::Table => "a TOML table, such as { main = { url = \"file:///backups\" } }",
            Self::Integer => "a non-negative integer",
            Self::Float => "a number",
            Self::Boolean => "true or false",
            Self::Size => "a size such as \"512MiB\" or \"4GiB\", or a number of bytes",
            Self::Duration => {
                "a duration such as \"250ms\", \"30s\" or \"3h\", or a number of milliseconds"
            }
        }
    }

    /// Returns whether a value other than a string is valid as it is.
    fn accepts(self, value: &Value) -> bool {
        match (self, value) {
            (Self::List, Value::Array(elements)) => elements.iter().all(Value::is_str),
            (Self::Integer | Self::Size | Self::Duration, Value::Integer(number)) => *number >= 0,
            (Self::Float, Value::Float(_) | Value::Integer(_))
            | (Self::Table, Value::Table(_))
            | (Self::Boolean, Value::Boolean(_)) => true,
            _ => false,
        }
    }

    /// Parses a string. The elements of a list are separated by commas.
    fn parse(self, text: &str) -> Option<Value> {
        match self {
            Self::Text => Some(Value::String(text.to_owned())),
            Self::List => {
                let parts = text.split(',').map(str::trim);
                let parts = parts.filter(|part| !part.is_empty());
                Some(Value::Array(parts.map(Value::from).collect()))
            }
            Self::Table => text.trim().parse().ok().filter(Value::is_table),
            Self::Integer => quantity(text, &[]).map(Value::Integer),
            Self::Float => text.parse::<f64>().ok().map(Value::Float),
            Self::Boolean => text.parse::<bool>().ok().map(Value::Boolean),
            Self::Size => quantity(text, SIZE_UNITS).map(Value::Integer),
            Self::Duration => quantity(text, DURATION_UNITS).map(Value::Integer),
        }
    }
}

/// Returns the first sentence of the comment above each setting in the documented file.
pub(super) fn descriptions() -> BTreeMap<String, String> {
    let mut descriptions = BTreeMap::new();
    let mut comment = Vec::new();
    for line in DOCUMENTED.lines() {
        if let Some(text) = line.strip_prefix("# ") {
            comment.push(text);
            continue;
        }
        if let Some((name, _)) = line
            .strip_prefix("#:")
            .and_then(|setting| setting.split_once(" = "))
        {
            let mut text = comment.join(" ").replace('`', "");
            text.truncate(text.find(". ").map_or(text.len(), |end| end + 1));
            descriptions.insert(name.to_owned(), text);
        }
        comment.clear();
    }
    descriptions
}

/// Returns the documented file with every setting uncommented.
fn uncommented() -> String {
    DOCUMENTED.replace("\n#:", "\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load_file(text: &str) -> anyhow::Result<Settings> {
        let directory = tempfile::tempdir()?;
        let path = directory.path().join("node.toml");
        std::fs::write(&path, text)?;
        Settings::load(Some(path.as_path()), std::iter::empty(), &[])
    }

    #[test]
    fn pasted_text_is_named_with_its_line() {
        for (text, line, cause) in [
            (
                "# First node\ncluster_name =\u{a0} \"Tea shop\"\n",
                "line 2",
                "no-break space",
            ),
            (
                "```toml\nrack = \"r1\"\n```\n",
                "line 1",
                "Markdown code fence",
            ),
        ] {
            let error = format!("{:#}", load_file(text).unwrap_err());
            assert!(error.contains(line) && error.contains(cause), "{error}");
        }
    }

    #[test]
    fn the_documented_file_states_every_default() {
        assert_eq!(load_file(&uncommented()).unwrap(), Settings::default());
        let documented: Table = uncommented().parse().unwrap();
        for name in Table::try_from(Settings::default()).unwrap().keys() {
            assert!(documented.contains_key(name), "{name}");
        }
        for setting in Setting::ALL {
            assert!(documented.contains_key(setting.name()), "{setting:?}");
        }
    }

    #[test]
    fn guardrails_are_read_from_the_file() {
        let text =
            "batch_size_warn_threshold = -1\nread_consistency_levels_warned = [\"one\", \"TWO\"]";
        let expected = [
            (Setting::BatchSizeWarn, u64::MAX),
            (Setting::ReadLevelsWarned, 0b110),
        ];
        assert_eq!(
            load_file(text).unwrap().node().unwrap().live,
            BTreeMap::from(expected)
        );
    }

    #[test]
    fn units_are_accepted_from_every_source() {
        let file = load_file("memory_bytes = \"1GiB\"\nhint_window_ms = 7\nphi_threshold = 9\n");
        let file = file.unwrap();
        assert_eq!((file.memory_bytes, file.hint_window_ms), (1 << 30, 7));
        let environment = [("QUORATE_READ_TIMEOUT_MS".to_owned(), "30s".to_owned())];
        let flags = ["hint_file_bytes=2MiB".to_owned()];
        let settings = Settings::load(None, environment.into_iter(), &flags).unwrap();
        assert_eq!(settings.read_timeout_ms, 30_000);
        assert_eq!(settings.hint_file_bytes, 2 << 20);
    }

    #[test]
    fn a_mistake_names_the_file_the_line_and_the_setting() {
        for (line, expected) in [
            (
                "storage_port = 7000",
                "unknown setting 'storage_port'; in Quorate, this setting is called internode_port",
            ),
            ("page_sice = 3", "unknown setting 'page_sice'"),
            ("page_size = true", "page_size is true, expected a non-neg"),
            ("page_size = -1", "page_size is -1, expected a non-neg"),
            ("num_tokens = 0", "num_tokens is 0, expected 1 to 256"),
            ("seeds = [1]", "seeds is a list, expected a list of strings"),
            (
                "memory_bytes = \"4G\"",
                "memory_bytes is '4G', expected a size",
            ),
            (
                "memory_bytes = 4GiB",
                "invalid TOML for memory_bytes: string values must be quoted",
            ),
            (
                "page_size = 99999999999999999999",
                "invalid TOML for page_size: the number is too large",
            ),
            (
                "http_port = 70000",
                "http_port is 70000, expected at most 65535",
            ),
            (
                "commit_log_segment_bytes = \"8GiB\"",
                "commit_log_segment_bytes is '8GiB', expected at most 4294967295 bytes",
            ),
        ] {
            let error = load_file(&format!("# A comment.\nrack = \"r1\"\n{line}\n")).unwrap_err();
            let error = format!("{error:#}");
            let expected = format!("node.toml, line 3: {expected}");
            assert!(error.contains(&expected), "{line}: {error}");
        }
    }

    #[test]
    fn a_mistake_does_not_reveal_the_secret() {
        let flags = ["internode_secret=sesame".to_owned()];
        for refused in [
            load_file("internode_secret = sesame"),
            load_file("internode_secret = [\"sesame\"]"),
            Settings::load(None, std::iter::empty(), &flags),
        ] {
            let error = format!("{:#}", refused.unwrap_err());
            assert!(error.contains("internode_secret"), "{error}");
            assert!(!error.contains("sesame"), "{error}");
        }
    }
}
