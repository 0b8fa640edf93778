//! A member of a named consumer. It reads the streams that the cluster assigns to it, and syncs between pages.

use super::error::is_transient;
use super::reader::{BACKOFF_MAX, BACKOFF_MIN, Reader, next_candidate};
use super::{ChangeError, ChangePage, ChangeSchema, ChangeStream, Changes};
use crate::watch::Candidate;
use crate::{ClientError, RequestError, proto};
use futures_util::{StreamExt, stream};
use proto::changes_request::Start;
use proto::consumer_start::Start as ConsumerStart;
use proto::quorate_client::QuorateClient;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use tonic::transport::Channel;
use uuid::Uuid;

const SYNC_INTERVAL: Duration = Duration::from_secs(1);
/// The number of nodes that a sync can try within one lease, if they are silent.
const ATTEMPTS_PER_LEASE: u32 = 4;

/// A member of a named consumer, from [`Changes::join`].
///
/// A page counts as processed when [`Self::try_next`] is called again, or [`Self::acknowledge`]. Each event is therefore
/// processed at least once. Only these calls and [`Self::renew`] renew the lease, so that a member that hangs loses
/// its streams.
#[must_use = "a member keeps its streams only while it is read"]
pub struct ConsumerMember {
    options: Changes,
    /// The next sync. It has the member's ID, its fence, and the position that has been processed.
    request: proto::SyncConsumerRequest,
    /// The reply to the last sync.
    assignment: proto::SyncConsumerResponse,
    /// The cursor and the resolved time of the page that the application is processing.
    returned: Option<(String, u64)>,
    /// The pages of the assigned streams, if there are any.
    pages: Option<ChangeStream>,
    /// A page that has arrived, and waits for a sync.
    received: Option<ChangePage>,
    /// The schema and the consumer's resolved time in the last page that was returned from these streams.
    reported: Option<(Arc<ChangeSchema>, u64)>,
    next_sync: Instant,
    lease_end: Instant,
    connection: Option<(String, QuorateClient<Channel>)>,
    /// The addresses that have been tried in this round.
    tried: Vec<String>,
    has_ended: bool,
}

impl Changes {
    /// Joins a named consumer, whose position the cluster stores. Its members share the streams of the feed. If the
    /// consumer does not exist, it is created at [`Self::resume`] or [`Self::start`].
    ///
    /// ```no_run
    /// # async fn run(client: quorate_client::Client) -> Result<(), quorate_client::ChangeError> {
    /// let mut member = client.changes("shop", "orders").join("search").await?;
    /// while let Some(page) = member.try_next().await? {
    ///     println!("{} events in the streams {:?}", page.events.len(), member.streams());
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`ChangeError`].
    pub async fn join(
        mut self,
        consumer: impl Into<String>,
    ) -> Result<ConsumerMember, ChangeError> {
        if !self.request.streams.is_empty() {
            let message = "the cluster chooses the streams of a named consumer's member";
            return Err(ClientError::InvalidArgument(message.to_owned()).into());
        }
        self.request.consumer = consumer.into();
        let start = self.to_request().start.map(|start| match start {
            Start::Cursor(cursor) => ConsumerStart::Cursor(cursor),
            Start::Oldest(void) => ConsumerStart::Oldest(void),
            Start::Time(micros) => ConsumerStart::Time(micros),
            Start::InitialScan(void) => ConsumerStart::InitialScan(void),
        });
        let request = proto::SyncConsumerRequest {
            keyspace: self.request.keyspace.clone(),
            table: self.request.table.clone(),
            consumer: self.request.consumer.clone(),
            member: Uuid::new_v4().to_string(),
            lease_secs: u32::try_from(self.lease.as_secs().max(1)).unwrap_or(u32::MAX),
            start: Some(proto::ConsumerStart { start }),
            exclusive: self.is_exclusive,
            ..Default::default()
        };
        let mut member = ConsumerMember {
            options: self,
            request,
            assignment: proto::SyncConsumerResponse::default(),
            returned: None,
            pages: None,
            received: None,
            reported: None,
            next_sync: Instant::now(),
            lease_end: Instant::now(),
            connection: None,
            tried: Vec::new(),
            has_ended: false,
        };
        member.sync().await?;
        Ok(member)
    }
}

