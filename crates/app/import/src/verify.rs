//! Compares the source with the target, and optionally fixes the target.
//!
//! The scans of the two clusters are not simultaneous, so [`merge`] only finds candidates. [`recheck`] reads each
//! candidate again by key while the scan continues.

mod merge;
mod recheck;
mod report;

pub(crate) use merge::MergedScan;
pub(crate) use report::Report;

use crate::args::VerifyArgs;
use crate::context::{Context, now_micros};
use crate::scan::Scanner;
use crate::target::TargetQuery;
use anyhow::{Context as _, Result};
use futures_util::{TryStreamExt, stream};
use quorate_client::Client;
use quorate_import_rules::schema::SourceTable;
use quorate_import_rules::{Layout, compare};
use quorate_query::LoadRow;
use recheck::Rechecker;
use report::TableReport;
use std::cell::RefCell;
use tokio::sync::{Semaphore, mpsc};

/// The memory for rows that wait to be read again. The scan pauses when it is used up.
const PENDING_BYTES_MAX: usize = 64 << 20;
/// The memory that is charged for a waiting row's future and response buffers.
const PENDING_OVERHEAD_BYTES: usize = 16 << 10;

/// The end of each error about newer writes in the target.
pub(crate) const OVERWRITE_ADVICE: &str = "If applications have moved to Quorate, the source is out of date. If the source is right, add --overwrite-newer";

/// Selects the persistent differences that are fixed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fix {
    Nothing,
    WithoutDeleting,
    /// Fails instead of overriding a deletion or row marker that is newer than this time, the source's last write.
    UpTo(i64),
    Everything,
}

/// Verifies the tables. Write times from `boundary` on are not compared; it defaults to the current time.
pub(crate) async fn run(
    cx: &Context,
    client: &Client,
    tables: &[SourceTable],
    boundary: Option<i64>,
    fix: Fix,
    args: &VerifyArgs,
) -> Result<Report> {
    let boundary = match fix {
        // Data without a write time is fixed just before the boundary, which may have been set after the cut-over.
        Fix::UpTo(last) => Some(boundary.unwrap_or(i64::MAX).min(last.saturating_add(1))),
        Fix::Nothing | Fix::WithoutDeleting | Fix::Everything => boundary,
    };
    let mut report = Report::default();
    for table in tables {
        let result = verify_table(cx, client, table, boundary, fix, args).await;
        report.add(result.with_context(|| format!("cannot verify {}", table.schema.full_name()))?);
    }
    Ok(report)
}

/// Restores the dual-written increments that the copy of a counter table overwrote: those that arrived between reading
/// a page and loading it.
pub(crate) async fn correct_counters(
    cx: &Context,
    client: &Client,
    table: &SourceTable,
    args: &VerifyArgs,
) -> Result<()> {
    let name = table.schema.full_name();
    let result = verify_table(cx, client, table, None, Fix::WithoutDeleting, args).await;
    let left = result
        .with_context(|| format!("cannot correct the counters of {name}"))?
        .counts
        .differences;
    if left > 0 {
        cx.progress.note(&format!("{name}: counter rows that still differ: {left}; pause writes to the table and run --verify --fix"));
    }
    Ok(())
}

async fn verify_table(
    cx: &Context,
    client: &Client,
    table: &SourceTable,
    boundary: Option<i64>,
    fix: Fix,
    args: &VerifyArgs,
) -> Result<TableReport> {
    let rules = cx.rules(boundary.unwrap_or_else(now_micros));
    let layout = &Layout::new(table);
    let source = &Scanner::new(cx, table).await?;
    let target = &TargetQuery::prepare(cx, client, layout, Layout::range_query).await?;
    let rechecker = &Rechecker::new(cx, client, table, rules, fix, args.recheck_delay).await?;
    let report = &RefCell::new(TableReport::new(table.schema.full_name()));
    let memory = &Semaphore::new(PENDING_BYTES_MAX);
    let (sender, mut receiver) = mpsc::unbounded_channel();

    let scan = async move {
        let sender = &sender;
        let scan_range = |range| async move {
            let mut rows = MergedScan::new(layout, source, target, range);
            while !report.borrow().stopped {
                let (source, target) = rows.next().await?;
                let Some(row) = source.as_ref().or(target.as_ref()) else {
                    break;
                };
                // The source may have this row, so it is no difference, and `--fix` must not delete it.
                if source.is_none() && !rows.unreadable.is_empty() {
                    let token = layout.token_of_key(&row.key);
                    let mut partitions = rows.unreadable.iter();
                    if partitions.any(|partition| Some(partition.token) == token) {
                        continue;
                    }
                }
                report.borrow_mut().counts.rows += 1;
                if compare(layout, rules, source.as_ref(), target.as_ref()).is_some() {
                    // A slice of the page would keep the whole page in memory.
                    let key: Vec<bytes::Bytes> =
                        row.key.iter().map(|part| part.to_vec().into()).collect();
                    let bytes: usize = source.iter().chain(&target).map(LoadRow::bytes).sum();
                    let bytes = (3 * bytes + PENDING_OVERHEAD_BYTES).min(PENDING_BYTES_MAX);
                    let permit = memory.acquire_many(bytes as u32).await?;
                    sender
                        .send((key, permit))
                        .ok()
                        .context("the verification has stopped")?;
                }
            }
            let reasons = rows
                .unreadable
                .into_iter()
                .map(|partition| partition.reason);
            report.borrow_mut().unreadable.extend(reasons);
            anyhow::Ok(())
        };
        source.for_each_range("verifying", scan_range).await
    };
    let candidates =
        stream::poll_fn(|task| receiver.poll_recv(task).map(|next| next.map(anyhow::Ok)));
    let rechecks = candidates.try_for_each_concurrent(None, |(key, permit)| async move {
        let describe = || layout.describe_key(&key);
        let outcome = rechecker.resolve(&key).await.with_context(describe)?;
        let mut report = report.borrow_mut();
        report.record(layout, &key, outcome);
        report.stopped = report.counts.differences >= args.max_differences;
        drop(permit);
        Ok(())
    });
    tokio::try_join!(Box::pin(scan), rechecks)?;
    Ok(report.take())
}
