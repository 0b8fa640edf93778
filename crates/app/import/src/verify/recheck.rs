//! Reads a row by key until it matches or its difference proves persistent, and fixes persistent differences.

use super::{Fix, OVERWRITE_ADVICE};
use crate::context::{Context, now_micros};
use crate::sink::ClusterSink;
use crate::source_rows::SourceRows;
use crate::target::TargetRows;
use anyhow::{Result, ensure};
use bytes::Bytes;
use quorate_client::Client;
use quorate_import_rules::schema::SourceTable;
use quorate_import_rules::{Difference, FixTimestamps, Layout, Rules, compare};
use std::time::Duration;
use tokio::sync::Semaphore;

/// The number of delays after which a row that keeps changing is reported.
const ROUNDS_MAX: usize = 5;
/// The number of rows that are read or fixed at once, for each unit of `--concurrency`.
const ROWS_PER_SCAN: usize = 8;

const CHANGING: &str = "the row keeps changing; verify again, or pause writes to it";
const OVERRIDDEN: &str =
    "the fix had no effect; the target may have a write or deletion with a timestamp in the future";

/// The result of rechecking a row.
pub(super) enum Outcome {
    /// The difference disappeared without a fix.
    Equal,
    /// The row matches after a fix.
    Fixed(Difference),
    /// The row differs. The text explains why that could not be confirmed or fixed.
    Different(Difference, Option<String>),
}

/// Rechecks the rows of one table.
pub(super) struct Rechecker<'a> {
    layout: Layout,
    rules: Rules,
    fix: Fix,
    delay: Duration,
    source: SourceRows<'a>,
    target: TargetRows<'a>,
    sink: ClusterSink<'a>,
    permits: Semaphore,
}

impl<'a> Rechecker<'a> {
    pub(super) async fn new(
        cx: &'a Context,
        client: &'a Client,
        table: &'a SourceTable,
        rules: Rules,
        fix: Fix,
        delay: Duration,
    ) -> Result<Self> {
        let layout = Layout::new(table);
        let source = SourceRows::prepare(cx, table, layout.clone()).await?;
        let target = TargetRows::prepare(cx, client, &layout).await?;
        let sink = ClusterSink::new(cx, client, table, layout.column_names());
        let permits = Semaphore::new(cx.concurrency * ROWS_PER_SCAN);
        Ok(Self {
            layout,
            rules,
            fix,
            delay,
            source,
            target,
            sink,
            permits,
        })
    }

    /// Decides whether the row with this key differs, and fixes it if that is enabled.
    pub(super) async fn resolve(&self, key: &[Bytes]) -> Result<Outcome> {
        let mut current = {
            let _permit = self.permits.acquire().await?;
            self.observe(key).await?
        };
        let highest = match self.fix {
            Fix::UpTo(source_last) => FixTimestamps::After(source_last),
            Fix::Nothing | Fix::WithoutDeleting | Fix::Everything => FixTimestamps::Observed,
        };
        let mut fixed = None;
        for _ in 0..ROUNDS_MAX {
            let Some(earlier) = current.take() else {
                break;
            };
            let observed_at = now_micros();
            tokio::time::sleep(self.delay).await;
            // One permit covers the reads and fixes, so that a fix does not wait in a queue while the row changes.
            let _permit = self.permits.acquire().await?;
            // If a tombstone hides one element of a list, the lowest timestamps change the list without fixing it.
            let first = if fixed.is_none() {
                FixTimestamps::Lowest
            } else {
                highest
            };
            let mut attempts = [first, highest].into_iter();
            let mut failure = OVERRIDDEN;
            loop {
                current = self.observe(key).await?;
                let Some(difference) = current
                    .as_ref()
                    .and_then(|it| it.persisting_since(&self.layout, &earlier))
                else {
                    break;
                };
                if self.fix == Fix::Nothing
                    || (self.fix == Fix::WithoutDeleting && difference.needs_deletion())
                {
                    return Ok(Outcome::Different(difference, None));
                }
                let Some(timestamps) = attempts.next() else {
                    ensure!(
                        highest == FixTimestamps::Observed || failure != OVERRIDDEN,
                        "the target has a deletion or insertion of this row that is newer than the source's last write, so --fix has stopped without undoing it. {OVERWRITE_ADVICE}"
                    );
                    return Ok(Outcome::Different(difference, Some(failure.to_owned())));
                };
                let write = [difference.fix(&self.layout, self.rules, observed_at, timestamps)];
                match Box::pin(self.sink.load(&write)).await?.pop() {
                    None => fixed = fixed.or(Some(difference)),
                    Some(rejected) if rejected.counter_changed => failure = CHANGING,
                    Some(rejected) => {
                        let reason = format!("the target rejected the fix: {}", rejected.reason);
                        return Ok(Outcome::Different(difference, Some(reason)));
                    }
                }
            }
        }
        Ok(match current {
            Some(difference) => Outcome::Different(difference, Some(CHANGING.to_owned())),
            None => fixed.map_or(Outcome::Equal, Outcome::Fixed),
        })
    }

    /// Reads a row from both clusters at once, and compares the two versions.
    async fn observe(&self, key: &[Bytes]) -> Result<Option<Difference>> {
        let source = self.source.get(key);
        let target = self.target.get(key);
        let (source, target) = tokio::try_join!(Box::pin(source), Box::pin(target))?;
        Ok(compare(
            &self.layout,
            self.rules,
            source.as_ref(),
            target.as_ref(),
        ))
    }
}
