//! The requests under a steady fault. Each sets `n` to 1 in partitions of its own, and then reads them.

use super::fault::SteadyFault;
use super::{Coordinator, KEYSPACE};
use crate::checkers::Violation;
use crate::checkers::availability::Attempt;
use crate::cluster::{Cluster, index_of};
use crate::history::WriteOutcome;
use crate::plan::NodeIndex;
use crate::workload::{outcome_of, summary};
use futures_util::future::join_all;
use quorate_cluster::Metadata;
use quorate_types::ConsistencyLevel::{self, Quorum, Serial};
use quorate_types::Token;
use std::time::Duration;

const TABLES: [&str; 3] = [
    "CREATE TABLE steady.plain (k int PRIMARY KEY, n int)",
    "CREATE TABLE steady.counts (k int PRIMARY KEY, n counter)",
    "CREATE TABLE steady.locked (k int PRIMARY KEY, n int) WITH transactional_mode = 'full'",
];
const VIEW: [&str; 2] = [
    "CREATE TABLE steady.base (k int PRIMARY KEY, v int, n int)",
    "CREATE MATERIALIZED VIEW steady.by_v AS SELECT * FROM steady.base \
     WHERE v IS NOT NULL AND k IS NOT NULL PRIMARY KEY (v, k)",
];
/// The number of keys that are searched for one whose usual leader is affected by the fault.
const KEYS_SEARCHED: i32 = 8;

/// A kind of request. `$1` and `$2` stand for its keys.
struct Kind {
    write: &'static str,
    read: &'static str,
    read_level: ConsistencyLevel,
    keys: usize,
    /// Whether the write goes through a replica, which must reach a majority too.
    has_leader: bool,
}

const PLAIN: Kind = Kind {
    write: "INSERT INTO steady.plain (k, n) VALUES ($1, 1)",
    read: "SELECT n FROM steady.plain WHERE k = $1",
    read_level: Quorum,
    keys: 1,
    has_leader: false,
};
static KINDS: [Kind; 5] = [
    PLAIN,
    Kind {
        write: "BEGIN BATCH INSERT INTO steady.plain (k, n) VALUES ($1, 1); \
                INSERT INTO steady.plain (k, n) VALUES ($2, 1); APPLY BATCH",
        read: "SELECT n FROM steady.plain WHERE k IN ($1, $2)",
        keys: 2,
        ..PLAIN
    },
    Kind {
        write: "UPDATE steady.counts SET n = n + 1 WHERE k = $1",
        read: "SELECT n FROM steady.counts WHERE k = $1",
        has_leader: true,
        ..PLAIN
    },
    Kind {
        write: "INSERT INTO steady.plain (k, n) VALUES ($1, 1) IF NOT EXISTS",
        read_level: Serial,
        has_leader: true,
        ..PLAIN
    },
    Kind {
        write: "BEGIN TRANSACTION INSERT INTO steady.locked (k, n) VALUES ($1, 1); \
                INSERT INTO steady.locked (k, n) VALUES ($2, 1); COMMIT TRANSACTION",
        read: "SELECT n FROM steady.locked WHERE k IN ($1, $2)",
        read_level: Serial,
        keys: 2,
        has_leader: true,
    },
];
/// The view's partition has the same token, and so the same replicas, as that of the base table.
static VIEW_WRITE: Kind = Kind {
    write: "INSERT INTO steady.base (k, v, n) VALUES ($1, $1, 1)",
    read: "SELECT n FROM steady.by_v WHERE v = $1",
    ..PLAIN
};

/// A request that has been sent.
struct Sent {
    kind: &'static Kind,
    write: String,
    read: String,
    outcome: WriteOutcome,
}

impl Sent {
    /// Checks the values that a later read has returned.
    fn check(&self, values: &[i64]) -> Result<(), String> {
        let is_whole = values.len() == self.kind.keys;
        let is_allowed = match self.outcome {
            WriteOutcome::Acknowledged(_) => is_whole,
            WriteOutcome::Refused => values.is_empty(),
            WriteOutcome::Unknown => {
                is_whole || values.is_empty() || self.kind.read_level != Serial
            }
        };
        if is_allowed && values.iter().all(|value| *value == 1) {
            return Ok(());
        }
        Err(format!(
            "'{}' was {:?}, but '{}' returned {values:?}",
            self.write, self.outcome, self.read
        ))
    }

    async fn run(&mut self, coordinator: Coordinator<'_>) -> Result<(), String> {
        let answer = coordinator.send(&self.write, Quorum).await;
        self.outcome = outcome_of(&answer, coordinator.0.executor().now_micros());
        if !matches!(answer, Ok(Ok(_))) {
            return Err(summary(&answer));
        }
        let values = coordinator.select(&self.read, self.kind.read_level).await?;
        self.check(&values)
    }
}

