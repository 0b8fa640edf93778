//! The `snapshot`, `undrop`, `backup`, `restore` and `job` commands.
//!
//! `args.rs` and `values.rs` parse a command, `requests.rs` sends it, and `follow.rs` waits for its job.
//! `json.rs` and `text.rs` format the result, which `outcome.rs` defines.

mod args;
mod follow;
mod json;
mod outcome;
mod requests;
mod restore;
mod text;
mod values;

#[cfg(test)]
mod tests;

pub use args::BackupVerb;
pub(crate) use values::parse_seconds;

use crate::channel::Channel;
use crate::text::now_millis;
use crate::{Output, REFUSED, connection, rpc};
use anyhow::Context;
use outcome::Outcome;
use quorate_cli::terminal;
use quorate_client::Access;
use quorate_client::proto::backup_admin_client::BackupAdminClient;
use std::process::ExitCode;
use tonic::Code;
use tonic::service::interceptor::InterceptedService;

/// The exit code after Ctrl-C: 128 plus the number of SIGINT, as in a shell.
const INTERRUPTED: u8 = 130;

/// The gRPC client for one node, which sends credentials with each call.
type Service = BackupAdminClient<InterceptedService<Channel, Access>>;

/// Runs a command, follows its job and prints the result.
pub(crate) async fn run(
    verb: BackupVerb,
    host: &str,
    access: &Access,
    output: Output,
) -> anyhow::Result<ExitCode> {
    let channel = connection::open_channel(host, access)
        .await
        .with_context(|| format!("cannot reach {host}"))?;
    let mut service = BackupAdminClient::with_interceptor(channel, access.clone())
        .max_decoding_message_size(connection::RESPONSE_BYTES_MAX);
    let mut outcome = match requests::send(&mut service, verb).await {
        Ok(outcome) => outcome,
        Err(status) if status.code() == Code::Unimplemented => {
            terminal::note("this node runs a release without snapshots and backups; upgrade it");
            return Ok(ExitCode::from(REFUSED));
        }
        Err(status) => return rpc::report_failure(&status, host, access),
    };
    let mut code = 0;
    if let Outcome::Job {
        job,
        details,
        follows: true,
    } = &mut outcome
    {
        let heading = text::job_heading(job.id, details);
        match follow::follow(&mut service, job, &heading).await {
            Ok(follow::Ending::Finished) if job.state == "succeeded" => {}
            Ok(follow::Ending::Finished) => {
                terminal::note(&text::job_summary(job));
                code = REFUSED;
            }
            Ok(follow::Ending::Interrupted) => code = INTERRUPTED,
            Err(status) => return rpc::report_failure(&status, host, access),
        }
    }
    match output {
        Output::Json => terminal::print(&json::of(&outcome))?,
        Output::Text if code == 0 => terminal::print(&text::of(&outcome, now_millis()))?,
        Output::Text => {}
    }
    if let Some(warning) = text::warning(&outcome) {
        terminal::note(warning);
    }
    Ok(ExitCode::from(code))
}
