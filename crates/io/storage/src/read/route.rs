//! Classifies a read: the thread on which it is tried first, and the flow in which it waits for its turn.

use super::fair_queue::FlowKey;
use quorate_data::{ReadCommand, ReadPurpose, ReadTarget, Slice};
use quorate_engine::ReadOrigin;
use quorate_types::TableId;

/// The largest number of rows that a small read asks for.
const SMALL_ROWS_MAX: usize = 256;

/// The expected cost of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Route {
    /// A read of few rows of one partition.
    Small,
    /// A read of a partition without a small limit. Most partitions are small, so it is tried as a short read.
    Slice,
    /// A read through an index, or of the rows that an index has named.
    Search,
    /// A read of a token range, or a later page of a large partition.
    Scan,
    /// A read for streaming, repair or a backup.
    Bulk,
}

impl Route {
    pub(super) fn of(command: &ReadCommand) -> Self {
        let is_vector_search = || {
            command
                .choice
                .as_ref()
                .is_some_and(|choice| choice.nearest().is_some())
        };
        match &command.target {
            ReadTarget::Entries(_, suffixes) if suffixes.len() <= SMALL_ROWS_MAX => Self::Small,
            ReadTarget::Growth(_, entries) if entries.len() <= SMALL_ROWS_MAX => Self::Small,
            ReadTarget::Partition(_) if is_vector_search() => Self::Search,
            ReadTarget::Partition(_) if asks_for_few_rows(command) => Self::Small,
            ReadTarget::Partition(_) if command.after.is_none() => Self::Slice,
            _ if is_bulk(command) => Self::Bulk,
            ReadTarget::Points(..) => Self::Search,
            _ if wants_indexes(command) => Self::Search,
            _ => Self::Scan,
        }
    }
}

/// The reads that share a turn.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Flow {
    origin: ReadOrigin,
    route: Route,
    /// Separates the clients of a peer, which its messages do not identify.
    table: Option<TableId>,
}

impl Flow {
    pub(super) const fn of_results(origin: ReadOrigin) -> Self {
        Self {
            origin,
            route: Route::Slice,
            table: None,
        }
    }

    pub(crate) fn of(origin: ReadOrigin, command: &ReadCommand) -> Self {
        let table = match origin {
            ReadOrigin::Connection(_) => None,
            ReadOrigin::Node | ReadOrigin::Peer(_) => Some(command.table),
        };
        Self {
            origin,
            route: Route::of(command),
            table,
        }
    }
}

impl FlowKey for Flow {
    fn is_scan(self) -> bool {
        self.route == Route::Scan
    }
}

fn asks_for_few_rows(command: &ReadCommand) -> bool {
    let rows = command.limits.rows.min(command.limits.rows_per_partition);
    rows as usize <= SMALL_ROWS_MAX
        || command.slices.len() <= SMALL_ROWS_MAX && command.slices.iter().all(Slice::is_point)
}

/// Returns whether this is a bulk read.
pub(super) const fn is_bulk(command: &ReadCommand) -> bool {
    match command.target {
        ReadTarget::Copy(_) | ReadTarget::PaxosStates(_) => true,
        ReadTarget::Range(_) | ReadTarget::Points(..) => {
            matches!(command.purpose, ReadPurpose::Maintenance)
        }
        ReadTarget::Partition(_) | ReadTarget::Entries(..) | ReadTarget::Growth(..) => false,
    }
}

pub(super) fn wants_indexes(command: &ReadCommand) -> bool {
    let choice = command.choice.as_ref();
    choice.is_some_and(|choice| choice.indexed > 0 || choice.nearest().is_some())
}
