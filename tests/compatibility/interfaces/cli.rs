//! Compares the command line: subcommands, flags, positional arguments and accepted values.
//!
//! The facts come from the parts of `-h` that clap generates. Descriptions and value names are
//! ignored.

use super::baseline;
use super::baseline::Facts;
use anyhow::ensure;
use quorate_tests::program;

/// Aliases and values that the help does not list. Each must be accepted by the argument parser.
const UNLISTED: &[&str] = &[
    "admin decommission",
    "admin netstats pause",
    "admin removenode 00000000-0000-0000-0000-000000000001",
    "admin remove 00000000-0000-0000-0000-000000000001 00000000-0000-0000-0000-000000000002",
    "admin recover 00000000-0000-0000-0000-000000000001 00000000-0000-0000-0000-000000000002",
    "admin apply replication shop dc1=3 dc2=2 --epoch 7",
    "admin apply --epoch 7 rebalance",
    "admin compact shop.carts",
    "admin flush shop",
    "admin flush shop.carts",
    "admin repair shop.carts",
    "admin tablestats shop.carts",
    "admin compactionstats",
    "admin snapshot create first shop.carts --ttl 7d",
    "admin backup schedule main --every 24h --keep 7d,4w,12m",
    "admin backup archive main --on --window 7d",
    "admin restore main shop.carts --at 2026-05-04T13:30:05Z",
    "admin log-level debug --for 10m",
    "admin settings set tombstone_warn_threshold -1",
    "admin staleness shop --window 5m",
    "admin whatif shop.carts --read ONE --write LOCAL_QUORUM",
    "admin backup list main --datacenter dc1 --datacenter dc2",
    "admin backup run main --datacenter dc1 --datacenter dc2",
    "admin bundle -",
    "changes shop.carts --from oldest --streams 0-3,6",
    "changes shop.carts --from 2026-05-04T13:30:00Z --host 127.0.0.1,127.0.0.2:9160",
    "check-config --set page_size=1 --set num_tokens=2",
    "dev --init first.cql --init second.cql",
    "serve --adopt-metadata 127.0.0.1:7000",
    "shell @staging",
    "shell --define a=1 --define b=2 -e HELP -e EXIT",
    "import cassandra --from 127.0.0.1:9042 --host 127.0.0.1,127.0.0.2:9160",
    "import cassandra --rate 20kB --recheck-delay 5s --replication 3",
    "dev 3 --set page_size=1 --set num_tokens=2",
    "serve --replace 00000000-0000-0000-0000-000000000001",
    "serve --set page_size=1 --set num_tokens=2",
    "shell 127.0.0.1 9160",
    "shell --host 127.0.0.1,127.0.0.2:9160",
    "shell --request-timeout 0.5 --connect-timeout 30",
    "shell --consistency ANY",
    "shell --consistency ONE",
    "shell --consistency TWO",
    "shell --consistency THREE",
    "shell --consistency QUORUM",
    "shell --consistency ALL",
    "shell --consistency LOCAL_ONE",
    "shell --consistency LOCAL_QUORUM",
    "shell --consistency EACH_QUORUM",
    "shell --consistency SERIAL",
    "shell --consistency LOCAL_SERIAL",
    "shell --consistency local_quorum",
];

/// Returns the help for a command line, or `None` if the parser rejects the line.
///
/// clap validates the arguments before `-h`, then prints the help without running the command.
fn help(line: &str) -> anyhow::Result<Option<String>> {
    let output = program()?
        .args(line.split_whitespace().skip(1))
        .arg("-h")
        .env("NO_COLOR", "1")
        .output()?;
    let text = String::from_utf8(output.stdout)?;
    Ok(output.status.success().then_some(text))
}

/// Returns the words of the usage line, starting with the program's name.
fn usage(help: &str) -> impl Iterator<Item = &str> {
    let line = help.lines().find_map(|line| line.strip_prefix("Usage: "));
    line.unwrap_or_default().split_whitespace()
}

