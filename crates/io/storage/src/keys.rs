//! The reserved keys and key ranges of a column family. `rocks` shows the whole layout.

/// The key that stores the log position up to which a column family has been applied. It is shorter than a token, so it
/// differs from every entry's key, and it sorts before all of them.
pub(crate) const POSITION_KEY: [u8; 1] = [0];
/// A lower bound for the keys of all entries. It sorts after [`POSITION_KEY`].
pub(crate) const ENTRIES_START: [u8; 2] = [0, 0];
/// The length of a token, which is the prefix for prefix filters.
pub(crate) const PREFIX_BYTES: usize = 8;

/// The start of the key of every stored span. It sorts between the index entries and the changes.
pub(crate) const SPANS_START: [u8; 9] = [0, 0, 0, 0, 0, 0, 0, 0, 0xFE];
