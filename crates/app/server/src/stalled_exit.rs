//! Ends a node that is told to stop while its disk is stalled.
//!
//! This needs a thread of its own, because a sync can block the thread that runs the shutdown.

use crate::signals::stop_signal;
use crate::threads;
use crate::world::RealWorld;
use anyhow::Context;
use quorate_node::{Condition, Node};
use std::io::Write;
use std::thread;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// Time for which a shutdown waits for a stalled disk.
const EXIT_DELAY: Duration = Duration::from_secs(10);
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Ends the watch when dropped.
pub(crate) struct Guard(Option<(oneshot::Sender<()>, thread::JoinHandle<()>)>);

impl Drop for Guard {
    fn drop(&mut self) {
        // If the thread held the last reference to the node, it would close the engine while the process exits.
        if let Some((stop, thread)) = self.0.take() {
            drop(stop);
            // A panic has already been reported.
            let _ = thread.join();
        }
    }
}

/// Starts to watch the node.
pub(crate) fn watch(node: Node<RealWorld>) -> anyhow::Result<Guard> {
    let (stop, dropped) = oneshot::channel();
    let runtime = threads::runtime()?;
    let watch = async move {
        tokio::select! {
            _ = dropped => {}
            () = exit_if_stalled(&node) => {}
        }
    };
    let thread = thread::Builder::new()
        .name("stalled-exit".to_owned())
        .spawn(move || runtime.block_on(watch))
        .context("cannot start the thread that watches the shutdown")?;
    Ok(Guard(Some((stop, thread))))
}

async fn exit_if_stalled(node: &Node<RealWorld>) {
    stop_signal().await;
    let me = node.identity().host_id;
    let mut since = Instant::now();
    while since.elapsed() < EXIT_DELAY {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if !node.conditions_of(me).contains(&Condition::DiskStalled) {
            since = Instant::now();
        }
    }
    // Standard error may be closed.
    let _ = writeln!(
        std::io::stderr(),
        "error: the disk is stalled; exiting without a flush. The next start will replay the commit log."
    );
    // Destructors would wait for the disk too.
    std::process::exit(1);
}
