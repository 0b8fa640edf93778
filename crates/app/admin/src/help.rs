//! Lays out `quorate admin --help` with the commands in groups, which clap cannot do by itself.

use crate::{GROUPS, Verb};
use clap::{Command, Subcommand};
use std::fmt::Write;

/// Returns the help template.
pub(crate) fn template() -> String {
    let admin = Verb::augment_subcommands(Command::new("admin"));
    let header = admin.get_styles().get_header();
    let literal = admin.get_styles().get_literal();
    let mut text = format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{header}Commands:{header:#}\n"
    );
    for (title, names) in GROUPS {
        let _ = writeln!(text, "  {title}:");
        for command in names
            .split(' ')
            .filter_map(|name| admin.find_subcommand(name))
        {
            let name = command.get_name();
            let about = command.get_about().cloned().unwrap_or_default();
            let _ = write!(text, "    {literal}{name:<16}{literal:#}  {about}");
            for alias in command.get_visible_aliases() {
                let _ = write!(text, " [alias: {alias}]");
            }
            text.push('\n');
        }
        text.push('\n');
    }
    format!("{text}{header}Options:{header:#}\n{{options}}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_is_in_one_group() {
        let admin = Verb::augment_subcommands(Command::new("admin"));
        let mut commands: Vec<_> = admin.get_subcommands().map(Command::get_name).collect();
        let mut grouped: Vec<_> = GROUPS
            .iter()
            .flat_map(|(_, names)| names.split(' '))
            .collect();
        commands.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, commands);
    }
}
