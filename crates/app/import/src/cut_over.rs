//! Refuses a run that could undo writes to the target, if those are newer than the source's last. [`CutOverCheck`] has
//! the rules.

use crate::args::CassandraArgs;
use crate::checkpoint::TableState;
use crate::context::{Context, now_micros};
use crate::scan::Scanner;
use crate::source_rows::SourceRows;
use crate::target::{TargetQuery, has_rows};
use crate::verify::{MergedScan, OVERWRITE_ADVICE};
use anyhow::{Context as _, Result, bail};
use bytes::Bytes;
use quorate_cassandra::ErrorKind;
use quorate_client::Client;
use quorate_import_rules::cut_over::{CheckedTable, CutOverCheck, Deletions, newest_write};
use quorate_import_rules::schema::SourceTable;
use quorate_import_rules::{Decoder, Layout};
use quorate_query::LoadRow;
use quorate_types::TokenRange;
use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The most rows in a page of the target, when only the target is scanned.
const PAGE_ROWS: u32 = 1_000;
/// The number of the newest rows in such a page that may be looked up in the source.
const LOOKUPS_PER_PAGE: usize = 16;

/// A run that can undo writes to the target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    Fix,
    Restart,
    Resume,
}

/// The check before one run.
pub(crate) struct Guard<'a> {
    pub(crate) cx: &'a Context,
    pub(crate) args: &'a CassandraArgs,
    pub(crate) client: &'a Client,
    /// The time of the first run, if there is a checkpoint.
    pub(crate) boundary: Option<i64>,
    /// The progress of the earlier runs.
    pub(crate) states: BTreeMap<String, TableState>,
}

impl<'a> Guard<'a> {
    /// Fails if the target has newer writes than the source. For [`Action::Fix`], returns the time of the source's last
    /// write, unless the source still receives writes or the operator has waived the check.
    pub(crate) async fn check(&self, action: Action) -> Result<Option<i64>> {
        let (cx, tables) = (self.cx, &self.cx.schema.tables);
        let is_resumed = tables.iter().any(|table| self.is_unfinished(table));
        if self.args.copy.overwrite_newer || action == Action::Resume && !is_resumed {
            return Ok(None);
        }
        let existing = self.existing_tables().await?;
        if action != Action::Fix && existing.iter().all(|(_, has_rows)| !has_rows) {
            return Ok(None);
        }
        let started = cx.now().await?;
        let rules = cx.rules(self.boundary.unwrap_or(started));
        let check = &RefCell::new(CutOverCheck::new(rules, started));
        for table in tables {
            let newest = self.newest_copied(table);
            check.borrow_mut().add_copy(&Layout::new(table), newest);
        }
        let mut scans = Vec::new();
        for (table, has_rows) in existing {
            let deletions = self.deletions(action, table, has_rows);
            scans.push(Box::pin(self.prepare(table, scans.len(), deletions)).await?);
        }

        // A resumed copy reads the whole source only to confirm a suspicion, or it would lose what it has saved.
        if action == Action::Resume {
            for scan in &scans {
                let read = |range| scan.read_target(check, range);
                Box::pin(scan.source.for_each_range("checking", read)).await?;
            }
            if check.borrow().suspects().is_empty() {
                return Ok(None);
            }
        }
        for scan in &scans {
            let read = |range| scan.read_both(check, range);
            Box::pin(scan.source.for_each_range("checking", read)).await?;
        }
        Box::pin(self.confirm(action, &scans, check)).await?;
        let check = check.borrow();
        Ok((!check.is_source_live()).then(|| check.source_last()))
    }