/// Sends requests, and keeps their outcomes.
pub(super) struct Requests<'a> {
    cluster: &'a Cluster,
    fault: &'a SteadyFault,
    has_view: bool,
    next_key: i32,
    sent: Vec<Sent>,
}

impl<'a> Requests<'a> {
    pub(super) const fn new(cluster: &'a Cluster, fault: &'a SteadyFault, has_view: bool) -> Self {
        Self {
            cluster,
            fault,
            has_view,
            next_key: 0,
            sent: Vec::new(),
        }
    }

    pub(super) async fn create_tables(&self, coordinator: Coordinator<'_>) -> Result<(), String> {
        for text in TABLES {
            coordinator.run(text, Quorum).await?;
        }
        if self.has_view {
            for text in VIEW {
                coordinator.run(text, Quorum).await?;
            }
            let read = "SELECT n FROM steady.by_v WHERE v = 0";
            coordinator.select_eventually(read, Quorum).await?;
        }
        Ok(())
    }

    /// Sends every kind of request through every running node. Those that cannot succeed must fail within `limit`.
    pub(super) async fn send(&mut self, metadata: &Metadata, limit: Duration) -> Vec<Attempt> {
        let mut planned = self.plan(metadata);
        let mut attempts = Vec::new();
        for (node, is_possible, sent) in &mut planned {
            let (coordinator, text) = (Coordinator(self.cluster, *node), sent.write.clone());
            let may_fail_within = (!*is_possible).then_some(limit);
            attempts.push(coordinator.attempt(text, may_fail_within, sent.run(coordinator)));
        }
        let attempts = join_all(attempts).await;
        self.sent.extend(planned.into_iter().map(|(.., sent)| sent));
        attempts
    }

    /// Returns each request with its coordinator, and with whether it must succeed.
    fn plan(&mut self, metadata: &Metadata) -> Vec<(NodeIndex, bool, Sent)> {
        let mut planned = Vec::new();
        let view_write = self.has_view.then_some(&VIEW_WRITE);
        for node in self.fault.running() {
            for kind in KINDS.iter().chain(view_write) {
                let mut is_possible = true;
                let mut sent = Sent {
                    kind,
                    write: kind.write.to_owned(),
                    read: kind.read.to_owned(),
                    outcome: WriteOutcome::Unknown,
                };
                for number in 1..=kind.keys {
                    let key = self.choose_key(metadata, node);
                    is_possible &=
                        self.is_possible(node, &replicas_of(metadata, key), kind.has_leader);
                    let (marker, key) = (format!("${number}"), key.to_string());
                    sent.write = sent.write.replace(&marker, &key);
                    sent.read = sent.read.replace(&marker, &key);
                }
                planned.push((node, is_possible, sent));
            }
        }
        planned
    }

    fn is_possible(&self, node: NodeIndex, replicas: &[NodeIndex], has_leader: bool) -> bool {
        let fault = self.fault;
        let can_lead = |leader: &NodeIndex| {
            fault.can_talk(node, *leader) && fault.reaches_majority(*leader, replicas)
        };
        fault.reaches_majority(node, replicas) && (!has_leader || replicas.iter().any(can_lead))
    }

    /// Returns a new key. It prefers one that the node can use, but not through the first replica.
    fn choose_key(&mut self, metadata: &Metadata, node: NodeIndex) -> i32 {
        let first = self.next_key;
        self.next_key += KEYS_SEARCHED;
        let needs_other_leader = |key: &i32| {
            let replicas = replicas_of(metadata, *key);
            let lacks_majority =
                |usual: &NodeIndex| !self.fault.reaches_majority(*usual, &replicas);
            self.is_possible(node, &replicas, true) && replicas.first().is_some_and(lacks_majority)
        };
        (first..self.next_key)
            .find(needs_other_leader)
            .unwrap_or(first)
    }

    /// Checks, after the fault, that the partitions agree with the outcomes of their writes.
    pub(super) async fn check_effects(
        &self,
        coordinator: Coordinator<'_>,
    ) -> Result<Vec<Violation>, String> {
        let mut violations = Vec::new();
        for sent in &self.sent {
            let values = coordinator
                .select_eventually(&sent.read, sent.kind.read_level)
                .await
                .map_err(|why| format!("after a steady fault, {why}"))?;
            if let Err(why) = sent.check(&values) {
                violations.push(Violation {
                    guarantee: "outcomes are true",
                    what: format!("while {}, {why}", self.fault),
                });
            }
        }
        Ok(violations)
    }
}

fn replicas_of(metadata: &Metadata, key: i32) -> Vec<NodeIndex> {
    let Ok(keyspace) = metadata.keyspace(KEYSPACE) else {
        return Vec::new();
    };
    let set = metadata.replicas(keyspace, Token::of_key(&key.to_be_bytes()));
    set.natural
        .iter()
        .map(|one| index_of(one.host_id))
        .collect()
}