/// Returns the entries of the help as pairs of section heading and text on one line.
fn entries(help: &str) -> Vec<(&str, String)> {
    let mut entries: Vec<(&str, String)> = Vec::new();
    let mut heading = "";
    for line in help.lines().filter(|line| !line.is_empty()) {
        let text = line.trim_start();
        match (line.len() - text.len(), entries.last_mut()) {
            (0, _) => heading = line,
            // The title of a group of commands.
            (2, _) if heading == "Commands:" && text.ends_with(':') => {}
            (7.., Some((_, entry))) => *entry = format!("{entry}  {text}"),
            _ => entries.push((heading, text.to_owned())),
        }
    }
    entries
}

/// Returns the content of an annotation such as `[env: QUORATE_HOST=]`.
fn annotation<'a>(description: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = description.rsplit_once(&format!("[{name}: "))?;
    Some(rest.split_once(']')?.0)
}

/// Returns the facts in the help of one command, and the names of its subcommands.
fn parse_help(command: &str, help: &str) -> (Facts, Vec<String>) {
    let mut facts = vec!["exists".to_owned()];
    let mut subcommands = Vec::new();
    let mut positionals = 0;
    for (heading, entry) in entries(help) {
        let (syntax, description) = entry.split_once("  ").unwrap_or((&entry, ""));
        let words: Vec<&str> = syntax
            .split([' ', ','])
            .filter(|word| !word.is_empty())
            .collect();
        if heading == "Commands:" {
            subcommands.extend(
                words
                    .first()
                    .filter(|name| **name != "help")
                    .map(|name| (*name).to_owned()),
            );
            continue;
        }
        let first_fact = facts.len();
        let (flags, values): (Vec<&str>, Vec<&str>) =
            words.iter().partition(|word| word.starts_with('-'));
        let argument = if let Some(flag) = flags.last() {
            facts.push(format!(
                "{flag} takes {} value",
                if values.is_empty() { "no" } else { "a" }
            ));
            if let [short, _] = flags.as_slice() {
                facts.push(format!("{flag} has the short form {short}"));
            }
            facts.extend(
                annotation(description, "default")
                    .map(|value| format!("{flag} defaults to {value}")),
            );
            (*flag).to_owned()
        } else if syntax.starts_with(['<', '[']) {
            positionals += 1;
            let argument = format!("argument {positionals}");
            facts.push(format!("{argument} exists"));
            if syntax.starts_with('<') {
                facts.push(format!("requires {argument}"));
            }
            if syntax.ends_with("...") {
                facts.push(format!("{argument} repeats"));
            }
            argument
        } else {
            continue;
        };
        if let Some(variable) = annotation(description, "env") {
            facts.push(format!(
                "{argument} reads {}",
                variable.split_once('=').map_or(variable, |(name, _)| name)
            ));
        }
        let values = annotation(description, "possible values")
            .into_iter()
            .flat_map(|list| list.split(", "));
        facts.extend(values.map(|value| format!("{argument} accepts {value}")));
        // A renamed flag keeps its facts under the old name for as long as that is a listed alias.
        let aliases =
            annotation(description, "alias").or_else(|| annotation(description, "aliases"));
        let own_facts: Vec<String> = facts.iter().skip(first_fact).cloned().collect();
        for alias in aliases.into_iter().flat_map(|list| list.split(", ")) {
            for fact in &own_facts {
                facts.push(fact.replacen(argument.as_str(), alias, 1));
            }
        }
    }
    // The usage line names a flag, or a group of flags, only if it is required.
    for word in usage(help) {
        if word.starts_with('-') || word.starts_with("<-") {
            facts.push(format!("requires {word}"));
        } else if word == "<COMMAND>" {
            facts.push("requires a subcommand".to_owned());
        }
    }
    let facts = facts.iter().map(|fact| format!("{command}: {fact}"));
    (facts.collect(), subcommands)
}

/// Returns the subcommands of a command such as `quorate admin`.
pub(super) fn subcommands(command: &str) -> anyhow::Result<Vec<String>> {
    Ok(parse_help(command, &help(command)?.unwrap_or_default()).1)
}

