//! Checks that every command and option of the programs has a procedure. The lists come from the program's help, and
//! from the table of the options of `COPY`.

use super::procedure::Procedure;
use super::{admin, copy, feed_reader, importer, lifecycle};
use anyhow::{Context, ensure};
use quorate_tests::program;

/// The commands that change nothing in a cluster, with their subcommands.
const READ_ONLY: &str = "admin status, admin doctor, admin events, admin top, admin tasks list, admin bundle, \
    admin info, admin tpstats, admin tablestats, admin tablehistograms, admin toppartitions, admin ring, \
    admin describecluster, admin gossipinfo, admin getendpoints, admin plan, admin verify, admin staleness, \
    admin whatif, admin listpendinghints, admin settings list, admin snapshot list, admin backup list, \
    admin job list, admin job wait, admin consumers list, admin runbook, check-config, verify-backup, completions, man";

/// The flags that only decide whether a tool can connect to the cluster. The address and the login of every procedure
/// are in its environment.
const CONNECTION: [&str; 9] = [
    "--help",
    "--host",
    "--username",
    "--password",
    "--token-file",
    "--tls-ca",
    "--tls-server-name",
    "--tls-certificate",
    "--tls-key",
];

fn help(command: &str) -> anyhow::Result<String> {
    let output = program()?
        .args(command.split_whitespace())
        .arg("-h")
        .env("NO_COLOR", "1")
        .output()?;
    ensure!(output.status.success(), "{command}: {output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

/// Returns the subcommands in a help text, and the values of an argument that selects an action.
fn subcommands(help: &str) -> Vec<&str> {
    let lines = help.lines().skip_while(|line| *line != "Commands:").skip(1);
    let names = lines
        .take_while(|line| line.is_empty() || line.starts_with(' '))
        .filter(|line| !line.ends_with(':') && !line.starts_with("       "))
        .filter_map(|line| line.split_whitespace().next());
    names.filter(|name| *name != "help").collect()
}

fn actions(help: &str) -> Vec<&str> {
    let line = help
        .lines()
        .find(|line| line.trim_start().starts_with("[ACTION]"));
    let values = line.and_then(|line| line.split_once("[possible values: ")?.1.strip_suffix(']'));
    values
        .into_iter()
        .flat_map(|list| list.split(", "))
        .collect()
}

fn lines() -> Vec<String> {
    let families = [
        admin::PROCEDURES,
        copy::PROCEDURES,
        feed_reader::PROCEDURES,
        importer::PROCEDURES,
        lifecycle::PROCEDURES,
    ];
    let lines = families.into_iter().flatten().map(Procedure::line);
    lines.map(|line| line + " ").collect()
}

#[test]
fn every_command_that_changes_something_has_a_procedure() -> anyhow::Result<()> {
    let lines = lines();
    let (mut commands, mut missing) = (vec![String::new()], Vec::new());
    let mut count = 0;
    while let Some(command) = commands.pop() {
        if READ_ONLY.split(", ").any(|other| other == command) {
            continue;
        }
        let help = help(&command)?;
        let children = subcommands(&help);
        commands.extend(
            children
                .iter()
                .map(|name| format!("{command} {name}").trim().to_owned()),
        );
        let mut forms: Vec<String> = actions(&help)
            .iter()
            .map(|name| format!("{command} {name}"))
            .collect();
        if children.is_empty() {
            forms.push(command);
        }
        count += forms.len();
        forms.retain(|form| !lines.iter().any(|line| line.contains(&format!("{form} "))));
        missing.extend(forms);
    }
    ensure!(count > 30, "the help has only {count} commands");
    ensure!(missing.is_empty(), "these have no procedure: {missing:?}");
    Ok(())
}

#[test]
fn every_flag_of_the_server_and_the_tools_has_a_procedure() -> anyhow::Result<()> {
    let lines = lines();
    for command in ["serve", "changes", "import cassandra"] {
        let help = help(command)?;
        let entries = help
            .lines()
            .filter(|line| line.trim_start().starts_with('-'));
        let mut flags: Vec<&str> = entries
            .filter_map(|line| line.split_whitespace().find(|word| word.starts_with("--")))
            .collect();
        ensure!(flags.contains(&"--help"), "{help}");
        flags.retain(|flag| {
            let uses =
                |line: &String| line.starts_with(command) && line.contains(&format!(" {flag} "));
            !CONNECTION.contains(flag) && !lines.iter().any(uses)
        });
        ensure!(
            flags.is_empty(),
            "these flags of {command} have no procedure: {flags:?}"
        );
    }
    Ok(())
}

#[test]
fn every_option_of_copy_has_a_procedure() -> anyhow::Result<()> {
    let source = include_str!("../../../crates/app/shell/src/copy/options.rs");
    let lines = lines();
    for (direction, tables) in [("FROM", ["BOTH", "FROM"]), ("TO", ["BOTH", "TO"])] {
        for table in tables {
            let (_, rest) = source
                .split_once(&format!("const {table}: "))
                .context(table)?;
            let (names, _) = rest.split_once("];").context(table)?;
            for name in names.split('"').skip(1).step_by(2) {
                let uses = |line: &String| {
                    line.contains(&format!(") {direction} "))
                        && line.contains(&format!(" {name} = "))
                };
                ensure!(
                    lines.iter().any(uses),
                    "{name} of COPY {direction} has no procedure"
                );
            }
        }
    }
    Ok(())
}
