//! The interface of a condition: a plan for the cluster and its clients, and hooks that disturb the cluster.

use crate::marks::LITERAL;
use crate::operation::{Step, ready};
use crate::shape::Shape;
use crate::site::Site;
use crate::trial::Trial;
use quorate_tests::{ReplyGate, Setup};
use quorate_types::Permission;
use std::time::Duration;

/// The number of nodes with which most clusters start.
pub(crate) const NODES: u8 = 3;

pub(crate) type Hook = for<'a> fn(&'a Site) -> Step<'a>;

#[derive(Clone, Copy)]
pub(crate) struct Condition {
    pub(crate) name: &'static str,
    /// The number of nodes with which the cluster starts. Each is a replica of all rows.
    pub(crate) nodes: u8,
    /// Changes the plan before the cluster starts.
    pub(crate) plan: fn(&mut Plan),
    /// Runs after the set-up of all cells.
    pub(crate) begin: Hook,
    /// Runs after the first attempts, and before any retries.
    pub(crate) after_attempts: Hook,
    /// Runs before [`Site::heal`], for changes that the site does not undo itself.
    pub(crate) end: Hook,
    /// Whether the condition can be combined with those of other groups.
    pub(crate) is_pairable: bool,
    /// Whether the fast tier can choose the condition. It cannot if the load would disturb other tests.
    pub(crate) is_sampled: bool,
}

impl Condition {
    pub(crate) const HEALTHY: Self = Self {
        name: "healthy",
        nodes: NODES,
        plan: |_| {},
        begin: |_| ready(()),
        after_attempts: |_| ready(()),
        end: |_| ready(()),
        is_pairable: true,
        is_sampled: true,
    };
}

/// The cluster, the clients and the stored data of one run.
#[expect(
    clippy::struct_excessive_bools,
    reason = "independent choices of conditions"
)]
pub(crate) struct Plan {
    /// The names of the conditions that made the plan.
    pub(crate) conditions: Vec<&'static str>,
    pub(crate) trial: Trial,
    pub(crate) setup: Setup,
    /// The datacenter of each of the first nodes.
    pub(crate) datacenters: &'static [&'static str],
    /// A gate that a condition can pass to [`Setup::with_gate`].
    pub(crate) gate: ReplyGate,
    /// The node that receives the first attempts.
    pub(crate) coordinator: u8,
    pub(crate) retry: Option<Retry>,
    /// Converts the time in microseconds to the timestamp that the clients send.
    pub(crate) client_clock: fn(i64) -> i64,
    /// The time from the start of the set-up after which the condition may have ended by itself.
    pub(crate) lifetime: Duration,
    /// Whether the nodes' clocks jump so far at the end that the feeds lose their changes.
    pub(crate) expires_feeds: bool,
    /// The coordinator's datacenter, if it must publish the feeds of procedures without the others.
    pub(crate) feed_datacenter: Option<&'static str>,
    /// Whether a paused range movement keeps others from starting.
    pub(crate) holds_movements: bool,
    /// Whether the role, the data or the timestamps can make a request invalid.
    pub(crate) may_invalidate: bool,
    /// The role that performs the actions, if not the superuser. Its password is its name.
    pub(crate) role: Option<&'static str>,
    /// The permissions of that role or of the superuser, if rule 4 is checked.
    pub(crate) grants: Option<Grants>,
    pub(crate) data: Data,
    /// The number of actions that start at once.
    pub(crate) concurrency: usize,
    pub(crate) scope: Scope,
    /// Whether each operation runs through both protocols at each level, and each schema change also twice.
    /// Otherwise the protocols alternate.
    pub(crate) has_all_variants: bool,
    /// The size of a sample that replaces all cells, if the set-up of each costs too much.
    pub(crate) cells_max: usize,
}

/// The operations that a condition can affect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    Everything,
    /// The concurrent operations that have a consistency level.
    Rows,
    /// The same operations, at `QUORUM` only.
    RowsAtQuorum,
    /// The operations that run alone, because they may start a range movement.
    Movements,
    /// The operations that the extreme shape can affect, at `QUORUM` only.
    Shape,
}

/// The permissions of a role on the keyspace.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Grants {
    pub(crate) granted: &'static [Permission],
    /// Those of them that the role loses between the first attempt and the second.
    pub(crate) revoked: &'static [Permission],
}

impl Grants {
    /// Returns whether the role has a permission during an attempt. They are counted from 0.
    pub(crate) fn has(self, permission: Permission, attempt: usize) -> bool {
        self.granted.contains(&permission) && (attempt == 0 || !self.revoked.contains(&permission))
    }
}

