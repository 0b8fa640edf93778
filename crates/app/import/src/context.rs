//! The state that all steps of an import share.

use crate::args::CassandraArgs;
use crate::progress::Progress;
use crate::rejects::Rejects;
use crate::retry::{Backoff, Retryable};
use crate::throttle::Throttle;
use crate::windows::Windows;
use anyhow::Context as _;
use quorate_cassandra::Session;
use quorate_import_rules::Rules;
use quorate_import_rules::schema::ImportPlan;
use quorate_types::ConsistencyLevel;
use std::rc::Rc;
use std::time::Duration;

/// The source, the settings and the outputs of one run.
pub(crate) struct Context {
    pub(crate) source: Session,
    pub(crate) schema: ImportPlan,
    pub(crate) progress: Rc<Progress>,
    pub(crate) rejects: Rejects,
    pub(crate) throttle: Throttle,
    pub(crate) windows: Windows,
    pub(crate) concurrency: usize,
    pub(crate) page_size: u32,
    pub(crate) row_markers: bool,
    /// The consistency level in the target.
    pub(crate) consistency: ConsistencyLevel,
    retry_for: Duration,
}

impl Context {
    pub(crate) fn new(args: &CassandraArgs, source: Session, schema: ImportPlan) -> Self {
        let (copy, progress) = (&args.copy, Rc::new(Progress::default()));
        Self {
            source,
            schema,
            rejects: Rejects::new(&copy.checkpoint, copy.max_rejected, progress.clone()),
            progress,
            throttle: Throttle::new(copy.rate),
            windows: Windows::new(copy.concurrency, copy.retry_for()),
            concurrency: copy.concurrency.into(),
            page_size: copy.page_size,
            row_markers: !copy.no_row_markers,
            consistency: args.target.consistency,
            retry_for: copy.retry_for(),
        }
    }

    /// Returns the rules under which the source's data takes precedence.
    pub(crate) const fn rules(&self, boundary: i64) -> Rules {
        Rules {
            boundary,
            row_markers: self.row_markers,
            prefers_target: false,
        }
    }

    /// Returns the retry state for a new request.
    pub(crate) fn backoff(&self) -> Backoff<'_> {
        Backoff::new(self.retry_for, &self.progress)
    }

    /// Repeats an idempotent request after transient errors. `action` describes it in messages, as in "reading ks.t".
    pub(crate) async fn retry<T, E: Retryable, F: Future<Output = Result<T, E>>>(
        &self,
        action: &str,
        mut attempt: impl FnMut() -> F,
    ) -> anyhow::Result<T> {
        let mut backoff = self.backoff();
        loop {
            match Box::pin(attempt()).await {
                Ok(value) => return Ok(value),
                Err(error) => backoff.wait(action, error).await?,
            }
        }
    }

    /// Returns the current time in microseconds since 1970, by the local clock or the source's, whichever is behind. Cells
    /// with a timestamp in the future would hide later writes.
    pub(crate) async fn now(&self) -> anyhow::Result<i64> {
        let page = self
            .source
            .query("SELECT toUnixTimestamp(now()) AS millis FROM system.local")
            .await
            .context("cannot read the source's clock")?;
        let millis = page
            .named_rows()
            .find_map(|row| row.bigint("millis"))
            .context("the source did not return its time")?;
        Ok(millis.saturating_mul(1_000).min(now_micros()))
    }
}

/// Returns the local time in microseconds since 1970.
pub(crate) fn now_micros() -> i64 {
    jiff::Timestamp::now().as_microsecond()
}
