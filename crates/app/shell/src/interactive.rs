//! The interactive loop: the prompt, line editing with history and completion, and Ctrl-C handling.

use crate::command::{Command, parse_command};
use crate::commands::version;
use crate::config::Preferences;
use crate::confirmation::{confirm, is_destructive};
use crate::connection::Connection;
use crate::editor::ShellHelper;
use crate::errors::ShellError;
use crate::external;
use crate::format::{Style, escape_controls, printable, width};
use crate::habits::{first_word, split_at_backslash};
use crate::open_block::answer_sql_command;
use crate::output::Output;
use crate::pager::default_pager;
use crate::script::{Unit, UnitKind, is_complete, line_of, units};
use crate::session::{Flow, Session};
use crate::vocabulary::is_among;
use crate::words::may_have_password;
use anyhow::Context as _;
use quorate_cql::tokenize;
use rustyline::error::ReadlineError;
use rustyline::history::{DefaultHistory, History, SearchDirection};
use rustyline::{CompletionType, Config, Editor};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinHandle;

/// How long the first prompt waits for the connection. A slower connection completes in the background.
const GREETING_WAIT_MAX: Duration = Duration::from_millis(30);

/// The maximum number of history entries.
const HISTORY_LINES_MAX: usize = 10_000;

type LineEditor = Editor<ShellHelper, DefaultHistory>;

/// The state of the EDIT command.
#[derive(Default)]
struct Draft {
    editor: Option<String>,
    /// The last input that had a CQL statement.
    last_input: String,
    /// The edited text, with which the next prompt begins.
    next_input: String,
}

impl Draft {
    fn edit(&mut self, session: &mut Session, file: Option<&Path>) -> std::io::Result<()> {
        match external::edit(self.editor.as_deref(), file, &self.last_input) {
            Ok(text) if escape_controls(&text) != text => {
                session.output.error("the text has control characters, which the prompt cannot show; run it with SOURCE")?;
                self.last_input = text;
            }
            Ok(text) => self.next_input = text,
            Err(error) => session.output.error(&format!("{error:#}"))?,
        }
        Ok(())
    }
}

/// Runs a session until EXIT or the end of input.
pub(crate) async fn run(
    mut session: Session,
    preferences: Preferences,
) -> anyhow::Result<ExitCode> {
    session.settings.timing |= preferences.timing;
    session.settings.pager = preferences
        .pager
        .or_else(default_pager)
        .filter(|command| !command.is_empty());
    let confirms_drop = preferences.confirm_drop.unwrap_or(true);
    let mut draft = Draft {
        editor: preferences.editor,
        ..Draft::default()
    };
    if let Some(origin) = preferences.origin {
        session.output.message(&format!("Using {origin}"))?;
    }
    if let Err(error) = greet(&mut session).await {
        session.output.error(&error.to_string())?;
        return Ok(ExitCode::from(error.exit_code()));
    }
    let config = Config::builder()
        .max_history_size(HISTORY_LINES_MAX)?
        .history_ignore_dups(true)?
        .completion_type(CompletionType::List)
        .build();
    let mut editor = LineEditor::with_config(config).context("cannot initialize the terminal")?;
    let helper = ShellHelper::new(Arc::clone(&session.connection), session.output.color());
    editor.set_helper(Some(helper));
    // Ctrl-C in the editor or the pager must not end the shell.
    let _interrupts = signal(SignalKind::interrupt())?;
    let history = history_path();
    if let Some(path) = &history {
        // The history file does not exist on the first run.
        let _ = editor.load_history(path);
    }
    // The lines of an incomplete statement.
    let mut pending = String::new();
    loop {
        let prompt = prompt(&session.connection, !pending.is_empty());
        if let Some(helper) = editor.helper_mut() {
            helper.pending.clone_from(&pending);
        }
        let initial = std::mem::take(&mut draft.next_input);
        let line;
        (editor, line) = tokio::task::spawn_blocking(move || {
            let styled = Style::Header.paint(&prompt, true);
            let line = editor.readline_with_initial(&(prompt, styled), (&initial, ""));
            (editor, line)
        })
        .await?;
        match line {
            Ok(line) => {
                if !pending.is_empty() && is_among(line.trim(), "exit quit help") {
                    session.output.message("A statement is unfinished. End it with a semicolon, or press Ctrl-C to discard it.")?;
                }
                pending.push_str(&line);
                if let Some(message) = answer_sql_command(&mut pending) {
                    session.output.message(message)?;
                }
            }
            Err(ReadlineError::Interrupted) => {
                pending.clear();
                continue;
            }
            Err(ReadlineError::Eof) => break,
            Err(error) => return Err(error).context("cannot read from the terminal"),
        }
        let mut watched_end = None;
        if !is_complete(&pending)
            && let Some((statement, command)) = split_at_backslash(&pending)
        {
            match first_word(command).0 {
                "\\q" => break,
                "\\c" | "\\r" => pending.clear(),
                // A batch or a transaction has semicolons inside, and so does not end at these by itself.
                "\\g" | "\\G" | "\\gset" => pending.push(';'),
                "\\watch" => {
                    watched_end = Some(statement.len());
                    pending = format!("{statement}\n; {command}");
                }
                "\\e" => {
                    statement.clone_into(&mut draft.last_input);
                    pending = command.to_owned();
                }
                _ => {}
            }
        }
        if !is_complete(&pending) {
            pending.push('\n');
            continue;
        }
        let line = std::mem::take(&mut pending);
        if is_safe_for_history(&line) && editor.add_history_entry(line.as_str()).unwrap_or(false) {
            save_history(&mut editor, history.as_ref());
        }
        match run_line(
            &mut session,
            &line,
            watched_end,
            &editor,
            &mut draft,
            confirms_drop,
        )
        .await
        {
            Ok(Flow::Continue) => {}
            Ok(Flow::Exit) => break,
            Err(error) => return Ok(ExitCode::from(error.exit_code())),
        }
    }
    session.output.flush()?;
    Ok(ExitCode::SUCCESS)
}

