//! Fetches missing entries, or a snapshot, from a peer.
//!
//! Callers wait for only one round timeout for a reply, because the peer may hang and another may answer. A large reply
//! on a slow link takes longer, so it is fetched by a background *transfer*, whose timeout grows until it suffices.

use super::{MetadataService, ROUND_TIMEOUT};
use crate::World;
use crate::context::peer_calls::{PeerFailure, ping};
use crate::context::peers::Peers;
use bytes::Bytes;
use futures_util::future::select;
use quorate_internode::{Answered, CallError, PeerReply, PeerRequest};
use quorate_paxos::{Reply, Request};
use quorate_types::{Deadline, Epoch, FailureReason, HostId};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tokio::sync::Mutex;

/// The maximum number of entries fetched per request.
const COUNT_MAX: u32 = 256;
/// The number while a transfer is fetching the same entries. Further large replies would congest the link.
const COUNT_BESIDE_TRANSFER: u32 = 4;
const TRANSFER_TIMEOUT_MIN: Duration = Duration::from_secs(3);
/// The longest timeout is 12 minutes, in which the largest schema crosses a link of 200 kbit/s.
const TRIPLINGS_MAX: u32 = 5;

/// The timeout for a reply of unknown size. It triples with each consecutive attempt that times out.
#[derive(Debug, Default)]
pub(crate) struct TransferTimeout {
    triplings: AtomicU32,
}

impl TransferTimeout {
    pub(crate) fn get(&self) -> Duration {
        TRANSFER_TIMEOUT_MIN * 3_u32.pow(self.triplings.load(Ordering::Relaxed))
    }

    pub(crate) fn record(&self, has_timed_out: bool) {
        let triplings = if has_timed_out {
            TRIPLINGS_MAX.min(self.triplings.load(Ordering::Relaxed) + 1)
        } else {
            0
        };
        self.triplings.store(triplings, Ordering::Relaxed);
    }
}

/// Fetches a peer's metadata for a node that has not started its services. `call` sends a request with a timeout.
/// Returns `None` if the peer does not reply, or has no metadata.
pub async fn fetch_snapshot<F>(call: impl Fn(Duration, PeerRequest) -> F) -> Option<Bytes>
where
    F: Future<Output = Result<Answered, CallError>>,
{
    // Only a peer that has just replied gets the long timeouts.
    call(TRANSFER_TIMEOUT_MIN, ping()).await.ok()?;
    let timeout = TransferTimeout::default();
    for _ in 0..=TRIPLINGS_MAX {
        match call(timeout.get(), PeerRequest::MetadataSnapshot).await {
            Ok(Answered {
                reply: PeerReply::MetadataSnapshot(state),
                ..
            }) => return state,
            Err(CallError::TimedOut) => {
                tracing::info!(
                    timeout_secs = timeout.get().as_secs(),
                    "the metadata of a peer did not arrive in time; the timeout grows with each attempt"
                );
                timeout.record(true);
            }
            Ok(_) | Err(_) => return None,
        }
    }
    None
}

/// The timeouts of the two kinds of transfer. A transfer holds its lock, so one of each kind runs at a time.
#[derive(Default)]
pub(super) struct Transfers {
    entries: Arc<Mutex<TransferTimeout>>,
    snapshot: Mutex<TransferTimeout>,
}

fn is_timeout<T>(result: &Result<T, PeerFailure>) -> bool {
    result
        .as_ref()
        .is_err_and(|failure| failure.reason == FailureReason::Timeout)
}

/// Returns the peer from which to fetch an epoch that `from` has. Its gossip and its messages can arrive although it
/// gets none of this node's, and a fetch that waits for it would hold up the others.
pub(super) fn choose_source<W: World>(
    nodes: &Peers<W>,
    world: &W,
    from: HostId,
    epoch: Epoch,
) -> HostId {
    if nodes.is_responsive(from) {
        return from;
    }
    let mut peers: Vec<(HostId, Option<Epoch>)> = nodes
        .cluster
        .gossip()
        .peers()
        .map(|(host, state, _)| (host, state.epoch()))
        .collect();
    peers.retain(|(host, _)| nodes.is_responsive(*host));
    // Gossip can lag, so a peer that seems to be behind may have the epoch too.
    let any = || peers.get((world.random() as usize).checked_rem(peers.len())?);
    let source = peers.iter().find(|(_, known)| *known >= Some(epoch));
    source.or_else(any).map_or(from, |(host, _)| *host)
}

