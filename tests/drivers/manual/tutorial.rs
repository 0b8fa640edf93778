//! Follows the tutorial, and starts the README's server.

use super::blocks;
use anyhow::{Context, ensure};
use quorate_tests::{Setup, program, signal, until, with_cluster};
use std::fs::File;
use std::process::Child;
use std::time::Duration;

const WITHIN: Duration = Duration::from_mins(1);

/// A process that is stopped when the test ends.
struct Background(Child);

impl Drop for Background {
    fn drop(&mut self) {
        let _ = signal(self.0.id(), "TERM");
        let _ = self.0.wait();
    }
}

/// Returns the words of a line of output that are the same in every run.
fn stable_words(line: &str) -> Vec<&str> {
    let words = line.split_whitespace();
    if line.starts_with("UN ") {
        return words.take(3).collect();
    }
    // Any replica may be listed first. Addresses and times have dots, and a time may have another unit.
    words
        .filter(|word| !["replicas", "ms"].contains(word) && !word.contains('.'))
        .collect()
}

/// Checks that each expected line occurs in the output, perhaps with further words.
fn compare(expected: &str, output: &str) -> anyhow::Result<()> {
    for line in expected.lines() {
        let matches = |actual: &str| {
            let mut actual = actual.split_whitespace();
            stable_words(line)
                .iter()
                .all(|word| actual.any(|other| other.contains(word)))
        };
        ensure!(
            output.lines().any(matches),
            "no line `{line}` in:\n{output}"
        );
    }
    Ok(())
}

#[test]
fn tutorial_gives_the_output_that_it_shows() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(0), async |network| {
        let (directory, host) = (tempfile::tempdir()?, network.host(1));
        let quorate = |arguments: &[&str]| {
            let mut command = program()?;
            command.args(arguments).current_dir(directory.path());
            if !arguments.contains(&"dev") && !arguments.contains(&"--host") {
                command.args(["--host", &host]);
            }
            anyhow::Ok(command)
        };
        let blocks = blocks("docs/start/tutorial.md", network)?;
        let [start, steps @ ..] = blocks.as_slice() else {
            anyhow::bail!("the tutorial has no commands");
        };
        let log = directory.path().join("log");
        let mut dev = quorate(&start.text.split_whitespace().skip(1).collect::<Vec<_>>())?;
        dev.args(["--set", &format!("listen_address={host}")]);
        let _cluster = Background(dev.stderr(File::create(&log)?).spawn()?);
        until("the cluster has started", WITHIN, async || {
            compare("open a shell", &std::fs::read_to_string(&log)?)
        })
        .await?;

        for (index, step) in steps.iter().enumerate() {
            let commands: Vec<Vec<&str>> = match step.language.as_str() {
                "sql" => vec![vec!["shell", "-e", &step.text]],
                "console" if step.text.trim() != "quorate shell" => step
                    .text
                    .lines()
                    .map(|line| line.split(' ').skip(1).collect())
                    .collect(),
                _ => continue,
            };
            let expected = steps.get(index + 1).filter(|next| next.language == "text");
            for arguments in commands {
                let run = || {
                    let output = quorate(&arguments)?.output()?;
                    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
                    anyhow::Ok((output.status.success(), text))
                };
                let Some(expected) = expected else {
                    let (succeeded, output) = run()?;
                    ensure!(succeeded, "{}: {output}", step.text);
                    continue;
                };
                // Receipts show the state of the cluster, which takes a moment to notice a node's stop or start.
                until(&step.text, WITHIN, async || {
                    compare(&expected.text, &run()?.1)
                })
                .await?;
            }
        }
        Ok(())
    })
}

#[test]
fn readme_server_accepts_its_superuser() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(0), async |network| {
        let (directory, host) = (tempfile::tempdir()?, network.host(1));
        let blocks = blocks("README.md", network)?;
        let mut commands = blocks
            .iter()
            .filter_map(|block| block.text.split_once(" quorate serve "));
        let (variable, arguments) = commands.next().context("the README starts no server")?;
        let (name, password) = variable.split_once('=').context("no password")?;
        let password = password.trim_matches('\'');
        let mut serve = program()?;
        serve
            .arg("serve")
            .args(arguments.split_whitespace().filter(|word| *word != "\\"));
        serve.args(["--set", &format!("listen_address={host}")]);
        serve.env(name, password).current_dir(directory.path());
        let log = File::create(directory.path().join("log"))?;
        let _node = Background(serve.stdout(log.try_clone()?).stderr(log).spawn()?);
        until("ada can log in", WITHIN, async || {
            let mut shell = program()?;
            shell.args(["shell", "-u", "ada", "--host", &host, "-e", "LIST ROLES"]);
            let output = shell.env("QUORATE_PASSWORD", password).output()?;
            compare(
                "ada | true | true",
                &String::from_utf8(output.stdout)?.to_lowercase(),
            )
        })
        .await
    })
}
