//! The interface of an operation: a set-up, an action, and ways to observe the effect.
//!
//! An operation reports what happened. It does not decide whether that is right, which the rules do.

use crate::cell::Cell;
use crate::condition::Data;
use crate::request::{Attempt, Reply};
use crate::site::Site;
use futures_util::future::LocalBoxFuture;
use quorate_tests::proto::Consistency;
use quorate_types::Permission;

/// The future of a step. An error means that the test could not do its work, and is not a verdict on the cell.
pub(crate) type Step<'a, T = ()> = LocalBoxFuture<'a, anyhow::Result<T>>;

/// Returns a step that has nothing to do.
pub(crate) fn ready<'a, T: 'a>(value: T) -> Step<'a, T> {
    Box::pin(std::future::ready(Ok(value)))
}

/// Something that a user can ask of a cluster. One value serves all its cells, so the names of the objects that it
/// creates must contain [`Cell::id`].
pub(crate) trait Operation {
    /// Returns a unique name of words and dots, such as `append.indexed`.
    fn name(&self) -> String;

    fn profile(&self) -> Profile;

    /// Returns whether the operation has cells under a condition. Omit only conditions that cannot affect it.
    fn runs_under(&self, _condition: &str) -> bool {
        true
    }

    /// Returns the CQL of the action, from which a test checks that no kind of statement is left out.
    fn statements(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns the access that the action needs. Without it, rule 4 only searches the replies and logs for the marks.
    fn demand(&self, _cell: &Cell) -> Option<Demand> {
        None
    }

    /// Returns the settings that the nodes need, for an operation that has its own cluster.
    fn settings(&self) -> &[&str] {
        &[]
    }

    /// Returns whether the nodes need a backup repository in the cell's directory, named [`Cell::object`].
    fn has_repository(&self) -> bool {
        false
    }

    /// Returns when the cell runs under an extreme shape.
    fn turn(&self, _data: &Data) -> Turn {
        Turn::Together
    }

    /// Returns whether the action is a write of so many bytes that a limit may refuse it.
    fn is_large_write(&self, _data: &Data) -> bool {
        false
    }

    /// Creates the tables and rows, before the condition begins.
    fn set_up<'a>(&'a self, site: &'a Site, cell: &'a Cell) -> Step<'a>;

    /// Continues the set-up after the cells that run concurrently have all done theirs. It runs for one cell at a time.
    fn finish_set_up<'a>(&'a self, _site: &'a Site, _cell: &'a Cell) -> Step<'a> {
        ready(())
    }

    /// Makes one attempt, without any retry.
    fn act<'a>(&'a self, site: &'a Site, cell: &'a Cell, attempt: &'a Attempt) -> Step<'a, Reply>;

    /// Undoes the effect with a later request, so that a second application becomes visible. Returns false if the
    /// operation cannot do that.
    fn overwrite<'a>(&'a self, _site: &'a Site, _cell: &'a Cell) -> Step<'a, bool> {
        ready(false)
    }

    /// Observes each part of the effect, such as each written partition, on one node while the condition holds. It
    /// must not spread the effect, as a read with repair would. A read has no parts.
    fn observe_replica<'a>(
        &'a self,
        site: &'a Site,
        cell: &'a Cell,
        node: u8,
    ) -> Step<'a, Vec<Seen>>;

    /// Observes the result of the work that a success has started, such as a view's build, as a client of `node` does.
    /// A read that fails is [`Seen::Hidden`].
    ///
    /// It is called at `QUORUM` while the condition lasts, until the work is complete. When a node returns, it is called
    /// at `ONE`, and then omits whatever may be stale at that level.
    fn observe_work<'a>(
        &'a self,
        _site: &'a Site,
        _cell: &'a Cell,
        _node: u8,
        _level: Consistency,
    ) -> Step<'a, Vec<Sighting>> {
        ready(Vec::new())
    }

    /// Makes the cluster whole again after the condition has ended, for example by stopping a node that has left.
    fn clean_up<'a>(&'a self, _site: &'a Site, _cell: &'a Cell) -> Step<'a> {
        ready(())
    }

    /// Observes the effect in the whole cluster after the condition has ended, including its copies in views and
    /// feeds. It is called again while a result is [`Seen::Pending`].
    fn observe_result<'a>(&'a self, site: &'a Site, cell: &'a Cell) -> Step<'a, Vec<Sighting>>;
}