/// A second attempt, by a client that has lost the reply to the first.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Retry {
    pub(crate) coordinator: u8,
    pub(crate) has_key: bool,
    /// Whether the first attempt has its mark and the second the retry flag, as with the Rust driver.
    pub(crate) is_marked: bool,
    /// Whether another client undoes the effect between the attempts.
    pub(crate) follows_overwrite: bool,
}

/// The shape of the rows that the operations store.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Data {
    pub(crate) extra_columns: usize,
    /// The size to which partition keys are padded.
    pub(crate) key_bytes: usize,
    /// Whether the key is masked, and so are the columns that hold [`SECRET`](crate::marks::SECRET).
    pub(crate) has_masked_key: bool,
    /// Whether partition keys contain [`LITERAL`].
    pub(crate) has_marked_key: bool,
    /// Returns further writes to a partition, given its table and key. They may use the set `s` and the text `b` of
    /// row 0, and delete rows from 10.
    pub(crate) ballast: Option<fn(&str, &str) -> Vec<String>>,
    /// The extreme shape under which rule 3 is checked.
    pub(crate) shape: Option<Shape>,
}

impl Data {
    /// Returns a partition key that begins with `name`.
    pub(crate) fn key(&self, name: &str) -> String {
        let padding = "_".repeat(self.key_bytes.saturating_sub(name.len()));
        let mark = if self.has_marked_key { LITERAL } else { "" };
        format!("{name}{mark}{padding}")
    }

    /// Returns whether a row of the shape costs so much that cells share one.
    pub(crate) fn is_costly(&self) -> bool {
        self.shape.is_some_and(Shape::is_costly)
    }
}

impl Plan {
    pub(crate) fn new(conditions: &[Condition]) -> Self {
        let nodes = conditions.last().map_or(NODES, |last| last.nodes);
        let mut plan = Self {
            trial: Trial::First,
            conditions: conditions.iter().map(|condition| condition.name).collect(),
            // A node that is merely slow must not be marked down, or the load would change the condition.
            // Few tokens make movements cheap, and short timeouts save the CPU time of idle nodes.
            setup: Setup::nodes(nodes)
                .with_roles()
                .without_silence_detection()
                .set("num_tokens=2")
                .set("user_functions=true")
                .set("gossip_interval_ms=250")
                .set("write_timeout_ms=4000")
                .set("truncate_timeout_ms=4000"),
            datacenters: ["dc1"; NODES as usize]
                .get(..nodes.into())
                .unwrap_or_default(),
            gate: ReplyGate::default(),
            coordinator: 1,
            retry: None,
            client_clock: |micros| micros,
            lifetime: Duration::MAX,
            expires_feeds: false,
            feed_datacenter: None,
            holds_movements: false,
            may_invalidate: false,
            role: None,
            grants: None,
            data: Data::default(),
            concurrency: 16,
            scope: Scope::Everything,
            has_all_variants: is_healthy(conditions),
            cells_max: usize::MAX,
        };
        for condition in conditions {
            (condition.plan)(&mut plan);
        }
        plan.setup = plan.setup.in_datacenters(plan.datacenters);
        plan
    }

    /// Returns the plan for a trial of the conditions.
    pub(crate) fn of_trial(conditions: &[Condition], trial: Trial) -> Self {
        let mut plan = Self::new(conditions);
        plan.trial = trial;
        if trial != Trial::First {
            plan.concurrency = 1;
        }
        plan
    }

    pub(crate) fn configure(&mut self, change: impl FnOnce(Setup) -> Setup) {
        self.setup = change(self.setup.clone());
    }

    /// Returns the node that receives the last attempts.
    pub(crate) fn last_coordinator(&self) -> u8 {
        self.retry
            .map_or(self.coordinator, |retry| retry.coordinator)
    }

    pub(crate) fn has_two_datacenters(&self) -> bool {
        self.datacenters.first() != self.datacenters.last()
    }

    /// Returns the replication map that makes each of the first nodes a replica.
    pub(crate) fn replication(&self) -> String {
        let factors: Vec<String> = self
            .datacenters
            .chunk_by(|a, b| a == b)
            .filter_map(|nodes| Some(format!("'{}': {}", nodes.first()?, nodes.len())))
            .collect();
        format!(
            "{{'class': 'NetworkTopologyStrategy', {}}}",
            factors.join(", ")
        )
    }
}

pub(crate) fn is_healthy(conditions: &[Condition]) -> bool {
    conditions
        .iter()
        .all(|condition| condition.name == Condition::HEALTHY.name)
}

/// Returns the name of a condition or a pair, such as `one_down+longest_key`.
pub(crate) fn name_of(conditions: &[Condition]) -> String {
    let names: Vec<&str> = conditions.iter().map(|condition| condition.name).collect();
    names.join("+")
}
