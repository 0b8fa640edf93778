//! Rows, and the one encoding they have everywhere.
//!
//! Decides how two versions of a row become one
//! ([`reconcile`]), what a replica answers to a read ([`partition`]), and which bytes travel and
//! rest ([`fragment`], [`Mutation`], [`DataReply`]). Knows nothing of schema names, clusters,
//! files or time: the second by which expiry is judged comes in with each call.
//!
//! Start with [`fragment`] (the bytes of a row), then [`reconcile`], then [`partition`]. What conditional requests leave in a
//! partition is in [`register`]; how rows are found by what they hold, in [`index`].

pub mod analyzer;
pub mod counter;
pub mod fragment;
pub mod index;
pub mod key;
pub mod memory;
pub mod mutation;
pub mod partition;
pub mod read;
pub mod reconcile;
pub mod register;
pub mod text;
pub mod vector;

pub use fragment::Cell;
pub use fragment::CellRef;
pub use fragment::CellState;
pub use fragment::CellStateRef;
pub use fragment::ColumnId;
pub use fragment::CorruptFragment;
pub use fragment::Expiring;
pub use fragment::FragmentView;
pub use fragment::Liveness;
pub use fragment::Row;
pub use fragment::Tombstone;
pub use key::Bound;
pub use key::EntryKind;
pub use key::Slice;
pub use mutation::CorruptMutation;
pub use mutation::EncodedMutation;
pub use mutation::Mutation;
pub use read::CorruptReadMessage;
pub use read::DataReply;
pub use read::Entry;
pub use read::Limits;
pub use read::PartitionData;
pub use read::Position;
pub use read::ReadCommand;
pub use read::ReadTarget;
pub use read::RowDigest;