fn current_facts() -> anyhow::Result<Facts> {
    let mut facts = Facts::new();
    let mut commands = vec!["quorate".to_owned()];
    while let Some(command) = commands.pop() {
        let Some(help) = help(&command)? else {
            anyhow::bail!("`{command} -h` failed");
        };
        let (found, subcommands) = parse_help(&command, &help);
        facts.extend(found);
        commands.extend(subcommands.iter().map(|name| format!("{command} {name}")));
    }
    for line in UNLISTED {
        if let Some(help) = help(&format!("quorate {line}"))? {
            // The usage line has the canonical name of an alias.
            let names = usage(&help)
                .skip(1)
                .take_while(|word| word.starts_with(char::is_alphabetic));
            facts.insert(format!(
                "quorate {line}: parses as {}",
                names.collect::<Vec<_>>().join(" ")
            ));
        }
    }
    Ok(facts)
}

/// Returns the requirements that were added to released commands. Unlike other facts, a
/// requirement breaks callers by appearing.
fn new_requirements(released: &Facts, current: &Facts) -> Vec<String> {
    let added = current.difference(released).filter(|fact| {
        let command = fact.split_once(": requires ");
        command.is_some_and(|(command, _)| released.contains(&format!("{command}: exists")))
    });
    added.cloned().collect()
}

/// Adds the released requirements to `current`, because dropping a requirement is not a break.
fn with_released_requirements(released: &Facts, mut current: Facts) -> Facts {
    current.extend(
        released
            .iter()
            .filter(|fact| fact.contains(": requires "))
            .cloned(),
    );
    current
}

#[test]
fn released_command_lines_are_accepted() -> anyhow::Result<()> {
    let (released, current) = (baseline::released("cli")?, current_facts()?);
    let added = new_requirements(&released, &current);
    ensure!(added.is_empty(), "newly required:\n{}", added.join("\n"));
    baseline::compare(
        "cli",
        &with_released_requirements(&released, current.clone()),
    )?;
    baseline::record("cli", &current)
}

#[test]
fn invalid_arguments_before_the_help_flag_are_rejected() -> anyhow::Result<()> {
    for line in [
        "quorate admin no-such-verb",
        "quorate shell --consistency MOST",
        "quorate admin flush a.b.c",
    ] {
        ensure!(help(line)?.is_none(), "`{line}` was accepted");
    }
    Ok(())
}

#[test]
fn syntax_changes_are_breaks_and_rewording_is_not() {
    const HELP: &str = "\
Shows a table

Usage: quorate show [OPTIONS] <KEYSPACE> [TABLES]... [COMMAND]

Commands:
  size  Shows its size

Arguments:
  <KEYSPACE>   The keyspace
  [TABLES]...  The tables

Options:
      --host <HOST>      The node [env: QUORATE_HOST=] [default: localhost]
  -o, --output <OUTPUT>
          The format [default: text] [possible values: text, json]
      --all              Everything
";
    let facts = |help: &str| {
        let (mut facts, subcommands) = parse_help("quorate show", help);
        facts.extend(subcommands);
        facts
    };
    let is_break = |from: &str, to: &str| {
        assert!(HELP.contains(from), "{from}");
        let (released, current) = (facts(HELP), facts(&HELP.replace(from, to)));
        !new_requirements(&released, &current).is_empty()
            || !baseline::missing(&released, &with_released_requirements(&released, current))
                .is_empty()
    };
    for (from, to) in [
        ("  size ", "  bytes "),
        ("--host", "--node"),
        ("-o, ", "    "),
        ("--all ", "--all <N> "),
        ("QUORATE_HOST", "QUORATE_NODE"),
        ("text, json", "text"),
        ("default: text", "default: json"),
        ("[TABLES]...", "[TABLES]"),
        ("[TABLES]", "<TABLES>"),
        ("[OPTIONS]", "[OPTIONS] --host <HOST>"),
        ("[COMMAND]", "<COMMAND>"),
    ] {
        assert!(is_break(from, to), "not detected: {from} -> {to}");
    }
    for (from, to) in [
        ("The node", "Address of a node"),
        ("KEYSPACE", "NAME"),
        ("<KEYSPACE>", "[KEYSPACE]"),
        ("text, json", "text, yaml, json"),
        ("    --all", "-a, --all"),
        ("--all              Everything", "--any  Any [alias: --all]"),
        ("Options:\n", "Options:\n      --new <N>  New\n"),
    ] {
        assert!(!is_break(from, to), "not a break: {from} -> {to}");
    }
}
