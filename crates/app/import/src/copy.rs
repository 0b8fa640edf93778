//! Copies one table: reads its pages, converts them, passes them to a sink and records the progress.

mod report;

use crate::checkpoint::{Checkpoint, Counts, TableState};
use crate::context::{Context, now_micros};
use crate::scan::Scanner;
use crate::sink::Sink;
use anyhow::{Context as _, ensure};
use quorate_cassandra::Page;
use quorate_import_rules::cut_over::newest_loaded;
use quorate_import_rules::schema::SourceTable;
use quorate_import_rules::{Layout, Rules, convert};
use quorate_types::TokenRange;
pub(crate) use report::{Report, TableReport};
use std::cell::RefCell;
use std::time::Instant;

/// Cassandra's paging state counts rows down from this number, and the result ends without an error at zero.
const RESULT_ROWS_MAX: u64 = i32::MAX as u64;

/// Copies the part of a table that neither the checkpoint nor the sink records as complete.
pub(crate) async fn copy_table(
    cx: &Context,
    table: &SourceTable,
    rules: Rules,
    sink: &impl Sink,
    checkpoint: Option<&Checkpoint>,
) -> anyhow::Result<TableReport> {
    let (layout, started) = (Layout::new(table), Instant::now());
    let copy = TableCopy {
        cx,
        name: table.schema.full_name(),
        scanner: Scanner::new(cx, table).await?,
        layout,
        rules,
        sink,
        checkpoint,
        unsaved_state: RefCell::default(),
    };
    let missing = sink.missing();
    let ranges = copy.scanner.ranges().into_iter();
    let ranges: Vec<_> = ranges
        .flat_map(|range| {
            missing
                .iter()
                .filter_map(move |part| range.intersection(*part))
        })
        .collect();
    let (positions, before) = copy.state(|state| (state.begin(&ranges), state.counts()));
    if !positions.is_empty() {
        Box::pin(
            copy.scanner
                .resume("copying", &positions, |range| copy.copy_range(range)),
        )
        .await?;
    }
    let after = copy.state(|state| state.counts());
    Ok(TableReport {
        table: copy.name,
        rows: after.rows - before.rows,
        bytes: after.bytes - before.bytes,
        seconds: started.elapsed().as_secs_f64(),
        earlier_rows: before.rows,
        rejected: after.rejected,
        kept: 0,
        estimates: after.estimates,
    })
}

struct TableCopy<'a, S> {
    cx: &'a Context,
    name: String,
    scanner: Scanner<'a>,
    layout: Layout,
    rules: Rules,
    sink: &'a S,
    checkpoint: Option<&'a Checkpoint>,
    /// The progress, if there is no checkpoint.
    unsaved_state: RefCell<TableState>,
}

impl<S: Sink> TableCopy<'_, S> {
    fn state<T>(&self, change: impl FnOnce(&mut TableState) -> T) -> T {
        match self.checkpoint {
            Some(checkpoint) => checkpoint.table(&self.name, change),
            None => change(&mut self.unsaved_state.borrow_mut()),
        }
    }

    async fn copy_range(&self, range: TokenRange) -> anyhow::Result<()> {
        let has_ttls = |page: &Page| convert(&self.layout, self.rules, &page.rows).has_ttls;
        let (mut cursor, mut rows) = self.state(|state| state.cursor(range));
        loop {
            let (page, unreadable) = self.scanner.fresh_page(&mut cursor, has_ttls).await?;
            // As for a rejected row, this precedes the write to the sink.
            if let Some(partition) = &unreadable {
                let rejects = &self.cx.rejects;
                rejects.add(&self.name, &partition.key, &partition.reason)?;
            }
            let mut counts = self.store(range, page).await?;
            counts.rejected += u64::from(unreadable.is_some());
            rows += counts.rows;
            ensure!(
                cursor.paging_state().is_some() || rows != RESULT_ROWS_MAX,
                "token range {range} of {} has more rows than the source returns for one query; use --restart with a higher --concurrency",
                self.name
            );
            self.state(|state| state.advance(&cursor, counts));
            if let Some(checkpoint) = self.checkpoint {
                checkpoint.save_if_due()?;
            }
            if cursor.is_finished() {
                return self.sink.finish_range(range).await;
            }
        }
    }

    /// Writes a page to the sink, and records its rejected rows.
    async fn store(&self, range: TokenRange, page: Page) -> anyhow::Result<Counts> {
        let converted = convert(&self.layout, self.rules, &page.rows);
        let (rows, bytes) = (page.rows.len() as u64, page.bytes as u64);
        drop(page);
        // These come first, because a sink that resumes on its own does not ask for a stored page again.
        for row in &converted.rejected {
            self.cx.rejects.add(&self.name, &row.key, &row.reason)?;
        }
        let refused = self.sink.write(range, &converted.rows).await?;
        for refusal in &refused {
            let row = converted
                .rows
                .get(refusal.row)
                .context("the target rejected a row that was not sent")?;
            self.cx.rejects.add(
                &self.name,
                &self.layout.describe_key(&row.key),
                &refusal.reason,
            )?;
        }
        Ok(Counts {
            rows,
            bytes,
            rejected: (converted.rejected.len() + refused.len()) as u64,
            estimates: converted.estimates,
            newest: newest_loaded(&self.layout, self.rules, &converted.rows, now_micros()),
        })
    }
}
