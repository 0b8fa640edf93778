//! COPY FROM: opens the input, prepares the writes, runs the load and reports its outcome.
//!
//! Counter values are added to the counters. An increment is not idempotent, so each row is sent
//! alone and without a timestamp, and a row with an unknown outcome goes to the error file.

use super::column::Column;
use super::load::{Loader, WriteOrder, WriteResult};
use super::open::warning;
use super::options::CopyOptions;
use super::outcome::{Interruption, Outcome};
use super::pace::Pacer;
use super::progress::Progress;
use super::reader::{Event, Events, Reader};
use super::rejects::{self, Rejects};
use super::resume::{Checkpoint, CheckpointFile, Prefix};
use super::source::Source;
use super::table::{Destination, Writes, columns_of};
use super::{CopyCommand, qualified};
use crate::errors::ShellError;
use crate::format::escape_controls;
use crate::interrupt::{Deferral, EXIT_INTERRUPTED};
use crate::output::Output;
use crate::session::Session;
use quorate_client::{Client, RequestOptions};
use std::io;
use std::io::IsTerminal;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, Interval, timeout_at};

const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(1);

const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

/// How long an interrupted load waits for the writes that it has begun.
const INTERRUPT_GRACE: Duration = Duration::from_secs(2);

impl Session {
    pub(super) async fn copy_from(
        &mut self,
        client: &Client,
        keyspace: &str,
        command: CopyCommand,
        source: Source,
    ) -> Result<(), ShellError> {
        let table = qualified(keyspace, &command.table);
        let options = command.options.clone();
        let known = columns_of(client, keyspace, &command.table).await?;
        let destination = Destination {
            table: &table,
            ttl_secs: options.ttl_secs,
            is_transactional: client.cluster().is_transactional(keyspace, &command.table),
        };
        if command.file.is_none() && io::stdin().is_terminal() {
            self.output
                .message("[Use \\. on a line by itself to end input]")?;
        }
        let checkpoint = source
            .path()
            .zip(source.bytes())
            .map(|(path, bytes)| Checkpoint {
                source: path.to_owned(),
                bytes,
                rows: 0,
            });
        let name = format!("import_{keyspace}_{}", command.table);
        let rejects_path = options.error_file.clone();
        let rejects_path =
            rejects_path.unwrap_or_else(|| rejects::default_path(&name, options.comment));
        let checkpoint_file =
            CheckpointFile::new(rejects_path.with_file_name(format!("{name}.resume")));
        let resumed = self.resumed_records(&options, checkpoint.as_ref(), &checkpoint_file)?;

        let (size, position) = (source.bytes(), Arc::new(AtomicU64::new(0)));
        let (files, counter) = (source.files(), Arc::clone(&position));
        let opening =
            tokio::task::spawn_blocking(move || source.into_records(counter, &command, &known));
        let opened = opening.await.map_err(|error| task_failed(&error))?;
        let opened = opened.map_err(|reason| ShellError::Command(unreadable(&reason)))?;
        let writes = self
            .prepare_writes(client, destination, &opened.converter.columns, &options)
            .await?;
        for message in &opened.messages {
            self.output.note(&escape_controls(message))?;
        }

        // Ctrl-C also ends the program that writes to a pipe, and its last record may then be cut short.
        if self.reports_interrupts && checkpoint.is_some() {
            self.interrupts.listen_in_script();
        }
        let deferral = self.interrupts.defer();
        let can_resume =
            checkpoint.is_some() && !opened.converter.columns.iter().any(Column::is_counter);
        let first = resumed.max(opened.skip_rows);
        let header = opened.header.map(|header| header.raw);
        let outcome = Outcome {
            prefix: Prefix::starting_at(first),
            rejects: Rejects::new(
                rejects_path,
                opened.dialect,
                options.comment,
                header,
                options.resume,
            ),
            checkpoint: checkpoint.map(|checkpoint| (checkpoint, checkpoint_file)),
            imported: 0,
            parse_errors: 0,
            insert_errors: 0,
            retries: 0,
            bytes: position,
            unfinished: 0,
            progress: Progress::new(size, options.report_every),
            stopped_by: None,
            interruption: None,
            can_resume,
        };
        // MAXROWS counts from SKIPROWS, so that a resumed load ends at the same record.
        let end = options
            .max_rows
            .map_or(u64::MAX, |rows| opened.skip_rows.saturating_add(rows));
        let reader = Reader {
            records: opened.records,
            converter: opened.converter,
            writes: writes.clone(),
            options: options.clone(),
            wanted: first..end,
        };
        let (sender, events) = Events::channel();
        let reading = tokio::task::spawn_blocking(move || reader.run(&sender));
        let loader = Loader {
            client: client.clone(),
            writes,
            options: self.load_options(),
            pacer: Pacer::for_writes(&options, self.settings.request_timeout),
        };
        let outcome = load(
            Arc::new(loader),
            events,
            outcome,
            &options,
            &mut self.output,
            &deferral,
        )
        .await?;
        // An interrupted reader may be waiting for input.
        let read_error = if outcome.interruption.is_some() {
            None
        } else {
            reading.await.map_err(|error| task_failed(&error))?.err()
        };
        self.report(outcome, read_error.as_deref().map(unreadable), first, files)
    }

