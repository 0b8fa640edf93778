//! The data model: rows, mutations and reads, with one encoding for network, commit log and storage.
//!
//! This crate merges versions of a row ([`reconcile`]), executes reads on a replica ([`partition`]), and defines the
//! binary formats ([`fragment`], [`Mutation`], [`DataReply`]). It does not depend on schema names, clusters, files or
//! clocks: the caller passes in the time at which expiry is evaluated.
//!
//! Start with [`fragment`] (the encoding of a row), then [`reconcile`], then [`partition`]. The Paxos state of
//! lightweight transactions is in [`paxos_state`], and secondary indexes are in [`index`].

pub mod analyzer;
pub mod change;
pub mod counter;
pub mod field;
pub mod fragment;
pub mod growth;
pub mod index;
pub mod key;
pub mod memory;
pub mod mutation;
pub mod outbox;
pub mod partition;
pub mod paxos_state;
mod range_tombstones;
pub mod read;
pub mod reconcile;
pub mod skip_index;
pub mod spelling;
pub mod text;
pub mod vector;

pub use fragment::{
    Cell, CellRef, CellState, CellStateRef, ColumnId, CorruptFragment, Expiring, FragmentView,
    Liveness, Row, RowWriter, Tombstone,
};
pub use key::{Bound, EntryKind, Slice};
pub use mutation::{CorruptMutation, EncodedMutation, Mutation, MutationBytes};
pub use read::{
    CorruptReadMessage, DataReply, Entry, Limits, PartitionData, Position, ReadBudget, ReadCommand,
    ReadPurpose, ReadTarget, ReplyTrailer, RowDigest, ScanCounts,
};
