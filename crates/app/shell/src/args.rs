//! The shell's command-line arguments.

use crate::format::OutputFormat;
use crate::variables::Definition;
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches, ValueEnum};
use quorate_cli::access::{AccessArgs, HostArgs};
use quorate_client::ConsistencyLevel;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

/// The arguments of `quorate shell`.
#[derive(Debug, Clone, Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub struct ShellArgs {
    // This field must be the first, because the others remove their values from the matches.
    #[command(flatten)]
    pub(crate) sources: Sources,

    /// A node to contact, as with --host, or @NAME for a saved connection
    #[arg(value_name = "HOST")]
    pub(crate) positional_host: Option<String>,

    /// The node's gRPC port [default: 9160]
    #[arg(value_name = "PORT")]
    pub(crate) positional_port: Option<u16>,

    #[command(flatten)]
    pub(crate) nodes: HostArgs,

    /// Authentication and TLS options
    #[command(flatten)]
    pub(crate) access: AccessArgs,

    /// A connection that is saved in the configuration file
    #[arg(long, value_name = "NAME")]
    pub(crate) connection: Option<String>,

    /// The configuration file, instead of ~/.config/quorate/shell.toml
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,

    /// Take the host, login and TLS settings from this configuration file of cqlsh
    #[arg(long, value_name = "FILE", conflicts_with = "connection")]
    pub(crate) cqlshrc: Option<PathBuf>,

    /// Read no configuration file
    #[arg(long, conflicts_with_all = ["connection", "config", "cqlshrc"])]
    pub(crate) no_config: bool,

    /// Execute these statements and exit; repeatable
    #[arg(short, long, value_name = "STATEMENTS", conflicts_with = "file")]
    pub(crate) execute: Vec<String>,

    /// Execute the statements in a file and exit
    #[arg(short, long, value_name = "FILE")]
    pub(crate) file: Option<PathBuf>,

    /// The default keyspace, as set by USE
    #[arg(short, long, value_name = "KEYSPACE")]
    pub(crate) keyspace: Option<String>,

    /// The initial consistency level; if omitted, the node's default applies
    #[arg(long, value_name = "LEVEL", value_parser = consistency_level)]
    pub(crate) consistency: Option<ConsistencyLevel>,

    /// The output format for results
    #[arg(long, value_enum, default_value_t = OutputFormat::Table)]
    pub(crate) format: OutputFormat,

    /// Continue after a failed statement (with --execute, --file or a script on standard input)
    #[arg(long)]
    pub(crate) continue_on_error: bool,

    /// Define a variable, which statements use as :NAME or :'NAME'; can be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = definition)]
    pub(crate) define: Vec<Definition>,

    /// Print the time that each statement takes
    #[arg(long)]
    pub(crate) timing: bool,

    /// The format of errors; if omitted, readable when standard error is a terminal
    #[arg(long, value_enum, value_name = "STYLE")]
    pub(crate) errors: Option<ErrorStyle>,

    /// Disable colored output
    #[arg(short = 'C', long)]
    pub(crate) no_color: bool,

    /// The request timeout, in seconds
    #[arg(long, value_name = "SECONDS", default_value = "10", value_parser = seconds)]
    pub(crate) request_timeout: Duration,

    /// The connection timeout, in seconds
    #[arg(long, value_name = "SECONDS", default_value = "5", value_parser = seconds)]
    pub(crate) connect_timeout: Duration,
}

/// The format of a failed statement's error.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum ErrorStyle {
    /// With the position of the error and a hint.
    Readable,
    /// One line, as in cqlsh.
    Cqlsh,
}

/// The origin of each argument's value, by the name of its field.
#[derive(Debug, Clone)]
pub(crate) struct Sources(BTreeMap<String, ValueSource>);

impl Sources {
    pub(crate) fn is_on_command_line(&self, id: &str) -> bool {
        self.0.get(id) == Some(&ValueSource::CommandLine)
    }

    pub(crate) fn is_in_environment(&self, id: &str) -> bool {
        self.0.get(id) == Some(&ValueSource::EnvVariable)
    }
}

impl FromArgMatches for Sources {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let sources = matches
            .ids()
            .filter_map(|id| Some((id.to_string(), matches.value_source(id.as_str())?)));
        Ok(Self(sources.collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for Sources {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}

impl ShellArgs {
    /// Returns whether the command line or the environment names a host.
    pub(crate) fn names_host(&self) -> bool {
        self.positional_host.is_some()
            || self.sources.is_on_command_line("host")
            || self.sources.is_in_environment("host")
    }

    /// Returns the contact points: the positional host if there is one, otherwise `--host`.
    pub(crate) fn contact_points(&self) -> Vec<String> {
        match (&self.positional_host, self.positional_port) {
            (Some(host), Some(port)) => vec![with_port(host, port)],
            (Some(host), None) => vec![host.clone()],
            (None, _) => self.nodes.host.clone(),
        }
    }
}

fn with_port(host: &str, port: u16) -> String {
    if host.parse::<std::net::Ipv6Addr>().is_ok() {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

fn definition(text: &str) -> Result<Definition, String> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Definition::new(name, value)
}

pub(crate) fn consistency_level(name: &str) -> Result<ConsistencyLevel, String> {
    name.parse::<ConsistencyLevel>()
        .map_err(|error| error.to_string())
}

pub(crate) fn seconds(text: &str) -> Result<Duration, String> {
    let seconds: f64 = text
        .parse()
        .map_err(|_| format!("expected a number of seconds, got '{text}'"))?;
    match Duration::try_from_secs_f64(seconds) {
        Ok(duration) if !duration.is_zero() => Ok(duration),
        _ => Err(format!(
            "expected a number of seconds greater than 0, got '{text}'"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Debug, Parser)]
    struct Cli {
        #[command(flatten)]
        shell: ShellArgs,
    }

    fn parse(args: &[&str]) -> Result<ShellArgs, clap::Error> {
        let args = ["shell"].iter().chain(args);
        Cli::try_parse_from(args).map(|cli| cli.shell)
    }

    #[test]
    fn host_is_accepted_positionally_or_as_option() {
        let points = |args: &[&str]| parse(args).unwrap().contact_points();
        assert_eq!(points(&["--host", "a,b:7"]), ["a", "b:7"]);
        assert_eq!(points(&["node-1"]), ["node-1"]);
        assert_eq!(points(&["node-1", "9161"]), ["node-1:9161"]);
        assert_eq!(points(&["::1", "9161"]), ["[::1]:9161"]);
    }

    #[test]
    fn invalid_arguments_are_rejected() {
        for wrong in [
            ["--consistency", "MOST"],
            ["--request-timeout", "-1"],
            ["--connect-timeout", "soon"],
            ["--format", "yaml"],
        ] {
            assert!(parse(&wrong).is_err(), "{wrong:?}");
        }
        assert!(parse(&["-e", "a", "-f", "b"]).is_err());
        let args = parse(&["--consistency", "local_quorum", "--request-timeout", "0.5"]).unwrap();
        assert_eq!(args.consistency, Some(ConsistencyLevel::LocalQuorum));
        assert_eq!(args.request_timeout, Duration::from_millis(500));
    }
}
