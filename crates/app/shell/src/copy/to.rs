//! COPY TO: reads several token ranges concurrently and writes their rows as they arrive.
//!
//! Partitions appear in no particular order. The rows of a partition are in clustering order.

use super::encode::{Encoder, Page};
use super::open::warning;
use super::options::CopyOptions;
use super::pace::{Failure, PAGE_ROWS_MIN, Pacer};
use super::progress::{Point, Progress};
use super::retry::is_transient;
use super::{CopyCommand, qualified};
use crate::errors::ShellError;
use crate::format::escape_controls;
use crate::interrupt::EXIT_INTERRUPTED;
use crate::session::Session;
use quorate_client::{Client, ColumnKind, PreparedStatement, QueryResult, RequestOptions, Values};
use quorate_cql::quote_identifier;
use std::fs::File;
use std::io::{BufWriter, IsTerminal, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

/// The number of token ranges for each worker. Small ranges let the workers finish together.
const RANGES_PER_WORKER: u32 = 8;
/// The most values in a page. A null takes almost no space in a response, so the server's limit on its size does not
/// bound the memory of the decoded rows.
const PAGE_VALUES_MAX: usize = 100_000;
/// The number of pages that wait to be written, besides one in each worker. One page can have tens of megabytes.
const QUEUED_PAGES_MAX: usize = 2;

/// A message from a worker.
enum WorkerMessage {
    /// A page and its number of rows.
    Rows { page: Page, rows: u64 },
    /// A range is done.
    Range,
}

impl Session {
    pub(super) async fn copy_to(
        &mut self,
        client: &Client,
        keyspace: &str,
        command: CopyCommand,
    ) -> Result<(), ShellError> {
        let table = qualified(keyspace, &command.table);
        let mut options = command.options.clone();
        let names = command.columns.as_ref().map_or_else(
            || "*".to_owned(),
            |columns| {
                let names: Vec<String> = columns.iter().map(|c| quote_identifier(c)).collect();
                names.join(", ")
            },
        );
        let key = partition_key(client, keyspace, &command.table);
        let is_full_ring = options.begin_token.is_none() && options.end_token.is_none();
        let (cql, ranges) = match key {
            Some(key) => (
                format!("SELECT {names} FROM {table} WHERE token({key}) > ? AND token({key}) <= ?"),
                ranges(&options),
            ),
            None if is_full_ring => (format!("SELECT {names} FROM {table}"), Vec::new()),
            None => {
                return Err(ShellError::command(format!(
                    "BEGINTOKEN and ENDTOKEN cannot be used, because the partition key of {table} is unknown"
                )));
            }
        };
        let statement = client.prepare(&cql).await?;
        let columns: Vec<String> = statement
            .result_columns()
            .iter()
            .map(|column| column.name.clone())
            .collect();
        options.page_rows = page_rows(options.page_rows, columns.len());
        let is_repeated = |name: &&String| columns.iter().filter(|other| other == name).count() > 1;
        if let Some(name) = columns
            .iter()
            .find(is_repeated)
            .filter(|_| !options.is_csv())
        {
            return Err(ShellError::command(format!(
                "column {name} is listed twice"
            )));
        }
        let starting = format!(
            "\nStarting copy of {table} with columns [{}].",
            columns.join(", ")
        );
        let file = if let Some(path) = &command.file {
            let file = File::create(path).map_err(|error| {
                let path = path.display();
                ShellError::command(format!("could not open '{path}' for writing: {error}"))
            })?;
            self.output.message(&starting)?;
            if options.format.is_none() && path.extension().is_some_and(|end| end == "json") {
                let text = "the file is written as CSV. For JSON Lines, specify FORMAT = 'jsonl'.";
                self.output.note(&warning(text))?;
            }
            Some(BufWriter::with_capacity(1 << 20, file))
        } else {
            // Only data goes to standard output.
            self.output.note(&escape_controls(&starting))?;
            None
        };
        let export = Export {
            client: client.clone(),
            request: RequestOptions {
                receipt: false,
                idempotent: Some(true),
                coordinator: None,
                ..self.request_options()
            },
            encoder: Encoder::new(statement.result_columns(), &options),
            pacer: Pacer::for_pages(&options, self.settings.request_timeout),
            table,
            statement,
            options,
            ranges,
            next: AtomicU64::new(0),
        };
        self.export(Arc::new(export), file).await
    }

    /// Runs the workers and writes their rows.
    async fn export(
        &mut self,
        export: Arc<Export>,
        mut file: Option<BufWriter<File>>,
    ) -> Result<(), ShellError> {
        let total = export.parts();
        let mut progress = Progress::new(Some(total), export.options.report_every);
        let (sender, mut pieces) = mpsc::channel(QUEUED_PAGES_MAX);
        let mut workers = JoinSet::new();
        for _ in 0..u64::from(export.options.processes).min(total) {
            let (export, sender) = (Arc::clone(&export), sender.clone());
            workers.spawn(async move { export.work(&sender).await });
        }
        drop(sender);
        let mut point = Point::default();
        let is_terminal = file.as_ref().map_or(self.output.is_terminal(), |file| {
            file.get_ref().is_terminal()
        });
        let write = |out: &mut dyn Write, text: &[u8]| {
            if is_terminal {
                out.write_all(escape_controls(&String::from_utf8_lossy(text)).as_bytes())
            } else {
                out.write_all(text)
            }
        };
        let failed = |cause: String| export.failure(&cause);
        let mut parquet = export.encoder.parquet_writer().map_err(failed)?;
        if is_terminal && parquet.is_some() {
            return Err(export.failure("Parquet cannot be written to a terminal"));
        }
        write(
            writer(&mut self.output, &mut file),
            &export.encoder.header(),
        )?;
        let deferral = self.interrupts.defer();
        loop {
            let piece = tokio::select! {
                piece = pieces.recv() => piece,
                () = deferral.requested() => {
                    progress.finish();
                    writer(&mut self.output, &mut file).flush()?;
                    let text = format!(
                        "The export was interrupted after {} rows, so its output is incomplete.",
                        point.rows
                    );
                    self.output.error(&text)?;
                    return Err(ShellError::Reported(EXIT_INTERRUPTED));
                }
                text = export.pacer.outage_warning() => {
                    progress.suspend(|| self.output.note(&escape_controls(&text)))?;
                    continue;
                }
            };
            let Some(piece) = piece else { break };
            match piece {
                WorkerMessage::Rows { page, rows } => {
                    let bytes = export
                        .encoder
                        .output(page, parquet.as_mut())
                        .map_err(failed)?;
                    point.rows += rows;
                    write(writer(&mut self.output, &mut file), &bytes)?;
                }
                WorkerMessage::Range => point.position += 1,
            }
            point.retries = export.pacer.retries();
            progress.show(point)?;
        }
        while let Some(ended) = workers.join_next().await {
            ended.map_err(|error| ShellError::command(error.to_string()))??;
        }
        progress.finish();
        // A failed export gets no footer, so no reader can mistake it for a complete one.
        if let Some(parquet) = parquet {
            self.warn_of_empty_values(&parquet)?;
            let ending = parquet
                .finish()
                .map_err(|error| failed(error.to_string()))?;
            write(writer(&mut self.output, &mut file), &ending.bytes)?;
            if let Some(part) = ending.oversized {
                let text = format!(
                    "COPY FROM may refuse this file, because {part} is too large. Export fewer rows or columns at a time."
                );
                self.output.note(&warning(&text))?;
            }
        }
        writer(&mut self.output, &mut file).flush()?;
        let text = format!(
            "{} rows exported to 1 files in {:.3} seconds.",
            point.rows,
            progress.elapsed().as_secs_f64()
        );
        if file.is_some() {
            self.output.message(&text)?;
        } else {
            self.output.note(&text)?;
        }
        Ok(())
    }

    fn warn_of_empty_values(
        &mut self,
        parquet: &quorate_parquet::Writer,
    ) -> Result<(), ShellError> {
        for (column, count) in parquet.empty_values() {
            let text = format!(
                "{count} empty values in column {column} were written as null, because Parquet \
                 cannot store them. CSV and JSON Lines keep them."
            );
            self.output.note(&escape_controls(&warning(&text)))?;
        }
        Ok(())
    }
}

fn writer<'w>(
    output: &'w mut crate::output::Output,
    file: &'w mut Option<BufWriter<File>>,
) -> &'w mut dyn Write {
    match file {
        Some(file) => file,
        None => output.stdout(),
    }
}

