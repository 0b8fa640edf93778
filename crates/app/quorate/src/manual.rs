//! Generates shell completions and man pages from the definition of the command line.

use crate::Cli;
use anyhow::Context;
use clap::CommandFactory;
use clap_complete::Shell;
use std::io;
use std::io::Write;
use std::path::Path;
use std::process::ExitCode;

pub(crate) fn print_completions(shell: Shell) -> anyhow::Result<ExitCode> {
    // The generator panics if a write fails, so it writes to memory.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "quorate", &mut script);
    match io::stdout().write_all(&script) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(error).context("cannot write the completion script")
        }
        _ => Ok(ExitCode::SUCCESS),
    }
}

pub(crate) fn write_man_pages(directory: &Path) -> anyhow::Result<ExitCode> {
    let mut command = Cli::command().disable_help_subcommand(true);
    command.build();
    std::fs::create_dir_all(directory)
        .and_then(|()| write_pages(&command, directory))
        .with_context(|| {
            format!(
                "cannot write man pages into the directory {}",
                directory.display()
            )
        })?;
    Ok(ExitCode::SUCCESS)
}

fn write_pages(command: &clap::Command, directory: &Path) -> io::Result<()> {
    let page = clap_mangen::Man::new(command.clone())
        .source(concat!("Quorate ", env!("CARGO_PKG_VERSION")));
    let name = page.get_filename();
    if !may_write(&directory.join(&name))? {
        return Err(io::Error::other(format!(
            "{name} exists and was not written by this command; move it away"
        )));
    }
    page.generate_to(directory)?;
    let mut visible = command.get_subcommands().filter(|one| !one.is_hide_set());
    visible.try_for_each(|subcommand| write_pages(subcommand, directory))
}

/// Returns whether a path is free or holds a page that any release has generated.
fn may_write(path: &Path) -> io::Result<bool> {
    match path.symlink_metadata() {
        Ok(existing) if existing.is_file() => Ok(String::from_utf8_lossy(&std::fs::read(path)?)
            .lines()
            .any(|line| line.starts_with(".TH quorate") && line.contains("\"Quorate "))),
        Ok(_) => Ok(false),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(true),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_has_a_man_page() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(
            write_man_pages(directory.path()).unwrap(),
            ExitCode::SUCCESS
        );
        for (page, text) in [
            ("quorate.1", "wide\\-column"),
            ("quorate-serve.1", "\\-\\-config"),
            ("quorate-admin-repair.1", "SYNOPSIS"),
        ] {
            let written = std::fs::read_to_string(directory.path().join(page)).unwrap();
            assert!(written.contains(text), "{page}: {written}");
        }
    }
}
