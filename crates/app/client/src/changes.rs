//! Reads the change feed of a table. `reader` makes the calls and resumes them, and `decode` converts their responses.

mod decode;
mod error;
mod event;
mod member;
mod range;
mod reader;

pub use error::ChangeError;
pub use event::{
    CellChange, CellElement, Change, ChangeEvent, ChangeId, ChangePage, ChangeSchema,
    ChangeTransaction, PartitionChange, RangeBound, RangeDeletion, RowChange, RowExpiry, RowImage,
};
pub use member::ConsumerMember;

use crate::callback::Callback;
use crate::{Client, ClientError, proto};
use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt, TryStreamExt};
use proto::changes_request::Start;
use reader::Reader;
use std::convert::Infallible;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The position at which a consumer without a cursor begins.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum ChangeStart {
    /// The end of the feed. Writes of the last moment may still follow.
    #[default]
    Now,
    /// The oldest change that is kept.
    Oldest,
    /// The first change that was published at or after this time.
    Time(SystemTime),
    /// All stored rows, and then the changes since the scan began. Rows that are read while a replica is down are
    /// delivered again when it returns.
    InitialScan,
}

type RetryObserver = dyn Fn(&ClientError) + Send + Sync;

/// The options of a [`ChangeStream`], from [`Client::changes`].
#[derive(Debug, Clone)]
#[must_use = "nothing is read until `open` is called"]
pub struct Changes {
    client: Client,
    request: proto::ChangesRequest,
    start: ChangeStart,
    cursor: Option<String>,
    heartbeat_timeout: Duration,
    retry_timeout: Duration,
    lease: Duration,
    is_exclusive: bool,
    merges_pages: bool,
    on_retry: Option<Callback<RetryObserver>>,
}

impl Client {
    /// Prepares to read the change feed of a table that has `cdc = true`. The names are case-sensitive and have no quotes.
    ///
    /// ```no_run
    /// # async fn run(client: quorate_client::Client, mut saved: Option<String>) -> Result<(), quorate_client::ChangeError> {
    /// use quorate_client::{ChangeEvent, ChangeStart};
    ///
    /// let changes = client.changes("shop", "carts").start(ChangeStart::InitialScan);
    /// let mut feed = changes.resume(saved).with_rows().open().await?;
    /// while let Some(page) = feed.try_next().await? {
    ///     for partition in page.events.iter().filter_map(ChangeEvent::partition) {
    ///         for row in &partition.rows {
    ///             println!("{:?}", row.current_as::<(String, String, Option<i32>)>()?);
    ///         }
    ///     }
    ///     saved = Some(page.cursor);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn changes(&self, keyspace: impl Into<String>, table: impl Into<String>) -> Changes {
        Changes {
            client: self.clone(),
            request: proto::ChangesRequest {
                keyspace: keyspace.into(),
                table: table.into(),
                ..Default::default()
            },
            start: ChangeStart::Now,
            cursor: None,
            heartbeat_timeout: Duration::from_secs(20),
            retry_timeout: Duration::from_mins(1),
            lease: Duration::from_secs(30),
            is_exclusive: false,
            merges_pages: false,
            on_retry: None,
        }
    }
}

impl Changes {
    /// Sets the position at which to begin without a cursor.
    pub const fn start(mut self, start: ChangeStart) -> Self {
        self.start = start;
        self
    }

    /// Continues after a [`ChangePage::cursor`]. With `None`, [`Self::start`] applies.
    pub fn resume(mut self, cursor: impl Into<Option<String>>) -> Self {
        self.cursor = cursor.into();
        self
    }

    /// Reads only these streams, so that several consumers can share a feed. By default, the streams of the cursor are
    /// read, or else all. An empty list is the default too.
    pub fn streams(mut self, streams: impl IntoIterator<Item = u32>) -> Self {
        self.request.streams = streams.into_iter().collect();
        self
    }

    /// Fills [`RowChange::current`], which costs a read at `QUORUM` for each changed partition of a page.
    pub const fn with_rows(mut self) -> Self {
        self.request.rows = true;
        self
    }

    /// Like [`Self::with_rows`], but a page has a row of more than 4 KiB only with its last change, which is much cheaper
    /// for a busy row. The earlier changes have [`RowChange::current_follows`].
    pub const fn with_rows_once(mut self) -> Self {
        self.request.rows = true;
        self.request.rows_once = true;
        self
    }

    /// Reads only the primary key and these columns. The names are case-sensitive and have no quotes. An empty list means
    /// all columns, which is the default. A change to other columns still has an event.
    pub fn columns(mut self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.request.columns = names.into_iter().map(Into::into).collect();
        self
    }

    /// Ends the stream once it has all writes that were acknowledged at `LOCAL_QUORUM` or above before it was opened.
    pub const fn stop_at_end(mut self) -> Self {
        self.request.stop_at_end = true;
        self
    }