impl ConsumerMember {
    /// Returns the next page of the member's streams, or `None` at their [end](Changes::stop_at_end). The previous page
    /// is acknowledged within about a second. Cancelling the future loses nothing.
    ///
    /// A member without streams waits for some. One that has lost its lease reports that to [`Changes::on_retry`], and
    /// joins again. The page's [`resolved`](ChangePage::resolved) time is that of the whole consumer: all members have
    /// acknowledged the writes before it. It needs [`Changes::resolved_every`] on each of them.
    pub async fn try_next(&mut self) -> Result<Option<ChangePage>, ChangeError> {
        self.finish_page();
        while !self.has_ended {
            if Instant::now() >= self.next_sync.min(self.lease_end) {
                self.sync_or_rejoin().await?;
            } else if let Some(mut page) = self.received.take() {
                self.returned = Some((page.cursor.clone(), page.resolved.map_or(0, micros_of)));
                self.reported = Some((Arc::clone(&page.schema), self.assignment.resolved));
                page.resolved = (self.assignment.resolved > 0)
                    .then(|| UNIX_EPOCH + Duration::from_micros(self.assignment.resolved));
                return Ok(Some(page));
            } else if let Some(pages) = &mut self.pages {
                match timeout_at(self.next_sync, pages.try_next()).await {
                    Ok(Ok(Some(page))) => self.received = Some(page),
                    Ok(Ok(None)) => self.finish_streams().await?,
                    Ok(Err(error)) => {
                        // The stream has ended, which a later call must not take for the end of the feed.
                        self.open_streams();
                        return Err(error);
                    }
                    Err(_) => {}
                }
            } else {
                sleep_until(self.next_sync).await;
            }
        }
        Ok(None)
    }

    /// Stores the position after the last page now.
    ///
    /// # Errors
    /// [`ChangeError::LeaseLost`] if another member may process the page too. The next [`Self::try_next`] joins again.
    pub async fn acknowledge(&mut self) -> Result<(), ChangeError> {
        self.finish_page();
        if self.has_ended || self.request.fence == 0 {
            return Ok(());
        }
        self.sync().await
    }

    /// Renews the lease without acknowledging the last page, whose processing takes long. The member keeps its streams.
    ///
    /// # Errors
    /// [`ChangeError::LeaseLost`] if another member may process the page too.
    pub async fn renew(&mut self) -> Result<(), ChangeError> {
        if self.has_ended || self.request.fence == 0 {
            return Ok(());
        }
        // A new assignment is offered again at the next sync, and the old streams stay with the member until then.
        let request = self.request.clone();
        let (assignment, sent_at) = self.call(&request).await?;
        self.lease_end = sent_at + Duration::from_millis(assignment.lease_left_millis);
        Ok(())
    }

    /// Discards the last page, and continues after `cursor`, which is acknowledged instead. An output that stores the
    /// cursors of an [exclusive](Changes::exclusive) member calls this whenever the [fence](Self::fence) has changed.
    pub fn seek(&mut self, cursor: String) {
        if !self.assignment.streams.is_empty() {
            self.returned = None;
            self.request.cursor = cursor;
            self.open_streams();
        }
    }

    /// Gives up the member's streams, so that the others need not wait for its lease. The last page is delivered again,
    /// unless it has been [acknowledged](Self::acknowledge).
    pub async fn leave(mut self) -> Result<(), ChangeError> {
        if self.has_ended {
            return Ok(());
        }
        self.send_leave().await
    }

    /// Returns the streams of the last page. They can change with each call of another method.
    pub fn streams(&self) -> &[u32] {
        &self.assignment.streams
    }

    /// Returns the fencing token of those streams. A stream's next member has a higher one, so an output that stores the
    /// token can refuse the writes of a member that has lost its lease.
    pub const fn fence(&self) -> u64 {
        self.assignment.fence
    }

    /// Returns the time for which no other member can get those streams.
    pub fn lease_left(&self) -> Duration {
        self.lease_end.saturating_duration_since(Instant::now())
    }

    /// Makes the next sync acknowledge the page that was last returned.
    fn finish_page(&mut self) {
        if let Some((cursor, resolved)) = self.returned.take() {
            self.request.cursor = cursor;
            if self.options.request.resolved_interval_secs > 0 {
                self.request.resolved = self.request.resolved.max(resolved);
            }
        }
    }

    /// Leaves at the end of the streams, unless the cluster has assigned others meanwhile.
    async fn finish_streams(&mut self) -> Result<(), ChangeError> {
        let fence = self.request.fence;
        self.sync_or_rejoin().await?;
        if self.request.fence != fence {
            return Ok(());
        }
        // Only the acknowledgement of the last page gives the consumer its resolved time, so a further page carries it.
        if let Some((schema, resolved)) = self.reported.take()
            && resolved < self.assignment.resolved
        {
            self.received = Some(ChangePage {
                events: Vec::new(),
                cursor: self.request.cursor.clone(),
                is_caught_up: true,
                resolved: None,
                schema,
            });
            return Ok(());
        }
        self.send_leave().await?;
        self.has_ended = true;
        Ok(())
    }