    /// Prepares the statements and announces the load.
    async fn prepare_writes(
        &mut self,
        client: &Client,
        destination: Destination<'_>,
        columns: &[Column],
        options: &CopyOptions,
    ) -> Result<Writes, ShellError> {
        if options.resume && columns.iter().any(Column::is_counter) {
            return Err(ShellError::command(
                "RESUME cannot be used with counters, because some rows would be counted twice",
            ));
        }
        let writes = Writes::prepare(client, destination, columns).await?;
        let names: Vec<&str> = columns.iter().map(|column| column.name.as_str()).collect();
        self.output.message(&format!(
            "\nStarting copy of {} with columns [{}].",
            destination.table,
            names.join(", ")
        ))?;
        Ok(writes)
    }

    /// Returns the options for the writes of a load. The prepared statement decides idempotence.
    fn load_options(&self) -> RequestOptions {
        RequestOptions {
            receipt: false,
            page_size: None,
            idempotent: None,
            // Each write is routed to a replica, not to the shell's node.
            coordinator: None,
            ..self.request_options()
        }
    }

    /// Returns the number of records that an interrupted load completed, if RESUME is set.
    fn resumed_records(
        &mut self,
        options: &CopyOptions,
        checkpoint: Option<&Checkpoint>,
        file: &CheckpointFile,
    ) -> Result<u64, ShellError> {
        if !options.resume {
            return Ok(0);
        }
        let Some(checkpoint) = checkpoint else {
            return Err(ShellError::command("RESUME cannot be used with STDIN"));
        };
        let saved = file
            .load(&checkpoint.source, checkpoint.bytes)
            .map_err(ShellError::Command)?;
        self.output.message(&match &saved {
            Some(saved) => format!("Resuming after {} rows.", saved.rows),
            None => "No checkpoint was found. The file is loaded from the beginning.".to_owned(),
        })?;
        Ok(saved.map_or(0, |saved| saved.rows))
    }

    /// Prints the summary of a load, and returns an error if any record was not imported.
    fn report(
        &mut self,
        mut outcome: Outcome,
        read_error: Option<String>,
        skipped: u64,
        files: usize,
    ) -> Result<(), ShellError> {
        outcome.progress.finish();
        outcome.rejects.flush()?;
        let is_complete =
            read_error.is_none() && outcome.stopped_by.is_none() && outcome.interruption.is_none();
        if let Some((checkpoint, file)) = &mut outcome.checkpoint {
            checkpoint.rows = outcome.prefix.records();
            let updated = if is_complete {
                file.remove()
            } else {
                file.save(checkpoint)
            };
            if let Err(error) = updated {
                let text = format!(
                    "could not update the checkpoint '{}': {error}",
                    file.path().display()
                );
                self.output.note(&escape_controls(&warning(&text)))?;
                outcome.can_resume = false;
            }
        }
        if outcome.retries > 0 {
            self.output
                .message(&format!("{} requests were retried.", outcome.retries))?;
        }
        // Scripts written for cqlsh match this line.
        self.output.message(&format!(
            "{} rows imported from {files} files in {:.3} seconds ({skipped} skipped).",
            outcome.imported,
            outcome.progress.elapsed().as_secs_f64()
        ))?;
        let errors = [
            read_error,
            outcome.stopped_by.take(),
            outcome.rejects.summary(),
            outcome
                .interruption
                .map(|interruption| interruption.message(outcome.can_resume)),
        ];
        let errors: Vec<String> = errors.into_iter().flatten().collect();
        if errors.is_empty() {
            Ok(())
        } else if outcome.interruption.is_some() {
            // This error ends a script even with `--continue-on-error`.
            self.output.error(&errors.join("\n"))?;
            Err(ShellError::Reported(EXIT_INTERRUPTED))
        } else {
            Err(ShellError::Command(errors.join("\n")))
        }
    }
}

