//! Parses shell commands such as CONSISTENCY and SOURCE. The `commands` module executes them.

use crate::copy::CopyCommand;
use crate::format::OutputFormat;
use crate::habits::{echo_text, first_word};
use crate::variables::Definition;
use crate::watch::Watch;
use crate::words::{Word, words};
use quorate_cli::access::Secret;
use quorate_client::{ConsistencyLevel, SessionToken};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

/// The staleness bounds that nodes accept.
const STALENESS_RANGE: RangeInclusive<Duration> =
    Duration::from_millis(1)..=Duration::from_hours(24);

/// The keywords that begin a shell command. Completion also uses this list.
pub(crate) const COMMAND_WORDS: [&str; 29] = [
    "CAPTURE",
    "CLEAR",
    "CLS",
    "CONSISTENCY",
    "COPY",
    "DEFINE",
    "DESC",
    "DESCRIBE",
    "EDIT",
    "EXIT",
    "EXPAND",
    "FORMAT",
    "HELP",
    "HISTORY",
    "LOGIN",
    "PAGER",
    "PAGING",
    "QUIT",
    "RECEIPT",
    "SERIAL",
    "SESSION",
    "SHOW",
    "SOURCE",
    "STALENESS",
    "TIMING",
    "TRACING",
    "UNDEFINE",
    "WATCH",
    "?",
];

/// Returns whether a line that begins with `word` is a shell command rather than CQL.
pub(crate) fn is_command_word(word: &str) -> bool {
    word == "\\"
        || COMMAND_WORDS
            .iter()
            .any(|command| command.eq_ignore_ascii_case(word))
}

/// A parsed shell command.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Command {
    Capture(Capture),
    Clear,
    /// CONSISTENCY. `None` shows the current level.
    Consistency(Option<ConsistencyLevel>),
    /// SERIAL CONSISTENCY. `None` shows the current level.
    SerialConsistency(Option<ConsistencyLevel>),
    Copy(Box<CopyCommand>),
    /// DEFINE. `None` lists the variables.
    Define(Option<Definition>),
    /// DESCRIBE, with its full text, which the server parses.
    Describe(String),
    /// `\echo`, with the text to print.
    Echo(String),
    /// EDIT. `None` edits the last input.
    Edit(Option<PathBuf>),
    Exit,
    Expand(Switch),
    /// FORMAT. `None` shows the current format.
    Format(Option<OutputFormat>),
    /// HELP, with topics.
    Help(Vec<String>),
    /// HISTORY, with the number of entries to show.
    History(usize),
    /// LOGIN. The shell prompts for the password if it is omitted.
    Login {
        role: String,
        password: Option<Secret>,
    },
    Pager(Switch),
    /// PAGER, with a command line.
    PagerProgram(String),
    Paging(Paging),
    Receipt(Switch),
    ReceiptLog(Capture),
    Session(SessionCommand),
    Show(Show),
    /// `\dt+`, with its pattern.
    Sizes(String),
    Source(PathBuf),
    Staleness(Staleness),
    /// `\d`, with the DESCRIBE statement whose result it shortens.
    Summary(String),
    Timing(Switch),
    Tracing(Switch),
    Undefine(String),
    Watch(Watch),
}

/// The argument of an ON/OFF command. `Status` shows the current setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Switch {
    Status,
    On,
    Off,
}

/// The argument of CAPTURE and RECEIPT LOG.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Capture {
    Status,
    Off,
    Into(PathBuf),
}

/// The argument of PAGING.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Paging {
    Switch(Switch),
    /// Turns paging on, with this page size.
    Rows(u32),
}

/// The argument of SESSION.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum SessionCommand {
    Switch(Switch),
    /// Prints the token.
    Token,
    Resume(SessionToken),
}

/// The argument of STALENESS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Staleness {
    Status,
    Off,
    Bound(Duration),
}

/// The argument of SHOW.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Show {
    Version,
    Host,
    /// The last trace, or the trace with this session ID.
    Session(Option<String>),
    /// The replicas of a token.
    Replicas {
        token: i64,
        keyspace: Option<String>,
    },
}

