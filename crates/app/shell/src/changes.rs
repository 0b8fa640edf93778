//! `quorate changes`: prints the change feed of a table as JSON Lines, or delivers it to a sink (`delivery`).
//!
//! A thread formats and prints the pages, so that a blocked pipe does not delay a signal.

mod args;
mod cursor_file;
mod delivery;
mod lines;
mod member;
mod pause;
mod resolved;
mod sink;

pub use args::ChangesArgs;
pub use delivery::{KafkaConnector, KafkaOptions};

use anyhow::Context;
use cursor_file::CursorFile;
use delivery::Pipeline;
use pause::reporting_pause;
use quorate_cli::terminal::note;
use quorate_client::{Access, ChangeError, ChangeStart, Changes, Client};
use quorate_sink::Address;
use sink::{Delivery, Sink};
use std::pin::{Pin, pin};
use std::process::ExitCode;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, oneshot, watch};

/// The exit code for a cursor that will never work again.
const POSITION_LOST: u8 = 3;
/// The time after a signal in which the pages that have been received must be written.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// Prints a change feed until it ends, a signal arrives or the output is closed.
///
/// # Errors
/// The feed cannot be read, or the output or the cursor cannot be written.
pub fn run_changes(args: ChangesArgs) -> Pin<Box<dyn Future<Output = anyhow::Result<ExitCode>>>> {
    Box::pin(run(args, None))
}

/// Like [`run_changes`], for the program that has a Kafka client.
///
/// # Errors
/// The feed cannot be read, or its records cannot be delivered.
pub fn run_changes_with_kafka(
    args: ChangesArgs,
    kafka: KafkaConnector,
) -> Pin<Box<dyn Future<Output = anyhow::Result<ExitCode>>>> {
    Box::pin(run(args, Some(kafka)))
}

async fn run(args: ChangesArgs, kafka: Option<KafkaConnector>) -> anyhow::Result<ExitCode> {
    let mut destination = None;
    if let Some(address) = &args.sink.to {
        destination = delivery::destination_of(&args, address, kafka)?;
        if destination.is_none() {
            return Err(delivery::run_kafka_program());
        }
    }
    let access = args.access.access()?;
    let file = args
        .cursor_file
        .as_deref()
        .map(CursorFile::open)
        .transpose()?;
    let cursor = file
        .as_ref()
        .and_then(CursorFile::saved)
        .or_else(|| args.cursor.clone());
    let is_resuming = cursor.is_some();
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let (stop_tx, mut stops) = watch::channel(false);

    let mut copying = pin!(async {
        let connecting = connect(&args, access, cursor);
        let result = if let Some(destination) = destination {
            let pipeline = Pipeline::new(&args, destination, stops.clone())?;
            let changes = tokio::select! {
                changes = connecting => changes?,
                _ = stops.changed() => return Ok(ExitCode::SUCCESS),
            };
            pipeline.run(changes, file).await
        } else {
            Box::pin(print(&args, connecting, file, stops)).await
        };
        match result {
            Ok(()) => Ok(ExitCode::SUCCESS),
            Err(error) => explain(&args, is_resuming, error),
        }
    });
    let signal_code = tokio::select! {
        result = &mut copying => return result,
        _ = interrupt.recv() => 130,
        _ = terminate.recv() => 143,
    };
    stop_tx.send_replace(true);
    let code = tokio::time::timeout(STOP_TIMEOUT, copying)
        .await
        .ok()
        .context("stopped while the output was blocked; the last page is incomplete, and its cursor was not saved")??;
    // A script must not take an interrupted export for a complete one.
    Ok(if args.stop_at_end {
        ExitCode::from(signal_code)
    } else {
        code
    })
}

