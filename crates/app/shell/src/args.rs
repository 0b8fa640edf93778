//! The shell's command-line arguments.

use crate::format::OutputFormat;
use clap::Args;
use quorate_access::{AccessArgs, HostArgs};
use quorate_client::ConsistencyLevel;
use std::path::PathBuf;
use std::time::Duration;

/// The arguments of `quorate shell`.
#[derive(Debug, Clone, Args)]
pub struct ShellArgs {
    /// A node to contact; the same as --host
    #[arg(value_name = "HOST")]
    pub(crate) positional_host: Option<String>,

    /// The node's gRPC port [default: 9160]
    #[arg(value_name = "PORT")]
    pub(crate) positional_port: Option<u16>,

    #[command(flatten)]
    nodes: HostArgs,

    /// Authentication and TLS options
    #[command(flatten)]
    pub(crate) access: AccessArgs,

    /// Execute these statements and exit
    #[arg(short, long, value_name = "STATEMENTS", conflicts_with = "file")]
    pub(crate) execute: Option<String>,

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

impl ShellArgs {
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

fn consistency_level(name: &str) -> Result<ConsistencyLevel, String> {
    name.parse::<ConsistencyLevel>()
        .map_err(|error| error.to_string())
}

fn seconds(text: &str) -> Result<Duration, String> {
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