/// The state that the workers share.
struct Export {
    client: Client,
    statement: PreparedStatement,
    request: RequestOptions,
    encoder: Encoder,
    /// The qualified name of the table.
    table: String,
    options: CopyOptions,
    /// Token ranges, each without its lower bound. If empty, one query reads the whole table.
    ranges: Vec<(i64, i64)>,
    /// The index of the next unclaimed range.
    next: AtomicU64,
    pacer: Pacer,
}

impl Export {
    fn parts(&self) -> u64 {
        (self.ranges.len() as u64).max(1)
    }

    /// Claims and reads ranges until none is left.
    async fn work(&self, pieces: &mpsc::Sender<WorkerMessage>) -> Result<(), ShellError> {
        loop {
            let part = self.next.fetch_add(1, Ordering::Relaxed);
            if part >= self.parts() {
                return Ok(());
            }
            let range = usize::try_from(part).ok();
            let values = match range.and_then(|range| self.ranges.get(range)) {
                Some((after, last)) => Values::positional([*after, *last]),
                None => Values::default(),
            };
            let mut paging_state = None;
            loop {
                let page = self.page(&values, paging_state, part).await?;
                let piece = WorkerMessage::Rows {
                    rows: page.rows.len() as u64,
                    page: self
                        .encoder
                        .prepare(page.rows)
                        .map_err(|cause| self.failure(&cause))?,
                };
                if pieces.send(piece).await.is_err() {
                    return Ok(());
                }
                paging_state = page.paging_state;
                if paging_state.is_none() {
                    break;
                }
            }
            if pieces.send(WorkerMessage::Range).await.is_err() {
                return Ok(());
            }
        }
    }