/// The least access with which an action succeeds.
#[derive(Debug, Clone)]
pub(crate) struct Demand {
    /// The table, with its keyspace, or the category that the audit record must have. For a view, it is the base table.
    /// Without a subject, any record will do.
    pub(crate) subject: Option<String>,
    /// `SELECT_MASKED` is not listed, because each role that meets masks has it.
    pub(crate) permissions: &'static [Permission],
}

impl Demand {
    /// Stands for any access beyond reading and writing rows, which only the superuser has in the matrix.
    pub(crate) const PRIVILEGED: &'static [Permission] = &Permission::ALL;
}

/// The properties of an operation that determine its cells and how they run.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Profile {
    pub(crate) levels: Levels,
    pub(crate) needs: Needs,
    pub(crate) interface: Interface,
    pub(crate) schedule: Schedule,
    pub(crate) repetition: Repetition,
    /// Whether a healthy cluster refuses the action. Otherwise such a refusal fails the cell, because an action that
    /// is always refused would satisfy rule 1 without testing anything.
    pub(crate) is_refused: bool,
    /// Whether the action runs a program instead of sending a statement.
    pub(crate) is_program: bool,
}

/// The nodes that an operation needs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Needs {
    /// Those of its level. Without a level, a majority of the metadata replicas and of the replicas of each range.
    #[default]
    Level,
    /// Those of its level, and those of its serial level.
    Serial,
    /// Only the node that receives it.
    Coordinator,
    /// A majority of the replicas that publish a feed.
    FeedLog,
    /// A majority in each datacenter, because it must find or stop the writes that are acknowledged at `LOCAL_QUORUM`.
    EachDatacenter,
    /// A majority without the node that it stops. Otherwise it must refuse.
    Spare,
    /// Every node. Its error must name one that is missing.
    EveryNode,
    /// Also the links between all nodes, because each sends rows that only it has.
    EveryLink,
}

/// The consistency levels at which an operation runs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Levels {
    /// The action has no level. After a success, its coordinator must show the effect.
    #[default]
    None,
    /// The action reads rows, at levels that it chooses itself.
    Own,
    /// Only `QUORUM`.
    Quorum,
    /// The levels that both reads and writes accept.
    Common,
    /// The common levels and `ANY`.
    Write,
    /// The common levels and the serial ones.
    Read,
}

/// The way in which an action reaches the cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Interface {
    /// The operation has a cell for each protocol, both as text and as a prepared statement.
    #[default]
    BothProtocols,
    /// The operation runs a program, or needs only one protocol. Its cells use gRPC.
    Single,
}

/// The degree to which a cell must be kept apart from others.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Schedule {
    #[default]
    Concurrent,
    /// The action changes the metadata. Such actions take turns, because concurrent ones make each other time out.
    Metadata,
    /// The action runs alone, after the concurrent ones. It may start a range movement.
    Alone,
    /// The cell gets a cluster to itself, because it stops, adds or removes nodes.
    OwnCluster,
}

/// The group with which a cell passes through the phases under an extreme shape. The variants run in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Turn {
    /// With all such cells.
    Together,
    /// With at most one cell for each other kind of table. The cell resets and uses the shared row of this kind.
    Sharing(&'static str),
    /// Alone, after the statements on the shared rows.
    Afterwards,
    /// With the other cells that destroy a costly row. Each has its own, which earlier scans would have to step over.
    Destroying,
    /// Alone, because the cell leaves the cluster or the shared rows changed.
    Last,
}

/// The meaning of a second attempt without an idempotency key.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Repetition {
    /// It is a new request, which may take effect again.
    #[default]
    NewRequest,
    /// Drivers repeat the request with its timestamp, so all attempts together may take effect only once.
    Idempotent,
    /// The operation itself consists of two such requests in a row.
    Twice,
}

/// An observation of an effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Seen {
    /// The action was applied this many times.
    Times(usize),
    /// Deferred work is still in progress.
    Pending,
    /// Deferred work has failed, and the cluster tells its operator so.
    Reported,
    /// The replica's own state could not be read. The rules assume the state that is in the cluster's favor.
    Hidden,
    /// No number of applications explains the state.
    Wrong(String),
}

impl Seen {
    pub(crate) fn once_if(is_present: bool) -> Self {
        Self::Times(is_present.into())
    }
}

/// An observation, with a description of the place at which it was made.
#[derive(Debug, Clone)]
pub(crate) struct Sighting {
    pub(crate) place: String,
    pub(crate) seen: Seen,
}

impl Sighting {
    pub(crate) fn new(place: impl Into<String>, seen: Seen) -> Self {
        Self {
            place: place.into(),
            seen,
        }
    }
}