    async fn send_leave(&mut self) -> Result<(), ChangeError> {
        let request = proto::SyncConsumerRequest {
            leave: true,
            ..self.request.clone()
        };
        match self.call(&request).await {
            // An earlier attempt may have succeeded.
            Ok(_) | Err(ChangeError::LeaseLost(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Syncs, and only reports a lost lease. The next sync then joins again.
    async fn sync_or_rejoin(&mut self) -> Result<(), ChangeError> {
        match self.sync().await {
            Err(ChangeError::LeaseLost(message)) => {
                self.report(&ClientError::Request(RequestError::Invalid(message)));
                Ok(())
            }
            result => result,
        }
    }

    async fn sync(&mut self) -> Result<(), ChangeError> {
        let request = self.request.clone();
        match self.call(&request).await {
            Ok((assignment, sent_at)) => {
                self.lease_end = sent_at + Duration::from_millis(assignment.lease_left_millis);
                self.next_sync = Instant::now() + SYNC_INTERVAL;
                self.assign(assignment);
                Ok(())
            }
            Err(error @ ChangeError::LeaseLost(_)) => {
                self.lease_end = Instant::now();
                // After a reset, the streams would otherwise stay unassigned until the lease has ended.
                self.send_leave().await?;
                self.request.member = Uuid::new_v4().to_string();
                self.assign(proto::SyncConsumerResponse::default());
                Err(error)
            }
            Err(error) => Err(error),
        }
    }

    fn assign(&mut self, assignment: proto::SyncConsumerResponse) {
        self.assignment = assignment;
        if self.assignment.fence != self.request.fence {
            self.request.fence = self.assignment.fence;
            self.request.cursor.clear();
            self.request.resolved = 0;
            self.open_streams();
        }
    }

    /// Discards the pages that have not been returned, and reads on from the last that was processed.
    fn open_streams(&mut self) {
        let cursor = if self.request.cursor.is_empty() {
            &self.assignment.cursor
        } else {
            &self.request.cursor
        };
        self.received = None;
        self.reported = None;
        self.pages = (!cursor.is_empty()).then(|| {
            let reader = Reader::new(self.options.clone().resume(cursor.clone()));
            let pages = stream::try_unfold(reader, |mut reader| async move {
                Ok::<_, ChangeError>(reader.next_page().await?.map(|page| (page, reader)))
            });
            ChangeStream(pages.fuse().boxed())
        });
    }

    fn report(&self, error: &ClientError) {
        let consumer = &self.request.consumer;
        tracing::warn!(consumer, %error, "failed to renew the lease of a named consumer; retrying");
        if let Some(observer) = &self.options.on_retry {
            observer.0(error);
        }
    }

    /// Sends a sync until a node answers it. Returns the reply, and the time at which that attempt began.
    async fn call(
        &mut self,
        request: &proto::SyncConsumerRequest,
    ) -> Result<(proto::SyncConsumerResponse, Instant), ChangeError> {
        let started_at = Instant::now();
        let mut refusal = None;
        let mut backoff = BACKOFF_MIN;
        loop {
            let sent_at = Instant::now();
            let error = match Box::pin(self.attempt(request.clone())).await {
                Ok(response) => return Ok((response, sent_at)),
                Err(ChangeError::Client(error)) if is_transient(&error) => error,
                Err(error) => return Err(error),
            };
            if matches!(error, ClientError::Request(_)) {
                refusal = Some(error.clone());
            }
            let duration = started_at.elapsed();
            if duration >= self.options.retry_timeout {
                let cause = refusal.unwrap_or(error);
                return Err(ChangeError::Stalled { duration, cause });
            }
            self.report(&error);
            sleep(backoff).await;
            backoff = BACKOFF_MAX.min(2 * backoff);
        }
    }

    /// Sends a sync to one node. A failure closes the connection.
    async fn attempt(
        &mut self,
        request: proto::SyncConsumerRequest,
    ) -> Result<proto::SyncConsumerResponse, ChangeError> {
        let client = &self.options.client;
        if client.inner.closed.load(Ordering::Acquire) {
            return Err(ClientError::Closed.into());
        }
        let connector = &client.inner.connector;
        let (address, mut service) = if let Some(connection) = self.connection.take() {
            connection
        } else {
            let Candidate {
                address,
                advertised,
            } = next_candidate(client, &mut self.tried);
            let link = connector
                .dial(&address, advertised.as_deref())
                .await
                .map_err(|error| ClientError::NoHostAvailable {
                    tried: vec![(address.clone(), error)],
                })?;
            (address, QuorateClient::new(link.channel))
        };
        // A join has no lease to lose, and may have to wait for the barrier of an initial scan.
        let mut limit = self.options.heartbeat_timeout;
        if request.fence > 0 {
            limit = limit.min(self.options.lease / ATTEMPTS_PER_LEASE);
        }
        let request = connector.call(request);
        let response = timeout(limit, async { service.sync_consumer(request?).await })
            .await
            .map_err(|_| {
                ChangeError::broken(&address, format!("the node did not answer for {limit:?}"))
            })?
            .map_err(|status| match status.code() {
                tonic::Code::Unimplemented => ChangeError::Client(
                    RequestError::Invalid(format!(
                        "the node at {address} runs a release without named consumers; upgrade all nodes"
                    ))
                    .into(),
                ),
                _ => ChangeError::from_status(&status, &address),
            })?;
        self.tried.drain(..self.tried.len().saturating_sub(1));
        self.connection = Some((address, service));
        Ok(response.into_inner())
    }
}

fn micros_of(time: SystemTime) -> u64 {
    let micros = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(micros.as_micros()).unwrap_or(u64::MAX)
}

impl fmt::Debug for ConsumerMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConsumerMember")
            .field("consumer", &self.request.consumer)
            .field("streams", &self.assignment.streams)
            .finish_non_exhaustive()
    }
}