/// Runs the statements and commands of one input. An error is printed and skips the rest of the input,
/// but does not end the session. The statement that ends at `watched_end` is left to the WATCH after it.
async fn run_line(
    session: &mut Session,
    line: &str,
    watched_end: Option<usize>,
    editor: &LineEditor,
    draft: &mut Draft,
    confirms_drop: bool,
) -> Result<Flow, ShellError> {
    for unit in units(line) {
        // An interrupted SOURCE does not restore these.
        session.source_depth = 0;
        session.script_bytes = 0;
        let rest = line.get(unit.end..).unwrap_or_default();
        // Variables are not substituted here, because `\gset` fills them with data that others may have written.
        if let Some(command) = line
            .get(unit.range.clone())
            .and_then(|body| body.strip_prefix("\\!"))
        {
            session.output.flush()?;
            if let Err(error) = external::run_on_terminal(command) {
                session.output.error(&format!("{error:#}"))?;
                return skip(&mut session.output, rest);
            }
            continue;
        }
        match command_of(session, line, &unit) {
            Some(Command::History(count)) => {
                write_history(session, editor.history(), count)?;
                continue;
            }
            Some(Command::Edit(file)) => {
                draft.edit(session, file.as_deref())?;
                continue;
            }
            None if unit.kind == UnitKind::Statement => line.clone_into(&mut draft.last_input),
            _ => {}
        }
        if watched_end.is_some_and(|end| unit.range.start < end && end <= unit.range.end)
            && let Ok((statement, UnitKind::Statement)) = session.expand_unit(line, &unit)
        {
            session.last_statement = statement;
            continue;
        }
        if confirms_drop
            && let Ok((statement, UnitKind::Statement)) = session.expand_unit(line, &unit)
            && is_destructive(&statement)
        {
            let view = session.connection.view();
            let cluster = view.as_ref().map(|view| view.cluster_name.as_str());
            if !confirm(&mut session.output, &statement, cluster).await? {
                session.output.note("The statement was not run.")?;
                return skip(&mut session.output, rest);
            }
        }
        let interrupts = session.interrupts.clone();
        let outcome = tokio::select! {
            outcome = session.run_unit(line, &unit) => outcome,
            () = interrupts.abandoned() => Err(ShellError::command("interrupted")),
        };
        // An interrupted statement leaves its pager open.
        session.output.close_pager()?;
        match outcome {
            Ok(Flow::Continue) => {}
            Ok(Flow::Exit) => return Ok(Flow::Exit),
            Err(ShellError::Output(error)) => return Err(error.into()),
            Err(ShellError::Reported(_)) => return skip(&mut session.output, rest),
            Err(error) => {
                let message = session.format_error(&error, line_of(line, unit.range.start));
                session.output.error(&message)?;
                return skip(&mut session.output, rest);
            }
        }
    }
    Ok(Flow::Continue)
}

/// Reports the number of statements and commands in the rest of an input, which are not run.
fn skip(output: &mut Output, rest: &str) -> Result<Flow, ShellError> {
    match units(rest).count() {
        0 => {}
        1 => output.note("Skipped the remaining statement.")?,
        count => output.note(&format!("Skipped the remaining {count} statements."))?,
    }
    Ok(Flow::Continue)
}