    /// Fails if a suspect remains after the time that a dual write can take.
    async fn confirm(
        &self,
        action: Action,
        scans: &[TableScan<'_>],
        check: &RefCell<CutOverCheck>,
    ) -> Result<()> {
        let suspects = check.borrow_mut().take_suspects();
        if !suspects.is_empty() {
            tokio::time::sleep(self.args.verification.recheck_delay).await;
        }
        for suspect in &suspects {
            if let Some(scan) = scans.get(suspect.table) {
                // The target's row is not read again: its deletion since would be one more newer write.
                let target = suspect.target.as_ref();
                scan.look_up(check, &suspect.key, target).await?;
            }
        }
        let remaining = check.borrow().suspects();
        if let Some(suspect) = remaining.first()
            && let Some(scan) = scans.get(suspect.table)
        {
            let action = match action {
                Action::Fix => "--fix",
                Action::Restart => "--restart",
                Action::Resume => "continuing the unfinished copy",
            };
            bail!(
                "the target has changes that are newer than the source's last write, as in the row of {} with {}, and {action} could undo them. Nothing was changed. {OVERWRITE_ADVICE}",
                scan.name,
                scan.table.layout.describe_key(&suspect.key)
            );
        }
        Ok(())
    }

    fn state(&self, table: &SourceTable) -> Option<&TableState> {
        let state = self.states.get(&table.schema.full_name())?;
        state.is_registered().then_some(state)
    }

    fn newest_copied(&self, table: &SourceTable) -> i64 {
        self.state(table).map_or(0, |state| state.counts().newest)
    }

    fn is_unfinished(&self, table: &SourceTable) -> bool {
        self.state(table).is_some_and(|state| !state.prefers_target)
    }

    /// Returns the selected tables that exist in the target, each with whether it has rows there.
    async fn existing_tables(&self) -> Result<Vec<(&'a SourceTable, bool)>> {
        let cx = self.cx;
        let mut existing = Vec::new();
        for table in &cx.schema.tables {
            let name = table.schema.full_name();
            if !cx.schema.missing_tables.contains(&name) {
                let found = has_rows(cx, self.client, &Layout::new(table))
                    .await
                    .with_context(|| format!("cannot read {name}"))?;
                existing.push((table, found));
            }
        }
        Ok(existing)
    }

    fn deletions(&self, action: Action, table: &SourceTable, has_rows: bool) -> Deletions {
        // `--restart` is the way to fill a table that was truncated in the target.
        if !has_rows || self.is_unfinished(table) {
            return Deletions::Ignored;
        }
        match action {
            Action::Resume => Deletions::Ignored,
            // Other deletions are safe from a fix, whose timestamps do not exceed the source's last.
            Action::Fix => Deletions::Counters,
            Action::Restart if self.state(table).is_some() => Deletions::Lists,
            // A new checkpoint gives the present time to all data without a write time.
            Action::Restart => Deletions::Untimed,
        }
    }

    async fn prepare(
        &self,
        table: &'a SourceTable,
        index: usize,
        deletions: Deletions,
    ) -> Result<TableScan<'a>> {
        let cx = self.cx;
        let timed = Layout::new(table).with_counter_times();
        let query = timed.range_query();
        let layout = match cx.source.prepare(&table.schema.keyspace, &query).await {
            Err(error) if error.kind == ErrorKind::Invalid => Layout::new(table),
            // The scanner reports any other error.
            Ok(_) | Err(_) => timed.clone(),
        };
        Ok(TableScan {
            cx,
            name: table.schema.full_name(),
            source: Scanner::with_layout(cx, table, layout.clone()).await?,
            source_rows: SourceRows::prepare(cx, table, layout.clone()).await?,
            target: TargetQuery::prepare(cx, self.client, &timed, Layout::range_query).await?,
            table: CheckedTable {
                index,
                layout,
                is_unfinished: self.is_unfinished(table),
                deletions,
                newest_copied: self.newest_copied(table),
            },
        })
    }
}

/// Passes the rows of one table to the check, until that has seen a live source.
struct TableScan<'a> {
    cx: &'a Context,
    name: String,
    table: CheckedTable,
    source: Scanner<'a>,
    source_rows: SourceRows<'a>,
    target: TargetQuery<'a>,
}

impl TableScan<'_> {
    async fn read_both(&self, check: &RefCell<CutOverCheck>, range: TokenRange) -> Result<()> {
        let mut rows = MergedScan::new(&self.table.layout, &self.source, &self.target, range);
        while !check.borrow().is_source_live() {
            let (source, target) = rows.next().await?;
            if source.is_none() && target.is_none() {
                break;
            }
            check
                .borrow_mut()
                .observe(&self.table, source.as_ref(), target.as_ref(), now_micros());
        }
        Ok(())
    }

    /// Scans the target, and looks up only its newest rows in the source.
    async fn read_target(&self, check: &RefCell<CutOverCheck>, range: TokenRange) -> Result<()> {
        let layout = &self.target.layout;
        let page_rows = self.source.page_rows_max().min(PAGE_ROWS);
        let mut decoder = Decoder::new(layout);
        let mut paging_state = None;
        while !check.borrow().is_source_live() {
            let bounds = vec![range.start().into(), range.end().value().into()];
            let (page, next) = self
                .target
                .page(bounds, page_rows, paging_state.take())
                .await?;
            let mut rows = decoder.rows(&page)?;
            rows.sort_by_cached_key(|row| Reverse(newest_write(row)));
            for row in rows.iter().take(LOOKUPS_PER_PAGE) {
                let is_relevant = check.borrow().is_relevant(&self.table, row);
                if is_relevant {
                    Box::pin(self.look_up(check, &row.key, Some(row))).await?;
                }
            }
            let progress = &self.cx.progress;
            if next.is_none() {
                progress.advance(range, range.end().value(), page.len(), 0);
                break;
            }
            if let Some(token) = page.last().and_then(|row| layout.token(row)) {
                progress.advance(range, token, page.len(), 0);
            }
            paging_state = next;
        }
        Ok(())
    }

    async fn look_up(
        &self,
        check: &RefCell<CutOverCheck>,
        key: &[Bytes],
        target: Option<&LoadRow>,
    ) -> Result<()> {
        let source = self.source_rows.get(key).await?;
        check
            .borrow_mut()
            .observe(&self.table, source.as_ref(), target, now_micros());
        Ok(())
    }
}