/// Parses a shell command. The error message describes the expected syntax.
pub(crate) fn parse_command(text: &str) -> Result<Command, String> {
    match first_word(text) {
        ("\\echo", argument) => return Ok(Command::Echo(echo_text(argument))),
        ("\\d", name) => return Ok(Command::Summary(format!("DESCRIBE {name}"))),
        ("\\dt+" | "\\d+", pattern) => return Ok(Command::Sizes(pattern.to_owned())),
        _ => {}
    }
    let words = words(text);
    let (first, rest) = words.split_first().ok_or("expected a command")?;
    let texts: Vec<&str> = rest.iter().map(|word| word.text.as_str()).collect();
    let upper = first.text.to_ascii_uppercase();
    Ok(match (upper.as_str(), texts.as_slice()) {
        ("EXIT" | "QUIT", []) => Command::Exit,
        ("CLEAR" | "CLS", []) => Command::Clear,
        ("HELP" | "?", topics) => {
            Command::Help(topics.iter().map(|topic| topic.to_uppercase()).collect())
        }
        ("CONSISTENCY", []) => Command::Consistency(None),
        ("CONSISTENCY", [level]) => Command::Consistency(Some(consistency(level)?)),
        ("SERIAL", [word]) if is(word, "CONSISTENCY") => Command::SerialConsistency(None),
        ("SERIAL", [word, level]) if is(word, "CONSISTENCY") => {
            Command::SerialConsistency(Some(serial_consistency(level)?))
        }
        ("TRACING", args) => Command::Tracing(switch("TRACING", args)?),
        ("TIMING", args) => Command::Timing(switch("TIMING", args)?),
        ("PAGER", args) => match (switch("PAGER", args), args) {
            (Ok(switch), _) => Command::Pager(switch),
            (_, [command]) if command.trim().is_empty() => Command::Pager(Switch::Off),
            (_, [command]) => Command::PagerProgram((*command).to_owned()),
            _ => Command::PagerProgram(first_word(text).1.to_owned()),
        },
        ("EDIT", []) => Command::Edit(None),
        ("EDIT", [file]) => Command::Edit(Some(home(file))),
        ("DEFINE", []) => Command::Define(None),
        ("DEFINE", _) => Command::Define(Some(Definition::from_command(first_word(text).1)?)),
        ("UNDEFINE", [name]) => Command::Undefine((*name).to_owned()),
        ("WATCH", args) => Command::Watch(
            Watch::parse(args)
                .ok_or("expected WATCH [interval [count]], such as WATCH 500ms 10")?,
        ),
        ("EXPAND", args) => Command::Expand(switch("EXPAND", args)?),
        ("SESSION", _) => Command::Session(session(rest)?),
        ("STALENESS", args) => Command::Staleness(staleness(args)?),
        ("RECEIPT", [word, args @ ..]) if is(word, "LOG") => Command::ReceiptLog(match args {
            [] => Capture::Status,
            [word] if is(word, "OFF") => Capture::Off,
            [file] if !is(file, "ON") => Capture::Into(home(file)),
            _ => return Err("expected RECEIPT LOG 'file' or RECEIPT LOG OFF".to_owned()),
        }),
        ("RECEIPT", args) => Command::Receipt(switch("RECEIPT", args)?),
        ("PAGING", args) => Command::Paging(paging(args)?),
        ("FORMAT", []) => Command::Format(None),
        ("FORMAT", [name]) => Command::Format(Some(name.parse()?)),
        ("DESC" | "DESCRIBE", _) => Command::Describe(text.trim().to_owned()),
        ("SOURCE", [file]) => Command::Source(PathBuf::from(file)),
        ("SOURCE", _) => return Err("expected SOURCE 'file'".to_owned()),
        ("CAPTURE", []) => Command::Capture(Capture::Status),
        ("CAPTURE", [word]) if is(word, "OFF") => Command::Capture(Capture::Off),
        ("CAPTURE", [file]) => Command::Capture(Capture::Into(home(file))),
        ("SHOW", args) => Command::Show(show(args)?),
        ("HISTORY", []) => Command::History(50),
        ("HISTORY", [count]) => Command::History(
            count
                .parse()
                .map_err(|_| format!("HISTORY expects a number of entries, got '{count}'"))?,
        ),
        ("COPY", _) => Command::Copy(Box::new(CopyCommand::parse(text)?)),
        ("LOGIN", [role, password @ ..]) if password.len() < 2 => Command::Login {
            role: (*role).to_owned(),
            password: password
                .first()
                .map(|password| (*password).to_owned().into()),
        },
        _ => {
            return Err(format!(
                "Improper {upper} command. Type HELP {upper} for its syntax."
            ));
        }
    })
}