/// Reports a position that is lost, and returns its exit code. Other errors are returned.
fn explain(
    args: &ChangesArgs,
    is_resuming: bool,
    error: anyhow::Error,
) -> anyhow::Result<ExitCode> {
    let error = error.downcast::<ChangeError>()?;
    if let (ChangeError::MalformedCursor(_), Some(path)) = (&error, &args.cursor_file) {
        anyhow::bail!("{error} (in {})", path.display());
    }
    let is_lost =
        error.is_position_lost() || is_resuming && matches!(error, ChangeError::NoFeed(_));
    if !is_lost {
        return Err(error.into());
    }
    note(&format!("error: {error}"));
    if is_resuming && let Some(path) = &args.cursor_file {
        note(&format!(
            "hint: remove {} before you start again",
            path.display()
        ));
    }
    if let Some(Address::Kafka(topic)) = &args.sink.to {
        note(&format!(
            "hint: delete the topics {0} and {0}.cursor before you start again",
            topic.name
        ));
    }
    if args.consumer.is_some() {
        note("hint: if the consumer exists, move it with `quorate admin consumers reset`");
    }
    Ok(ExitCode::from(POSITION_LOST))
}

/// Prints the feed, and waits until the pages that were received have been written.
async fn print(
    args: &ChangesArgs,
    connecting: impl Future<Output = Result<Changes, ChangeError>>,
    file: Option<CursorFile>,
    stops: watch::Receiver<bool>,
) -> anyhow::Result<()> {
    let sink = Sink::new(args, file)?;
    let (page_tx, pages) = mpsc::channel(1);
    let (result_tx, written) = oneshot::channel();
    std::thread::spawn(move || result_tx.send(sink.write_all(pages)));
    let result = read(args, connecting, &page_tx, stops).await;
    drop(page_tx);
    written.await??;
    Ok(result?)
}

/// Passes pages to the output, until the feed ends, the output is closed, or `stops` becomes true.
async fn read(
    args: &ChangesArgs,
    connecting: impl Future<Output = Result<Changes, ChangeError>>,
    pages: &mpsc::Sender<Delivery>,
    mut stops: watch::Receiver<bool>,
) -> Result<(), ChangeError> {
    let changes = tokio::select! {
        changes = connecting => changes?,
        _ = stops.changed() => return Ok(()),
    };
    if let Some(consumer) = &args.consumer {
        return Box::pin(member::run(changes, consumer, pages, stops)).await;
    }
    tokio::select! {
        result = copy(changes, pages) => result,
        () = pages.closed() => Ok(()),
        _ = stops.changed() => Ok(()),
    }
}

async fn connect(
    args: &ChangesArgs,
    access: Access,
    cursor: Option<String>,
) -> Result<Changes, ChangeError> {
    let client = Client::builder()
        .contact_points(args.nodes.host.iter().cloned())
        .access(access)
        .connect_timeout(args.connect_timeout)
        .build()
        .await?;
    let mut changes = client
        .changes(&args.table.keyspace, &args.table.name)
        .start(if args.initial_scan {
            ChangeStart::InitialScan
        } else {
            args.from
        })
        .resume(cursor)
        .streams(args.streams.iter().cloned().flatten())
        .columns(&args.columns)
        .heartbeat_timeout(args.request_timeout)
        .retry_timeout(args.retry_timeout)
        .on_retry(|error| note(&format!("warning: retrying after an error: {error}")));
    if args.needs_rows() {
        changes = changes.with_rows_once();
    }
    if args.stop_at_end {
        changes = changes.stop_at_end();
    }
    if let Some(secs) = args.lease {
        changes = changes.lease(Duration::from_secs(secs));
    }
    if let Some(secs) = args.resolved {
        changes = changes.resolved_every(Duration::from_secs(secs));
    }
    Ok(changes)
}

async fn copy(changes: Changes, pages: &mpsc::Sender<Delivery>) -> Result<(), ChangeError> {
    let mut feed = changes.clone().open().await?;
    // The output has two pages at most: one that it is writing, and one in the channel. The first cursor precedes both.
    let mut cursors: [String; 3] = Default::default();
    while let Ok(permit) = reporting_pause(&changes, &cursors[0], pages.reserve()).await
        && let Some(page) = feed.try_next().await?
    {
        if cursors[0].is_empty() {
            cursors.fill(page.cursor.clone());
        }
        cursors.rotate_left(1);
        cursors[2].clone_from(&page.cursor);
        permit.send(Delivery {
            page,
            written: None,
        });
    }
    Ok(())
}
