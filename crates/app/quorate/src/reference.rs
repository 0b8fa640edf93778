//! Generates the manual's reference pages for settings and for the command line, and tests that the
//! committed pages are current. `WRITE_MONITORING=1` rewrites them.

#[path = "../../server/src/generated.rs"]
mod generated;

use crate::Cli;
use clap::{Arg, Command, CommandFactory};
use generated::assert_current;
use quorate_server::DOCUMENTED;
use std::collections::BTreeMap;
use std::fmt::Write;

const SETTINGS_INTRODUCTION: &str = r#"# Settings

<!-- Generated from config/quorate.toml by crates/app/quorate/src/reference.rs. Do not edit. -->

A node reads its settings at startup from three sources. Each source overrides the ones above it.

| Source | Example |
|---|---|
| The TOML file given by `--config` or `QUORATE_CONFIG` | `memory_bytes = "4GiB"` |
| An environment variable: `QUORATE_` and the name in upper case | `QUORATE_MEMORY_BYTES=4GiB` |
| A flag of `quorate serve` | `--set memory_bytes=4GiB` |

A setting that is marked *Live* can also be [set for the whole cluster](../operate/guardrails.md#live-settings) without a restart. That value overrides all three sources.

The node refuses to start if a name is unknown or a value is invalid. `SELECT * FROM system_views.settings` shows the values of a running node, with sizes in bytes and durations in milliseconds.

| Type | Settings | Accepted values |
|---|---|---|
| Size | Names that contain `_bytes`, and the thresholds of `batch_size` and `column_value_size` | A number of bytes, or a number with a unit: `B`, `KiB`, `MiB`, `GiB`, `TiB` (powers of 1,024; also `Ki`, `Mi`, `Gi`, `Ti`), or `kB`, `MB`, `GB`, `TB` (powers of 1,000) |
| Duration | Names that end in `_ms` | A number of milliseconds, or a number with a unit: `ms`, `s`, `m` or `min`, `h`, `d` |
| Threshold | [Guardrails](../operate/guardrails.md) that end in `_threshold` | A positive number or size. Unless a range is stated, `-1` or `"off"` disables the threshold. |
| List | `seeds`, `audit_tables`, `audit_roles`, and lists of consistency levels | A TOML array of strings, or values separated by commas |
| Table | `repositories` | Sections at the end of the file, or a TOML inline table |

In the file, put a value with a unit in double quotes. Units are not case-sensitive, and the number may have a fraction, as in `"1.5GiB"`.
"#;

const CLI_INTRODUCTION: &str = "# Command line

<!-- Generated from the --help texts by crates/app/quorate/src/reference.rs. Do not edit. -->

All commands belong to the program `quorate`. Every command prints its help with `--help`. Arguments are listed in their order, with optional ones in square brackets. The options of `quorate admin` also apply to each of its subcommands. \"As above\" refers to the nearest description of an option.
";

/// Escapes text for a cell of a Markdown table.
fn cell(text: &str) -> String {
    text.replace('|', "\\|").replace('\n', " ")
}

/// Returns a table for each section of the documented file. A setting's description is the comment
/// directly above it.
fn settings_page() -> String {
    let mut page = SETTINGS_INTRODUCTION.to_owned();
    let mut comment: Vec<&str> = Vec::new();
    for line in DOCUMENTED.lines() {
        if let Some(title) = line.strip_prefix("# --- ") {
            let title = title.trim_end_matches(['-', ' ']);
            let _ = writeln!(
                page,
                "\n## {title}\n\n| Setting | Default | Description |\n|---|---|---|"
            );
        } else if let Some(setting) = line.strip_prefix("#:") {
            let (name, default) = setting.split_once(" = ").unwrap();
            assert!(!comment.is_empty(), "{name} has no comment");
            let description = cell(&comment.join(" "));
            let _ = writeln!(page, "| `{name}` | `{default}` | {description} |");
            comment.clear();
        } else if let Some(text) = line.strip_prefix("# ") {
            comment.push(text);
        } else {
            comment.clear();
        }
    }
    page
}

/// Returns a help text with the final period that clap removes.
fn sentence(text: Option<&clap::builder::StyledStr>) -> String {
    let text = text.map_or_default(ToString::to_string);
    format!("{}.", text.trim_end().trim_end_matches('.'))
}

/// Returns the syntax and the description of an argument or an option.
fn describe(argument: &Arg) -> (String, String) {
    let syntax = match argument.get_short() {
        Some(short) => format!("-{short}, {argument}"),
        None => argument.to_string(),
    };
    let mut parts = vec![sentence(argument.get_long_help().or(argument.get_help()))];
    // A flag without a value has the default "false", which is not worth listing.
    if argument.get_action().takes_values() {
        let mut plain = Vec::new();
        for value in argument.get_possible_values() {
            match value.get_help() {
                Some(help) => {
                    parts.push(format!("`{}`: {}", value.get_name(), sentence(Some(help))));
                }
                None => plain.push(format!("`{}`", value.get_name())),
            }
        }
        if !plain.is_empty() {
            parts.push(format!("Accepts {}.", plain.join(", ")));
        }
        for default in argument.get_default_values() {
            let default = default.to_string_lossy();
            if !default.is_empty() {
                parts.push(format!("Default: `{default}`."));
            }
        }
    }
    if let Some(variable) = argument.get_env() {
        let variable = variable.to_string_lossy();
        parts.push(format!("Environment variable: `{variable}`."));
    }
    for alias in argument.get_visible_aliases().unwrap_or_default() {
        parts.push(format!("Alias: `--{alias}`."));
    }
    (syntax, parts.join(" "))
}

/// Adds the sections of a command's subcommands, recursively.
///
/// `described` has the latest description of each option. Commands share many options, and the page
/// does not repeat these.
fn add_subcommands(
    page: &mut String,
    described: &mut BTreeMap<String, String>,
    parent: &Command,
    depth: usize,
) {
    for command in parent.get_subcommands() {
        if command.is_hide_set() || command.get_name() == "help" {
            continue;
        }
        let marks = "#".repeat(depth);
        let name = command.get_bin_name().unwrap();
        let about = sentence(command.get_long_about().or(command.get_about()));
        let usage = command.clone().render_usage().to_string();
        let usage = usage.trim_start_matches("Usage:").trim();
        let _ = writeln!(page, "\n{marks} {name}\n\n{about}");
        // The list of arguments shows everything else that a usage line has.
        if usage.contains("--") {
            let _ = writeln!(page, "\n```text\n{usage}\n```");
        }
        for alias in command.get_visible_aliases() {
            let _ = writeln!(page, "\nAlias: `{alias}`.");
        }
        let mut rows = Vec::new();
        let mut shared = Vec::new();
        for argument in command.get_arguments() {
            let is_inherited = parent
                .get_arguments()
                .any(|other| other.is_global_set() && other.get_id() == argument.get_id());
            if !is_inherited && !argument.is_hide_set() && argument.get_long() != Some("help") {
                let (syntax, text) = describe(argument);
                let earlier = described.insert(syntax.clone(), text.clone());
                match argument.get_long() {
                    Some(long) if earlier.as_ref() == Some(&text) => {
                        shared.push(format!("`--{long}`"));
                    }
                    _ => rows.push((syntax, text)),
                }
            }
        }
        if let [(syntax, text)] = rows.as_slice() {
            let _ = writeln!(page, "\n`{syntax}`: {text}");
        } else if !rows.is_empty() {
            page.push_str("\n| Argument | Description |\n|---|---|\n");
            for (syntax, text) in &rows {
                let _ = writeln!(page, "| `{}` | {} |", cell(syntax), cell(text));
            }
        }
        if !shared.is_empty() {
            let _ = writeln!(page, "\nAs above: {}.", shared.join(", "));
        }
        if name == "quorate admin apply" {
            let plan = parent.find_subcommand("plan").unwrap();
            let planned = plan.get_subcommands().map(Command::get_name);
            assert!(planned.eq(command.get_subcommands().map(Command::get_name)));
            page.push_str("\nThe subcommands are those of `plan`.\n");
        } else {
            add_subcommands(page, described, command, depth + 1);
        }
    }
}

fn cli_page() -> String {
    let mut program = Cli::command();
    program.build();
    let mut page = CLI_INTRODUCTION.to_owned();
    add_subcommands(&mut page, &mut BTreeMap::new(), &program, 2);
    page
}

#[test]
fn committed_settings_reference_is_current() {
    let page = settings_page();
    assert!(page.contains("\n| `page_size` | `5000` | The "), "{page}");
    assert_current("docs/reference/settings.md", &page);
}

#[test]
fn committed_cli_reference_is_current() {
    let page = cli_page();
    assert!(page.contains("\n### quorate admin status\n"), "{page}");
    assert_current("docs/reference/cli.md", &page);
}