fn is(word: &str, keyword: &str) -> bool {
    word.eq_ignore_ascii_case(keyword)
}

fn consistency(level: &str) -> Result<ConsistencyLevel, String> {
    level.parse().map_err(|_| {
        let names = ConsistencyLevel::EVERY.map(ConsistencyLevel::name);
        format!(
            "'{level}' is not a consistency level; valid levels are {}",
            names.join(", ")
        )
    })
}

fn serial_consistency(level: &str) -> Result<ConsistencyLevel, String> {
    match level.parse::<ConsistencyLevel>() {
        Ok(level) if level.is_serial() => Ok(level),
        _ => Err(format!(
            "'{level}' is not a serial consistency level; valid levels are SERIAL, LOCAL_SERIAL"
        )),
    }
}

fn switch(command: &str, args: &[&str]) -> Result<Switch, String> {
    match args {
        [] => Ok(Switch::Status),
        [word] if is(word, "ON") => Ok(Switch::On),
        [word] if is(word, "OFF") => Ok(Switch::Off),
        _ => Err(format!("expected {command} ON or {command} OFF")),
    }
}

fn paging(args: &[&str]) -> Result<Paging, String> {
    if let [count] = args
        && let Ok(rows) = count.parse::<u32>()
    {
        if rows == 0 {
            return Err("the page size must be at least 1".to_owned());
        }
        return Ok(Paging::Rows(rows));
    }
    switch("PAGING", args)
        .map(Paging::Switch)
        .map_err(|_| "expected PAGING ON, PAGING OFF or PAGING and a number of rows".to_owned())
}

fn session(args: &[Word]) -> Result<SessionCommand, String> {
    Ok(match args {
        [] => SessionCommand::Switch(Switch::Status),
        // A token must be quoted, because it can contain `--`, which begins a comment.
        [token] if token.quote.is_some() && !token.text.trim().is_empty() => {
            let token = token.text.parse::<SessionToken>();
            SessionCommand::Resume(token.map_err(|error| error.to_string())?)
        }
        [word] if is(&word.text, "ON") => SessionCommand::Switch(Switch::On),
        [word] if is(&word.text, "OFF") => SessionCommand::Switch(Switch::Off),
        [word] if is(&word.text, "TOKEN") => SessionCommand::Token,
        _ => {
            return Err(
                "expected SESSION ON, SESSION OFF, SESSION TOKEN or SESSION 'token'".to_owned(),
            );
        }
    })
}

fn staleness(args: &[&str]) -> Result<Staleness, String> {
    let bound = match args {
        [] => return Ok(Staleness::Status),
        [word] if is(word, "OFF") => return Ok(Staleness::Off),
        [bound] => quorate_value::Duration::parse_elapsed(bound),
        _ => None,
    };
    let bound = bound.filter(|bound| STALENESS_RANGE.contains(bound));
    bound.map(Staleness::Bound).ok_or_else(|| {
        "expected STALENESS OFF or a duration between 1ms and 24h, written as a whole number with a unit, such as STALENESS 200ms"
            .to_owned()
    })
}

fn show(args: &[&str]) -> Result<Show, String> {
    let expected =
        "expected SHOW VERSION, SHOW HOST, SHOW SESSION or SHOW REPLICAS token [keyspace]";
    match args {
        [word] if is(word, "VERSION") => Ok(Show::Version),
        [word] if is(word, "HOST") => Ok(Show::Host),
        [word] if is(word, "SESSION") => Ok(Show::Session(None)),
        [word, id] if is(word, "SESSION") => Ok(Show::Session(Some((*id).to_owned()))),
        [word, token, rest @ ..] if is(word, "REPLICAS") => {
            let token = token
                .parse()
                .map_err(|_| format!("expected a token, got '{token}'"))?;
            match rest {
                [] => Ok(Show::Replicas {
                    token,
                    keyspace: None,
                }),
                [keyspace] => Ok(Show::Replicas {
                    token,
                    keyspace: Some((*keyspace).to_owned()),
                }),
                _ => Err(expected.to_owned()),
            }
        }
        _ => Err(expected.to_owned()),
    }
}