/// Writes the rows that the reader sends. Each group has a task, which waits for room in the pacer's window.
async fn load(
    loader: Arc<Loader>,
    mut events: mpsc::Receiver<(Event, OwnedSemaphorePermit)>,
    mut outcome: Outcome,
    options: &CopyOptions,
    output: &mut Output,
    deferral: &Deferral,
) -> Result<Outcome, ShellError> {
    let requests_max = options.requests_max();
    let mut requests: JoinSet<(OwnedSemaphorePermit, WriteResult)> = JoinSet::new();
    let mut order = WriteOrder::default();
    let mut is_read = false;
    let mut checkpoints = every(CHECKPOINT_INTERVAL);
    let mut updates = every(PROGRESS_INTERVAL);
    // A load can succeed without checkpoints, so a read-only directory is not an error.
    let mut can_checkpoint = true;
    while !(is_read && requests.is_empty() || deferral.is_requested()) {
        let has_capacity = requests.len() < requests_max;
        tokio::select! {
            Some(done) = requests.join_next(), if !requests.is_empty() => {
                let (_permit, result) = done.map_err(|error| task_failed(&error))?;
                outcome.add_result(result)?;
            }
            event = events.recv(), if has_capacity && !is_read => match event {
                Some((Event::Rows(rows), permit)) => {
                    let loader = Arc::clone(&loader);
                    let position = order.enqueue(&rows);
                    outcome.unfinished += rows.len() as u64;
                    requests.spawn(async move { (permit, loader.write(rows, position).await) });
                }
                Some((Event::Invalid { index, raw, reason }, _permit)) => {
                    outcome.add_invalid(index, &raw, &reason)?;
                }
                Some((Event::Blank { index }, _permit)) => outcome.prefix.complete(index),
                Some((Event::Warning(text), _permit)) => {
                    let text = warning(&text);
                    outcome.progress.suspend(|| output.note(&escape_controls(&text)))?;
                }
                None => is_read = true,
            },
            text = loader.pacer.outage_warning() => {
                outcome.progress.suspend(|| output.note(&escape_controls(&text)))?;
            }
            _ = updates.tick() => {
                outcome.stopped_by = outcome.stopped_by.take().or_else(|| loader.pacer.stalled());
                outcome.retries = loader.pacer.retries();
                outcome.show_progress()?;
            }
            _ = checkpoints.tick(), if can_checkpoint => {
                can_checkpoint = outcome.save_checkpoint().is_ok();
            }
        }
        if outcome.stopped_by.is_none() {
            outcome.check_limits(options);
        }
        if outcome.stopped_by.is_some() && !is_read {
            is_read = true;
            events.close();
        }
    }
    if deferral.is_requested() {
        events.close();
        let deadline = Instant::now() + INTERRUPT_GRACE;
        while let Ok(Some(done)) = timeout_at(deadline, requests.join_next()).await {
            let (_permit, result) = done.map_err(|error| task_failed(&error))?;
            outcome.add_result(result)?;
        }
        // The checkpoint does not cover the rows of the abandoned requests, so RESUME writes them again.
        outcome.interruption = Some(Interruption {
            abandoned_requests: requests.len(),
        });
    }
    outcome.retries = loader.pacer.retries();
    Ok(outcome)
}

fn unreadable(reason: &str) -> String {
    format!("could not read the input of COPY: {reason}")
}

fn task_failed(error: &JoinError) -> ShellError {
    ShellError::command(format!("internal error in COPY: {error}"))
}

fn every(period: Duration) -> Interval {
    let mut interval = tokio::time::interval_at(Instant::now() + period, period);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    interval
}
