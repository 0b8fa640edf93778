//! Runs `quorate changes --consumer`. A page is acknowledged only after it has been written, so one page is in flight.

use super::sink::Delivery;
use quorate_cli::terminal::note;
use quorate_client::{ChangeError, Changes, ConsumerMember};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::timeout;

/// The time for the last acknowledgement and for giving up the streams. Without them, the lease expires.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(3);

/// Passes the member's pages to the output, until the feed ends, the output is closed, or `stops` becomes true.
pub(super) async fn run(
    changes: Changes,
    consumer: &str,
    pages: &mpsc::Sender<Delivery>,
    mut stops: watch::Receiver<bool>,
) -> Result<(), ChangeError> {
    let mut member = tokio::select! {
        member = changes.join(consumer) => member?,
        _ = stops.changed() => return Ok(()),
    };
    let result = copy(&mut member, pages, &mut stops).await;
    let has_left = leave(member).await;
    if result.is_ok() && !has_left {
        note("warning: failed to store the last position, so some events may be printed again");
    }
    result
}

/// Gives up the member's streams. Returns whether its position was stored.
pub(super) async fn leave(member: ConsumerMember) -> bool {
    matches!(timeout(LEAVE_TIMEOUT, member.leave()).await, Ok(Ok(())))
}

async fn copy(
    member: &mut ConsumerMember,
    pages: &mpsc::Sender<Delivery>,
    stops: &mut watch::Receiver<bool>,
) -> Result<(), ChangeError> {
    loop {
        // The first branch must be polled once, because that marks the previous page as processed.
        let page = tokio::select! {
            biased;
            page = member.try_next() => page?,
            _ = stops.changed() => None,
            () = pages.closed() => None,
        };
        // A feed with a backlog always has a page, so the branch for a signal may never run.
        let is_stopping = *stops.borrow();
        let Some(page) = page else {
            return Ok(());
        };
        if is_stopping {
            return Ok(());
        }
        let (written_tx, written) = oneshot::channel();
        let delivery = Delivery {
            page,
            written: Some(written_tx),
        };
        if pages.send(delivery).await.is_err() || written.await.is_err() {
            return Ok(());
        }
    }
}