    /// Reads a page, and retries after transient failures. Pages are smaller while the cluster is slow.
    #[expect(
        clippy::result_large_err,
        reason = "a failure is rare, and is moved only a few times"
    )]
    async fn page(
        &self,
        values: &Values,
        paging_state: Option<bytes::Bytes>,
        seed: u64,
    ) -> Result<QueryResult, Failure> {
        let read = |rows| {
            let options = RequestOptions {
                page_size: Some(rows),
                paging_state: paging_state.clone(),
                ..self.request.clone()
            };
            self.client
                .execute_prepared(&self.statement, values.clone(), options)
        };
        self.pacer
            .send(self.options.page_rows, seed, is_transient, read)
            .await
    }

    fn failure(&self, cause: &str) -> ShellError {
        ShellError::command(format!("could not export {}: {cause}", self.table))
    }
}

/// Returns the page size for a table with this many columns.
fn page_rows(requested: u32, columns: usize) -> u32 {
    let rows_max = (PAGE_VALUES_MAX / columns.max(1)).max(PAGE_ROWS_MIN as usize);
    requested.min(rows_max as u32)
}

/// Returns the partition key as arguments of `token`. Returns `None` for system tables, which
/// cannot be read by token, and for tables that are not in the driver's view of the cluster.
fn partition_key(client: &Client, keyspace: &str, table: &str) -> Option<String> {
    if keyspace == "system" || keyspace.starts_with("system_") {
        return None;
    }
    let view = client.cluster();
    let columns = &view.table(keyspace, table)?.columns;
    let key: Vec<String> = columns
        .iter()
        .filter(|column| column.kind == ColumnKind::PartitionKey)
        .map(|column| quote_identifier(&column.name))
        .collect();
    (!key.is_empty()).then(|| key.join(", "))
}

/// Splits the requested tokens into ranges of equal size.
fn ranges(options: &CopyOptions) -> Vec<(i64, i64)> {
    let begin = i128::from(options.begin_token.unwrap_or(i64::MIN));
    let end = i128::from(options.end_token.unwrap_or(i64::MAX));
    let count = i128::from(options.processes * RANGES_PER_WORKER);
    if begin >= end {
        return vec![(begin as i64, begin as i64)];
    }
    let count = count.min(end - begin);
    let bound = |index: i128| (begin + (end - begin) * index / count) as i64;
    (0..count)
        .map(|index| (bound(index), bound(index + 1)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn between(begin: Option<i64>, end: Option<i64>, processes: u32) -> Vec<(i64, i64)> {
        ranges(&CopyOptions {
            begin_token: begin,
            end_token: end,
            processes,
            ..CopyOptions::default()
        })
    }

    #[test]
    fn ranges_cover_every_token_once() {
        let all = between(None, None, 4);
        assert_eq!(all.len(), 32);
        assert_eq!(all.first().unwrap().0, i64::MIN);
        assert_eq!(all.last().unwrap().1, i64::MAX);
        assert!(all.windows(2).all(|pair| pair[0].1 == pair[1].0));
        assert!(all.iter().all(|(after, last)| after < last));
    }

    #[test]
    fn many_columns_make_short_pages() {
        let sizes = [5, 1_000, 60_000].map(|columns| page_rows(1_000, columns));
        assert_eq!(sizes, [1_000, 100, 10]);
    }

    #[test]
    fn few_tokens_make_few_ranges() {
        assert_eq!(between(Some(5), Some(8), 4), [(5, 6), (6, 7), (7, 8)]);
        assert_eq!(between(Some(8), Some(5), 1), [(8, 8)], "an empty range");
    }
}
