//! Runs the operator's key command, which prints one key on each line.
//!
//! No error contains the command's arguments or its standard output, because either may be a secret.

use crate::key::OperatorKey;
use std::io::{self, Read};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};

/// The most that is kept of each output stream.
const OUTPUT_BYTES_MAX: usize = 16 << 10;
/// The most characters of the command's message that an error quotes.
const MESSAGE_CHARS_MAX: usize = 200;
/// The interval between checks whether the command has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The wait for the message of a failed command. A process that it has left behind may keep the pipe open.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(1);

/// The reason why a key command gave no keys. The text continues a sentence that begins with the command.
#[derive(Debug, thiserror::Error)]
pub enum KeyCommandError {
    /// The program does not exist. The text omits its name, which may be a whole command line with a secret.
    #[error(
        "begins with a program that was not found; list the program and each argument separately, as in [\"vault\", \"kv\", \"get\"]"
    )]
    NotFound,
    /// The program could not be started, or its output could not be read.
    #[error("cannot be run: {0}")]
    Io(io::Error),
    /// The command was killed at the timeout.
    #[error("did not finish within {0:?}")]
    Timeout(Duration),
    /// The command reported a failure.
    #[error("failed ({status}): {message}")]
    Failed {
        /// Its exit status.
        status: ExitStatus,
        /// The last line of its standard error.
        message: String,
    },
    /// The output is too long to consist of keys.
    #[error("printed more than {OUTPUT_BYTES_MAX} bytes")]
    TooLong,
    /// The output is empty, or one of its lines is not a key.
    #[error(
        "must print one key on each line, as text of at least {} bytes",
        OperatorKey::BYTES_MIN
    )]
    NotKeys,
}

/// Runs a program without a shell, and returns its keys, of which there is at least one.
pub fn run_key_command(
    program: &str,
    arguments: &[&str],
    timeout: Duration,
) -> Result<Vec<OperatorKey>, KeyCommandError> {
    let mut child = Command::new(program)
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => KeyCommandError::NotFound,
            _ => KeyCommandError::Io(error),
        })?;
    let output = collect_output(&mut child, timeout);
    // Both calls do nothing if the command has exited.
    drop(child.kill());
    drop(child.wait());
    parse(&output?)
}

fn collect_output(child: &mut Child, timeout: Duration) -> Result<Vec<u8>, KeyCommandError> {
    let started_at = Instant::now();
    let stdout = read_in_background(child.stdout.take()).map_err(KeyCommandError::Io)?;
    let stderr = read_in_background(child.stderr.take()).map_err(KeyCommandError::Io)?;
    let output = stdout
        .recv_timeout(timeout)
        .map_err(|_| KeyCommandError::Timeout(timeout))?
        .map_err(KeyCommandError::Io)?;
    if output.len() > OUTPUT_BYTES_MAX {
        return Err(KeyCommandError::TooLong);
    }
    let status = loop {
        if let Some(status) = child.try_wait().map_err(KeyCommandError::Io)? {
            break status;
        }
        if started_at.elapsed() >= timeout {
            return Err(KeyCommandError::Timeout(timeout));
        }
        thread::sleep(POLL_INTERVAL);
    };
    // A failed command may have printed only some of its keys, and the node would retire the others.
    if !status.success() {
        let text = stderr
            .recv_timeout(MESSAGE_TIMEOUT)
            .ok()
            .and_then(Result::ok);
        let message = last_line(&text.unwrap_or_default());
        return Err(KeyCommandError::Failed { status, message });
    }
    Ok(output)
}

/// Delivers the bytes of a pipe at its end, or once they exceed the limit.
fn read_in_background(
    pipe: Option<impl Read + Send + 'static>,
) -> io::Result<Receiver<io::Result<Vec<u8>>>> {
    let mut pipe = pipe.ok_or(io::ErrorKind::BrokenPipe)?;
    let (sender, receiver) = mpsc::channel();
    let read = move || {
        let mut bytes = Vec::new();
        let outcome = (&mut pipe)
            .take(OUTPUT_BYTES_MAX as u64 + 1)
            .read_to_end(&mut bytes);
        // Sending fails only if the caller has stopped waiting.
        drop(sender.send(outcome.map(|_| bytes)));
        // A command with long diagnostics must not block on a full pipe.
        drop(io::copy(&mut pipe, &mut io::sink()));
    };
    thread::Builder::new()
        .name("key-command".to_owned())
        .spawn(read)?;
    Ok(receiver)
}

fn last_line(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(text);
    let line = text.trim().lines().next_back();
    line.unwrap_or("it printed no message")
        .chars()
        .filter(|character| !character.is_control())
        .take(MESSAGE_CHARS_MAX)
        .collect()
}

fn parse(output: &[u8]) -> Result<Vec<OperatorKey>, KeyCommandError> {
    // A binary key would be split wherever it happens to contain a newline.
    let text = str::from_utf8(output).map_err(|_| KeyCommandError::NotKeys)?;
    let keys: Option<Vec<OperatorKey>> = text
        .lines()
        .filter(|line| !line.trim().is_empty())
        .map(|line| OperatorKey::new(line.as_bytes()))
        .collect();
    keys.filter(|keys| !keys.is_empty())
        .ok_or(KeyCommandError::NotKeys)
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: &str = "a-key-of-thirty-two-bytes-or-more";

    fn run(script: &str) -> Result<Vec<OperatorKey>, KeyCommandError> {
        run_key_command("sh", &["-c", script], Duration::from_mins(1))
    }

    #[test]
    fn each_line_of_the_output_is_a_key() {
        let keys = run(&format!(
            "head -c 200000 /dev/zero >&2; printf '{KEY}\\r\\n\\n{KEY}2'"
        ));
        let expected = [KEY.to_owned(), format!("{KEY}2")];
        let expected = expected.map(|text| OperatorKey::new(text.as_bytes()).unwrap());
        assert_eq!(keys.unwrap(), expected);
    }

    #[test]
    fn failure_names_its_cause_but_no_key() {
        for (script, expected) in [
            (
                format!("echo {KEY}; echo first >&2; echo access denied >&2; exit 3"),
                "failed (exit status: 3): access denied",
            ),
            ("exit 1".to_owned(), "it printed no message"),
            ("true".to_owned(), "must print one key"),
            (format!("echo {KEY}; echo short"), "must print one key"),
            (format!("printf '{KEY}\\377'"), "must print one key"),
            (format!("exec yes {KEY}"), "printed more than"),
        ] {
            let error = run(&script).unwrap_err().to_string();
            assert!(
                error.contains(expected) && !error.contains(KEY),
                "{script}: {error}"
            );
        }
        let directory = run_key_command("/", &[], Duration::from_mins(1));
        assert!(matches!(directory, Err(KeyCommandError::Io(_))));
    }

    #[test]
    fn command_line_in_one_word_gets_advice_and_is_not_quoted() {
        let outcome = run_key_command(&format!("/bin/echo {KEY}"), &[], Duration::from_mins(1));
        let error = outcome.unwrap_err().to_string();
        assert!(
            error.contains("each argument separately") && !error.contains(KEY),
            "{error}"
        );
    }

    #[test]
    fn command_that_does_not_finish_is_killed() {
        for script in ["exec sleep 3600", "exec sleep 3600 >&-"] {
            let outcome = run_key_command("sh", &["-c", script], Duration::from_millis(50));
            assert!(
                matches!(outcome, Err(KeyCommandError::Timeout(_))),
                "{script}"
            );
        }
    }
}