/// Expands a leading `~/` to the home directory, as cqlsh does.
fn home(file: &str) -> PathBuf {
    match (file.strip_prefix("~/"), std::env::var_os("HOME")) {
        (Some(rest), Some(home)) => PathBuf::from(home).join(rest),
        _ => PathBuf::from(file),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_parse_case_insensitively() {
        let cases = [
            ("consistency", Command::Consistency(None)),
            (
                "Consistency local_quorum",
                Command::Consistency(Some(ConsistencyLevel::LocalQuorum)),
            ),
            (
                "SERIAL CONSISTENCY LOCAL_SERIAL",
                Command::SerialConsistency(Some(ConsistencyLevel::LocalSerial)),
            ),
            ("tracing on", Command::Tracing(Switch::On)),
            ("EXPAND", Command::Expand(Switch::Status)),
            ("receipt OFF", Command::Receipt(Switch::Off)),
            (
                "receipt log 'a b'",
                Command::ReceiptLog(Capture::Into("a b".into())),
            ),
            (
                "staleness 1s200ms",
                Command::Staleness(Staleness::Bound(Duration::from_millis(1_200))),
            ),
            ("session token", Command::Session(SessionCommand::Token)),
            (
                "SESSION '--8'",
                Command::Session(SessionCommand::Resume(SessionToken::from_bytes(&[
                    0xfb, 0xef,
                ]))),
            ),
            ("PAGING 20", Command::Paging(Paging::Rows(20))),
            ("PAGING off", Command::Paging(Paging::Switch(Switch::Off))),
            ("FORMAT json", Command::Format(Some(OutputFormat::Json))),
            (
                "desc table \"T\"",
                Command::Describe("desc table \"T\"".to_owned()),
            ),
            (
                "SOURCE '/tmp/it''s.cql'",
                Command::Source("/tmp/it's.cql".into()),
            ),
            (
                "SOURCE /tmp/a-b.cql",
                Command::Source("/tmp/a-b.cql".into()),
            ),
            ("CAPTURE OFF", Command::Capture(Capture::Off)),
            ("SHOW VERSION", Command::Show(Show::Version)),
            (
                "SHOW REPLICAS -42 ks",
                Command::Show(Show::Replicas {
                    token: -42,
                    keyspace: Some("ks".to_owned()),
                }),
            ),
            ("help copy", Command::Help(vec!["COPY".to_owned()])),
            ("?", Command::Help(Vec::new())),
            (
                "login ann 'open sesame'",
                Command::Login {
                    role: "ann".to_owned(),
                    password: Some("open sesame".to_owned().into()),
                },
            ),
            ("quit", Command::Exit),
        ];
        for (text, expected) in cases {
            assert_eq!(parse_command(text), Ok(expected), "{text}");
        }
    }

    #[test]
    fn invalid_bounds_and_tokens_are_rejected() {
        for bound in ["ON", "200", "0s", "-1s", "999us", "25h", "1mo", "1s 2s"] {
            let error = parse_command(&format!("STALENESS {bound}")).unwrap_err();
            assert!(error.contains("between 1ms and 24h"), "{bound}: {error}");
        }
        for (text, expected) in [
            ("SESSION 'a b!'", "malformed"),
            ("SESSION ''", "SESSION 'token'"),
            ("SESSION AAAA", "SESSION 'token'"),
            ("RECEIPT LOG ON", "RECEIPT LOG 'file'"),
        ] {
            let error = parse_command(text).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }

    #[test]
    fn invalid_command_error_shows_expected_syntax() {
        let cases = [
            (
                "SERIAL CONSISTENCY QUORUM",
                "'QUORUM' is not a serial consistency level; valid levels are SERIAL, LOCAL_SERIAL",
            ),
            ("TRACING maybe", "expected TRACING ON or TRACING OFF"),
            ("PAGING 0", "the page size must be at least 1"),
            ("SOURCE", "expected SOURCE 'file'"),
            (
                "LOGIN",
                "Improper LOGIN command. Type HELP LOGIN for its syntax.",
            ),
            (
                "FORMAT yaml",
                "'yaml' is not an output format; valid formats are table, expanded, json, csv",
            ),
            (
                "EXIT now",
                "Improper EXIT command. Type HELP EXIT for its syntax.",
            ),
        ];
        for (text, expected) in cases {
            assert_eq!(parse_command(text), Err(expected.to_owned()), "{text}");
        }
        assert!(
            parse_command("CONSISTENCY MOST")
                .unwrap_err()
                .contains("LOCAL_ONE")
        );
    }
}