/// Starts connecting, and prints the cluster's name if the connection succeeds quickly. An immediate
/// failure, such as a wrong host, ends the shell.
async fn greet(session: &mut Session) -> Result<(), ShellError> {
    let connection = Arc::clone(&session.connection);
    let mut connecting: JoinHandle<_> =
        tokio::spawn(async move { connection.client().await.map(|_| ()) });
    let connected = tokio::time::timeout(GREETING_WAIT_MAX, &mut connecting).await;
    let mut build = String::new();
    if let Ok(Ok(connected)) = connected {
        connected.map_err(ShellError::Connection)?;
        if let Some(view) = session.connection.view() {
            let address = session.connection.address();
            let text = format!("Connected to {} at {address}", view.cluster_name);
            session.output.message(&text)?;
            build.clone_from(&view.build);
        }
    }
    if !build.is_empty() {
        session.output.message(&version(&build))?;
    }
    Ok(session.output.message("Use HELP for help.")?)
}

/// Returns the prompt, or the continuation prompt if a statement is incomplete.
fn prompt(connection: &Connection, is_continuation: bool) -> String {
    let role = connection.role();
    let who = role.as_ref().map_or("quorate", |role| role.as_str());
    let prompt = match (connection.keyspace(), connection.view()) {
        (Some(keyspace), _) => format!("{who}:{keyspace}> "),
        (None, Some(view)) if !view.cluster_name.is_empty() => {
            format!("{who}@{}> ", view.cluster_name)
        }
        (None, _) => format!("{who}> "),
    };
    let prompt = printable(prompt);
    if is_continuation {
        return format!("{:>columns$}", "... ", columns = width(&prompt));
    }
    prompt
}

/// Returns whether a line may be saved in the history file. Lines that may contain a password are
/// excluded.
fn is_safe_for_history(line: &str) -> bool {
    let names_one = tokenize(line).iter().any(|token| {
        let word = line.get(token.range.clone()).unwrap_or_default();
        word.eq_ignore_ascii_case("password")
    });
    let holds_one = units(line).any(|unit| {
        let body = line.get(unit.range).unwrap_or_default();
        let (word, rest) = first_word(body);
        let name = rest
            .split([' ', '='])
            .next()
            .unwrap_or_default()
            .to_lowercase();
        let is_secret = ["pass", "pw", "secret"]
            .iter()
            .any(|part| name.contains(part));
        is_among(word, "LOGIN")
            || is_among(word, "DEFINE \\set") && is_secret
            || may_have_password(body)
    });
    !names_one && !holds_one && !line.trim().is_empty()
}

/// Returns the unit as a command, if it is a valid one.
fn command_of(session: &Session, line: &str, unit: &Unit) -> Option<Command> {
    match session.expand_unit(line, unit) {
        Ok((body, UnitKind::Command)) => parse_command(&body).ok(),
        _ => None,
    }
}

fn write_history(
    session: &mut Session,
    history: &DefaultHistory,
    count: usize,
) -> Result<(), ShellError> {
    let out = session.output.results();
    for index in history.len().saturating_sub(count)..history.len() {
        let entry = history.get(index, SearchDirection::Forward);
        if let Ok(Some(found)) = entry {
            writeln!(out, "{}", escape_controls(&found.entry))?;
        }
    }
    Ok(out.flush()?)
}

/// Appends new entries to the history file. Errors are ignored, because history is optional.
fn save_history(editor: &mut LineEditor, path: Option<&PathBuf>) {
    let Some(path) = path else {
        return;
    };
    // The editor restricts the file's permissions, which must not happen to a device such as /dev/null.
    if path.exists() && !path.is_file() {
        return;
    }
    if let Some(folder) = path.parent() {
        let _ = std::fs::create_dir_all(folder);
    }
    let _ = editor.append_history(path);
}

/// Returns `$QUORATE_HISTORY`, or else a path in the XDG state directory.
fn history_path() -> Option<PathBuf> {
    let filled = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty());
    if let Some(path) = filled("QUORATE_HISTORY") {
        return Some(path.into());
    }
    let state = filled("XDG_STATE_HOME")
        .map(PathBuf::from)
        .or_else(|| filled("HOME").map(|home| PathBuf::from(home).join(".local/state")))?;
    Some(state.join("quorate").join("shell_history"))
}

#[cfg(test)]
mod tests {
    use super::is_safe_for_history;

    #[test]
    fn passwords_stay_out_of_the_history() {
        for line in [
            "CREATE ROLE ann WITH PASSWORD = 's3cret' AND LOGIN = true;",
            "alter user ann with\npassword 's3cret",
            "LOGIN ann 's3cret'",
            "CREATE USER ann IDENTIFIED BY 's3cret';",
            "SELECT 1; ALTER ROLE ann WITH PASWORD = 's3cret';",
            "\\set pw 's3cret'",
            "DEFINE admin_pass='s3cret'",
            "SELECT 1; ALTER ROLE ann WITH HASHED PASSWORD = '$2a$10$x'",
            "  ",
        ] {
            assert!(!is_safe_for_history(line), "{line}");
        }
        assert!(is_safe_for_history("SELECT password_hint FROM users;"));
        assert!(is_safe_for_history("DEFINE who = 'compass'"));
        assert!(is_safe_for_history("SELECT login FROM users;"));
    }
}