/// Catches up with a peer, or starts a transfer that will.
pub(super) async fn fetch_missing<W: World>(service: &Arc<MetadataService<W>>, from: HostId) {
    let transfer = &service.transfers.entries;
    let count_max = if transfer.try_lock().is_ok() {
        COUNT_MAX
    } else if service.context.silence.contains(from) {
        // Its replies may be queued behind the transfer, and further ones would arrive faster than the link drains.
        return service.context.world.sleep(ROUND_TIMEOUT).await;
    } else {
        COUNT_BESIDE_TRANSFER
    };
    let fetched = fetch_entries(service, from, count_max, ROUND_TIMEOUT).await;
    let context = &service.context;
    if is_timeout(&fetched)
        && context.epoch().0 < service.log.observed_epoch_max.load(Ordering::Relaxed)
        && let Ok(timeout) = transfer.clone().try_lock_owned()
    {
        let service = service.clone();
        context.world.spawn(async move {
            let fetched = fetch_entries(&service, from, COUNT_MAX, timeout.get()).await;
            timeout.record(is_timeout(&fetched));
        });
    }
}

/// Fails only if a call fails. The caller can tell from the epoch whether the entries were applied.
async fn fetch_entries<W: World>(
    service: &Arc<MetadataService<W>>,
    from: HostId,
    count_max: u32,
    timeout: Duration,
) -> Result<(), PeerFailure> {
    let context = &service.context;
    loop {
        let after = context.epoch();
        let request = PeerRequest::Metadata(Request::Fetch { after, count_max });
        let deadline = Deadline(context.now().after(timeout));
        match context.calls.ask_peer(from, request, deadline).await? {
            PeerReply::Metadata(Reply::Entries { entries, next }) => {
                for (slot, value) in entries {
                    if service.learn(slot, value).await.is_err() {
                        return Ok(());
                    }
                }
                let current = context.epoch();
                if current == after || current.next() >= next {
                    return Ok(());
                }
            }
            PeerReply::Metadata(Reply::SnapshotNeeded { .. }) => {
                let transfer = context.on_own_task(transfer_snapshot(service.clone(), from));
                select(pin!(transfer), pin!(context.world.sleep(ROUND_TIMEOUT))).await;
                // A snapshot that has arrived may still be waiting for the disk.
                drop(service.log.state.lock().await);
                return Ok(());
            }
            _ => return Ok(()),
        }
    }
}

/// Fetches and installs a snapshot, or waits for the transfer that is already doing so.
async fn transfer_snapshot<W: World>(service: Arc<MetadataService<W>>, from: HostId) {
    let context = &service.context;
    let Ok(timeout) = service.transfers.snapshot.try_lock() else {
        drop(service.transfers.snapshot.lock().await);
        return;
    };
    let deadline = Deadline(context.now().after(timeout.get()));
    let reply = context
        .calls
        .ask_peer(from, PeerRequest::MetadataSnapshot, deadline)
        .await;
    timeout.record(is_timeout(&reply));
    if let Ok(PeerReply::MetadataSnapshot(Some(bytes))) = reply
        && let Err(error) = service.install_snapshot(&bytes).await
    {
        tracing::error!(%error, "failed to install a metadata snapshot from a peer; this node's schema and topology are out of date");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use quorate_internode::MessageHeader;
    use quorate_types::{Epoch, WriteTimestamp};
    use std::cell::Cell;
    use std::future::ready;

    /// Returns whether the snapshot arrives from a peer that needs these times, and the number of calls.
    fn fetch(ping_secs: u64, snapshot_secs: u64) -> (bool, u32) {
        let calls = Cell::new(0);
        let call = |timeout: Duration, request: PeerRequest| {
            calls.set(calls.get() + 1);
            let (secs, reply) = match request {
                PeerRequest::MetadataSnapshot => (
                    snapshot_secs,
                    PeerReply::MetadataSnapshot(Some(Bytes::new())),
                ),
                _ => (ping_secs, PeerReply::Done),
            };
            let header = MessageHeader {
                epoch: Epoch(1),
                history: 0,
                clock: WriteTimestamp::saturating(0),
                service_level: None,
            };
            let is_in_time = secs < timeout.as_secs();
            ready(
                is_in_time
                    .then(|| Answered::new(header, reply))
                    .ok_or(CallError::TimedOut),
            )
        };
        let state = fetch_snapshot(call).now_or_never().unwrap();
        (state.is_some(), calls.get())
    }

    #[test]
    fn snapshot_gets_longer_timeouts_only_from_a_peer_that_replies() {
        assert_eq!(fetch(0, 0), (true, 2));
        assert_eq!(fetch(0, 600), (true, 7));
        assert_eq!(fetch(0, u64::MAX), (false, 7));
        assert_eq!(fetch(u64::MAX, u64::MAX), (false, 1));
    }
}
