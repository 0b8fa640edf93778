//! The sequence of steps in each mode of `quorate import cassandra`.

use crate::args::CassandraArgs;
use crate::checkpoint::{Checkpoint, Clusters};
use crate::context::Context;
use crate::copy::{self, TableReport};
use crate::cut_over::{Action, Guard};
use crate::output::{Output, Status};
use crate::to_cluster::TableLoader;
use crate::verify::Fix;
use crate::{check, schema, to_backup, verify};
use anyhow::ensure;
use quorate_cassandra::Session;
use quorate_client::{Access, Client, HostId};
use std::path::Path;
use tokio::signal::unix::{SignalKind, signal};

enum Destination<'a> {
    Cluster(Client, Box<Access>),
    Backup(&'a Path),
}

/// Connects, and runs the selected mode until it ends or a signal arrives.
pub(crate) async fn run(args: &CassandraArgs, output: &mut Output) -> anyhow::Result<Status> {
    let source = args.source.connect(args.copy.retry_for()).await?;
    let destination = if let Some(directory) = &args.mode.to_backup {
        Destination::Backup(directory)
    } else {
        let access = args.target.access.access()?;
        let client = args.target.connect(access.clone()).await?;
        ensure_distinct(&source, &client)?;
        Destination::Cluster(client, Box::new(access))
    };
    // Signals keep their default action until the password prompts are over.
    let (mut interrupt, mut terminate) = (
        signal(SignalKind::interrupt())?,
        signal(SignalKind::terminate())?,
    );
    tokio::select! {
        status = Box::pin(run_mode(args, source, &destination, output)) => status,
        _ = interrupt.recv() => Ok(Status::Interrupted),
        _ = terminate.recv() => Ok(Status::Interrupted),
    }
}

/// Fails if the source is the target. Loading a table into itself would duplicate the elements of its lists.
fn ensure_distinct(source: &Session, target: &Client) -> anyhow::Result<()> {
    let mut ids = source
        .cluster()
        .nodes
        .iter()
        .filter_map(|node| node.host_id);
    ensure!(
        ids.all(|id| target.cluster().node(HostId(id)).is_none()),
        "--from and --host lead to the same cluster"
    );
    Ok(())
}

async fn run_mode(
    args: &CassandraArgs,
    source: Session,
    destination: &Destination<'_>,
    output: &mut Output,
) -> anyhow::Result<Status> {
    let target = match destination {
        Destination::Cluster(client, access) => Some((client, &**access)),
        Destination::Backup(_) => None,
    };
    let mut schema = schema::read(&source, target, &args.schema).await?;
    let loads_rows = !args.mode.verify || args.mode.fix;
    if loads_rows && let Some((client, _)) = target {
        schema::block_transactional_tables(&mut schema, client);
    }
    // The check uses the target only for its disk space, which must not prevent a verification.
    let report = check::run(
        &source,
        target.filter(|_| !args.mode.verify),
        &schema,
        &args.schema,
    )
    .await?;
    if report.has_blockers() || !args.mode.verify {
        output.add("check", &report)?;
    }
    if report.has_blockers() {
        return Ok(Status::Blocked);
    }
    if args.mode.check {
        return Ok(Status::Ok);
    }
    let cx = &Context::new(args, source, schema);
    for table in &cx.schema.tables {
        let estimate = check::estimate(&cx.source, table).await;
        cx.progress.plan(
            table.schema.full_name(),
            estimate.map_or(0, |size| size.bytes),
        );
    }
    let mut steps = Steps { cx, args, output };
    let status = match destination {
        Destination::Backup(directory) => {
            let tables = Box::pin(to_backup::run(
                cx,
                directory,
                &args.backup,
                args.copy.restart,
            ))
            .await?;
            steps.report_copy(tables)?
        }
        Destination::Cluster(client, _) if args.mode.verify => {
            schema::require_in_target(&cx.schema)?;
            let boundary =
                Checkpoint::read_boundary(&args.copy.checkpoint, &steps.clusters(client))?;
            let fix = if args.mode.fix {
                let source_last = steps.guard(client, boundary, Action::Fix).await?;
                source_last.map_or(Fix::Everything, Fix::UpTo)
            } else {
                Fix::Nothing
            };
            steps.verify(client, boundary, fix).await?
        }
        Destination::Cluster(client, _) => Box::pin(steps.import(client)).await?,
    };
    schema::ensure_no_new_tables(cx, &cx.schema, &args.schema).await?;
    Ok(status)
}