    /// Makes [`ChangePage::resolved`] advance at about this interval, even if the feed is idle. Each step costs a write
    /// for each idle stream. The interval is rounded down to whole seconds, and is at least one.
    pub fn resolved_every(mut self, interval: Duration) -> Self {
        self.request.resolved_interval_secs =
            u32::try_from(interval.as_secs().max(1)).unwrap_or(u32::MAX);
        self
    }

    /// Sets the time after which a silent [member](Self::join) loses its streams, from 5 seconds to an hour. The default
    /// is 30 seconds. Processing a page must take less than half of it.
    pub const fn lease(mut self, lease: Duration) -> Self {
        self.lease = lease;
        self
    }

    /// Makes a [member](Self::join) read all streams, or wait until it can. The other members are then standbys. This
    /// suits an output that stores the cursor itself; see [`ConsumerMember::seek`].
    pub const fn exclusive(mut self) -> Self {
        self.is_exclusive = true;
        self
    }

    /// Merges the pages of a backlog into pages of up to about 4 MiB, which suits an output with a high cost for each
    /// commit. A page waits at most 100 ms for further ones, and not at all once the stream has caught up.
    pub const fn merge_pages(mut self) -> Self {
        self.merges_pages = true;
        self
    }

    /// Sets how long to wait for a page before moving to another node. The default is 20 seconds. An idle feed has an
    /// empty page about every 2 seconds.
    pub const fn heartbeat_timeout(mut self, timeout: Duration) -> Self {
        self.heartbeat_timeout = timeout;
        self
    }

    /// Sets how long to retry without progress before failing with [`ChangeError::Stalled`]. The default is one minute.
    pub const fn retry_timeout(mut self, timeout: Duration) -> Self {
        self.retry_timeout = timeout;
        self
    }

    /// Calls `observer` with each error that is retried. Such errors are also logged with `tracing`.
    pub fn on_retry(mut self, observer: impl Fn(&ClientError) + Send + Sync + 'static) -> Self {
        self.on_retry = Some(Callback(Arc::new(observer)));
        self
    }

    /// Fixes the position, so that the stream includes all later writes. Its first page has the cursor of that position.
    ///
    /// # Errors
    /// [`ChangeError`].
    pub async fn open(self) -> Result<ChangeStream, ChangeError> {
        let mut reader = Reader::new(self);
        let first = Box::pin(reader.next_page()).await?;
        let rest = stream::try_unfold(reader, |mut reader| async move {
            Ok(reader.next_page().await?.map(|page| (page, reader)))
        });
        Ok(ChangeStream(
            stream::iter(first.map(Ok)).chain(rest).fuse().boxed(),
        ))
    }

    /// Makes the cluster report the lag of this [position](Self::resume) until the future is dropped. It never completes.
    ///
    /// A node counts a page as consumed when it has sent it. A consumer that keeps its own cursor can therefore poll this
    /// while its output is blocked, so that `doctor` warns before the cursor expires. It counts as a further consumer.
    pub async fn report_pause(mut self) -> Infallible {
        self.request.paused = true;
        self.request.stop_at_end = false;
        Box::pin(Reader::new(self).stay_connected()).await
    }

    fn to_request(&self) -> proto::ChangesRequest {
        let start = match (&self.cursor, self.start) {
            (Some(cursor), _) => Some(Start::Cursor(cursor.clone())),
            (None, ChangeStart::Now) => None,
            (None, ChangeStart::Oldest) => Some(Start::Oldest(proto::Void {})),
            (None, ChangeStart::InitialScan) => Some(Start::InitialScan(proto::Void {})),
            (None, ChangeStart::Time(time)) => {
                let micros = time
                    .duration_since(UNIX_EPOCH)
                    .unwrap_or_default()
                    .as_micros();
                Some(Start::Time(micros.try_into().unwrap_or(u64::MAX)))
            }
        };
        proto::ChangesRequest {
            start,
            ..self.request.clone()
        }
    }
}

/// The pages of a change feed. If a node fails, the stream continues on another one, and neither repeats nor skips an
/// event. It ends after its first error.
///
/// Each stream has a connection of its own, which buffers about 4 MiB, so a slow consumer does not delay other requests.
#[must_use = "a stream does nothing unless it is read"]
pub struct ChangeStream(BoxStream<'static, Result<ChangePage, ChangeError>>);

impl ChangeStream {
    /// Returns the next page, which may have no events, or `None` at the [end](Changes::stop_at_end). Cancelling the
    /// future loses nothing.
    pub async fn try_next(&mut self) -> Result<Option<ChangePage>, ChangeError> {
        self.0.try_next().await
    }
}

impl Stream for ChangeStream {
    type Item = Result<ChangePage, ChangeError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_next_unpin(context)
    }
}

impl fmt::Debug for ChangeStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChangeStream").finish_non_exhaustive()
    }
}
