//! Size and concurrency limits that both ends of a connection share.

/// Bytes after which a batch is sent even if more is queued.
pub(crate) const BATCH_BYTES_MAX: usize = 1 << 20;

/// Largest message of a stream.
pub(crate) const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// Maximum size of a request or reply. It is small enough to share a stream message with a full batch.
pub const PAYLOAD_BYTES_MAX: usize = MESSAGE_BYTES_MAX - 2 * BATCH_BYTES_MAX;
/// Maximum number of concurrent requests per stream. Further ones wait unread in the stream.
pub(crate) const IN_FLIGHT_MAX: usize = 4_096;
