//! Clients that execute numbered statements in the background, without retries, and keep every outcome.

use super::{Outcome, TIMEOUT, run};
use anyhow::Context;
use quorate_tests::{Cluster, Direct, until_count};
use quorate_types::sync::lock;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::task::JoinSet;

/// The pause after an error, which keeps the clients of a stopped node from spinning.
const ERROR_PAUSE: Duration = Duration::from_millis(100);

/// The outcome of each statement, by its number.
pub(super) type Outcomes = BTreeMap<i64, Outcome>;

struct Progress {
    started: AtomicI64,
    is_stopped: AtomicBool,
    outcomes: Mutex<Outcomes>,
}

pub(super) struct Load {
    progress: Arc<Progress>,
    clients: JoinSet<()>,
}

impl Load {
    /// Starts one client for each entry of `coordinators`. `statement` returns the text for a number.
    pub(super) fn start(
        cluster: &Cluster,
        coordinators: &[u8],
        statement: fn(i64) -> String,
    ) -> anyhow::Result<Self> {
        Self::resume(cluster, coordinators, statement, Outcomes::new())
    }

    /// Like [`Self::start`], but continues after the statements of a load that was stopped.
    pub(super) fn resume(
        cluster: &Cluster,
        coordinators: &[u8],
        statement: fn(i64) -> String,
        outcomes: Outcomes,
    ) -> anyhow::Result<Self> {
        let progress = Arc::new(Progress {
            started: AtomicI64::new(outcomes.len() as i64),
            is_stopped: AtomicBool::new(false),
            outcomes: Mutex::new(outcomes),
        });
        let mut clients = JoinSet::new();
        for &number in coordinators {
            let node = cluster.direct(number)?;
            clients.spawn(run_client(node, statement, Arc::clone(&progress)));
        }
        Ok(Self { progress, clients })
    }

    /// Returns the number of the next statement. No statement from that number on has been sent.
    pub(super) fn next_number(&self) -> i64 {
        self.progress.started.load(Ordering::SeqCst)
    }

    /// Returns the outcomes of the statements that have ended.
    pub(super) fn outcomes(&self) -> Outcomes {
        lock(&self.progress.outcomes).clone()
    }

    /// Waits until `count` statements that begin after this call have succeeded.
    pub(super) async fn wait_for_answers(&self, count: usize) -> anyhow::Result<()> {
        self.wait_for(count, |outcome| matches!(outcome, Outcome::Answered(_)))
            .await
    }

    /// Waits until `count` statements that begin after this call have the expected outcome.
    pub(super) async fn wait_for(
        &self,
        count: usize,
        is_expected: impl Fn(&Outcome) -> bool,
    ) -> anyhow::Result<()> {
        let first = self.next_number();
        let found = async || {
            let outcomes = lock(&self.progress.outcomes);
            let recent = outcomes.range(first..).map(|(_, outcome)| outcome);
            Ok(recent.filter(|outcome| is_expected(outcome)).count())
        };
        until_count("statements end as expected", TIMEOUT, count, found)
            .await
            .with_context(|| format!("the last was {:?}", self.outcomes().last_key_value()))
    }

    /// Lets the clients finish their current statements, and returns all outcomes.
    pub(super) async fn stop(self) -> Outcomes {
        self.progress.is_stopped.store(true, Ordering::SeqCst);
        self.clients.join_all().await;
        std::mem::take(&mut *lock(&self.progress.outcomes))
    }
}

async fn run_client(node: Direct, statement: fn(i64) -> String, progress: Arc<Progress>) {
    while !progress.is_stopped.load(Ordering::SeqCst) {
        let number = progress.started.fetch_add(1, Ordering::SeqCst);
        let result = run(&node, &statement(number)).await;
        let has_failed = result.is_err();
        lock(&progress.outcomes).insert(number, result.into());
        if has_failed {
            tokio::time::sleep(ERROR_PAUSE).await;
        }
    }
}