/// The steps that follow a successful check.
struct Steps<'a> {
    cx: &'a Context,
    args: &'a CassandraArgs,
    output: &'a mut Output,
}

impl Steps<'_> {
    async fn import(&mut self, client: &Client) -> anyhow::Result<Status> {
        let (cx, args) = (self.cx, self.args);
        // The boundary is saved before the tables exist, and thus before any dual write.
        let checkpoint = Checkpoint::open(
            &args.copy.checkpoint,
            self.clusters(client),
            cx.now().await?,
        )?;
        let boundary = Some(checkpoint.boundary());
        if args.copy.restart {
            self.guard(client, boundary, Action::Restart).await?;
        } else if !args.mode.schema_only {
            self.guard(client, boundary, Action::Resume).await?;
        }
        let created = schema::create(cx, client, &cx.schema.schema_steps).await?;
        self.output
            .add_created("schema", "Schema objects", created)?;
        let loader = TableLoader {
            cx,
            args,
            client,
            checkpoint: &checkpoint,
        };
        loader.register_tables().await?;
        let copied = if args.mode.schema_only {
            Status::Ok
        } else {
            self.report_copy(Box::pin(loader.copy_tables()).await?)?
        };
        // Views would slow the copy down, and permissions can refer to views.
        let created = schema::create(cx, client, &cx.schema.view_steps).await?;
        self.output
            .add_created("views", "Materialized views", created)?;
        let created = schema::create(cx, client, &cx.schema.role_steps).await?;
        self.output
            .add_created("roles", "Roles and grants", created)?;
        if !args.mode.schema_only {
            let created = schema::create(cx, client, &cx.schema.feed_steps).await?;
            self.output.add_created("feeds", "Change feeds", created)?;
        }
        if args.mode.schema_only || args.mode.no_verify {
            return Ok(copied);
        }
        let verified = self.verify(client, boundary, Fix::Nothing).await?;
        Ok(if copied == Status::Rejected {
            copied
        } else {
            verified
        })
    }

    fn report_copy(&mut self, tables: Vec<TableReport>) -> anyhow::Result<Status> {
        let report = copy::Report::new(tables, &self.cx.rejects.path);
        self.output.add("copy", &report)?;
        Ok(report.status())
    }

    /// Runs [`Guard::check`].
    async fn guard(
        &self,
        client: &Client,
        boundary: Option<i64>,
        action: Action,
    ) -> anyhow::Result<Option<i64>> {
        let guard = Guard {
            cx: self.cx,
            args: self.args,
            client,
            boundary,
            states: Checkpoint::read_tables(&self.args.copy.checkpoint, &self.clusters(client))?,
        };
        Box::pin(guard.check(action)).await
    }

    async fn verify(
        &mut self,
        client: &Client,
        boundary: Option<i64>,
        fix: Fix,
    ) -> anyhow::Result<Status> {
        let (cx, args) = (self.cx, self.args);
        let report = Box::pin(verify::run(
            cx,
            client,
            &cx.schema.tables,
            boundary,
            fix,
            &args.verification,
        ))
        .await?;
        self.output.add("verify", &report)?;
        Ok(if report.is_clean() {
            Status::Ok
        } else {
            Status::Different
        })
    }

    fn clusters(&self, client: &Client) -> Clusters {
        Clusters {
            source: self.cx.source.cluster().name.clone(),
            target: client.cluster().cluster_name.clone(),
        }
    }
}
