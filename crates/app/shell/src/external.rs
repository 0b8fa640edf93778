//! Starts the user's own programs: the editor, the pager and the commands of `\!`.

use anyhow::{Context, ensure};
use std::fs;
use std::path::Path;
use std::process::Command;

/// The program that runs command lines.
pub(crate) const SYSTEM_SHELL: &str = "/bin/sh";

/// Returns an environment variable, unless it is unset or empty.
pub(crate) fn variable(name: &str) -> Option<String> {
    std::env::var(name)
        .ok()
        .filter(|value| !value.trim().is_empty())
}

/// Returns a command that runs a command line. Further arguments become `$1` and so on.
pub(crate) fn command_line(line: &str) -> Command {
    let mut command = Command::new(SYSTEM_SHELL);
    // Without the trap, Ctrl-C would end `sh`, and the prompt would return while the program still has the terminal.
    command.args(["-c", &format!("trap : INT; {line}"), "sh"]);
    command
}

/// Runs a command line on the terminal, or the user's system shell if the line is blank.
pub(crate) fn run_on_terminal(line: &str) -> anyhow::Result<()> {
    let line = match line.trim() {
        "" => "\"${SHELL:-/bin/sh}\"",
        line => line,
    };
    let status = command_line(line)
        .status()
        .context("cannot start /bin/sh")?;
    ensure!(status.success(), "the command failed ({status})");
    Ok(())
}

/// Opens `file` in the editor, or else a private temporary file with `text`. Returns the saved text.
pub(crate) fn edit(
    editor: Option<&str>,
    file: Option<&Path>,
    text: &str,
) -> anyhow::Result<String> {
    let Some(file) = file else {
        let temporary = tempfile::Builder::new()
            .prefix("quorate-")
            .suffix(".cql")
            .tempfile()
            .context("cannot create a temporary file")?;
        fs::write(&temporary, format!("{text}\n")).context("cannot write a temporary file")?;
        return edit(editor, Some(temporary.path()), text);
    };
    let from_environment = variable("VISUAL").or_else(|| variable("EDITOR"));
    let editor = editor.or(from_environment.as_deref()).unwrap_or("vi");
    let status = command_line(&format!("{editor} \"$1\""))
        .arg(file)
        .status()
        .context("cannot start the editor")?;
    ensure!(status.success(), "the editor `{editor}` failed ({status})");
    let saved =
        fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))?;
    Ok(crate::script::normalize(saved)
        .replace("\r\n", "\n")
        .trim()
        .to_owned())
}
