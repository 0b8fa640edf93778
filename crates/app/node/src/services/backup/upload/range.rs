//! Uploads one token range: only the changed rows where the previous backup can be continued, and otherwise all rows.

use super::snapshot::check_needs_no_snapshot;
use super::sources::{Sources, Visits};
use super::{BackupTask, Finished, TABLE_WORK_MIN, share, version};
use crate::World;
use crate::services::backup::proposals::{complete_proposals, has_undecided_write};
use crate::services::backup::{BackupError, RETRY_PAUSE, Worker};
use crate::services::repair::session::incremental::Cursors;
use crate::services::repair::session::{RepairSession, RepairTrigger};
use futures_util::future::join_all;
use quorate_backup::{Part, PartCursors, Patch, PatchBudget, TableBackup};
use quorate_cluster::{Level, SavedTable};
use quorate_data::{DataReply, Position, ReadTarget, Slice};
use quorate_repair::is_full_pass_due;
use quorate_repository::{BackupWriter, OpenRange};
use quorate_types::{HostId, NowInSeconds, TableId, Token, TokenRange};

/// The number of attempts to read the changes of a part while replicas fail or return, before all its rows are read.
const PATCH_ATTEMPTS: u32 = 3;
/// The number of attempts to read a page, before the unfinished part is given up.
const PAGE_ATTEMPTS: u32 = 3;

/// The upload of a range that has a single replica set.
pub(super) struct RangeUpload<'j, W: World> {
    pub(super) worker: &'j Worker<W>,
    pub(super) task: &'j BackupTask<'j>,
    pub(super) table: &'j SavedTable,
    pub(super) range: TokenRange,
}

/// The changes of a part since the previous backup.
struct Continuation {
    changes: Patch,
    cursors: PartCursors,
    all_replicas: bool,
}

impl<'j, W: World> RangeUpload<'j, W> {
    pub(super) async fn run<'a>(
        &self,
        writer: &mut BackupWriter<'a>,
        finished: &mut Finished,
        mut previous: Option<&'a TableBackup>,
    ) -> Result<(), BackupError> {
        let table = version(self.table);
        let parts: &[Part] = previous.map_or(&[], |saved| &saved.parts);
        let mut done = self.range.start();
        for old in parts {
            let Some((range, cursors)) = self.continuable(old) else {
                continue;
            };
            let read = Box::pin(self.read_continuation(old, range, cursors));
            let Some(new) = writer.alongside(read).await? else {
                continue;
            };
            let changes = Some(new.changes).filter(|changes| !changes.is_empty());
            if !writer
                .continue_part((table, old), changes, Some(new.cursors), new.all_replicas)
                .await?
            {
                previous = None;
                break;
            }
            self.worker
                .progress
                .advance(share(self.worker.weight(self.table), range), 0);
            self.flush_if_due(writer, finished).await?;
            if done < old.start
                && let Some(skipped) = TokenRange::new(done, Token::new(old.start))
            {
                self.upload_all(writer, finished, skipped, previous).await?;
            }
            done = old.end;
        }
        match TokenRange::new(done, self.range.end()) {
            Some(rest) => self.upload_all(writer, finished, rest, previous).await,
            None => Ok(()),
        }
    }

    /// Returns the range and cursors of a part of the previous backup, if this upload may continue it.
    fn continuable<'a>(&self, old: &'a Part) -> Option<(TokenRange, &'a PartCursors)> {
        let (range, cursors) = (
            TokenRange::new(old.start, Token::new(old.end))?,
            old.cursors.as_ref()?,
        );
        let (read_at, now) = (
            NowInSeconds(cursors.read_secs),
            NowInSeconds(self.task.started_secs),
        );
        let is_usable = self.range.intersection(range) == Some(range)
            && !old.chunks.is_empty()
            && self.uses_journals()
            && (cursors.has_all_tombstones() || !self.records_all_tombstones())
            && !is_full_pass_due(self.table.id, self.range, read_at, now);
        is_usable.then_some((range, cursors))
    }

    fn uses_journals(&self) -> bool {
        let context = self.worker.context();
        self.worker.weight(self.table) - TABLE_WORK_MIN >= context.config.patched_table_bytes_min
            && (self.copy().is_none()
                || context.current_metadata().level >= Level::SNAPSHOT_CURSORS)
    }

    /// Returns the copy of the job's snapshot, if the rows are read from one.
    fn copy(&self) -> Option<TableId> {
        Some(self.task.snapshot?.copies.get(&self.table.id)?.id)
    }

    /// **OV2**: a tombstone that may be purged still covers the late writes that a replay applies.
    fn reads_all_tombstones(&self) -> bool {
        let metadata = self.worker.context().current_metadata();
        metadata.backups.archive_in(self.task.repository).is_some()
    }

    /// Returns whether parts must have all tombstones and record that. Below the level, no part could be continued.
    fn records_all_tombstones(&self) -> bool {
        self.worker.context().current_metadata().level >= Level::PART_TOMBSTONES
            && self.reads_all_tombstones()
    }

    /// Reads the changes of a part, and starts over if a replica fails or returns meanwhile. Returns `None` if all rows
    /// must be read.
    async fn read_continuation(
        &self,
        old: &Part,
        range: TokenRange,
        cursors: &PartCursors,
    ) -> Result<Option<Continuation>, BackupError> {
        for _ in 0..PATCH_ATTEMPTS {
            let mut sources = self.begin().await?;
            if let Some(since) = sources.previous_visits(cursors)
                && let Some(changes) = self.read_changes(old, range, &since, &mut sources).await?
            {
                // A later backup needs the journal of each replica that has caused a row to be replaced.
                let visits = self.end(&sources, &since).await;
                if visits.len() == sources.count() {
                    return Ok(Some(Continuation {
                        changes,
                        cursors: sources.continued_cursors(cursors, &visits),
                        all_replicas: sources.are_all,
                    }));
                }
            } else {
                // A journal also fails to answer if its replica has just died, which a new session shows.
                self.session(&mut sources)?;
                if sources.are_steady() {
                    break;
                }
            }
        }
        Ok(None)
    }

    /// Reads the rows that have changed since a part was stored. Returns `None` if they are unknown or too many.
    ///
    /// The journals of a snapshot's table also list the writes since the snapshot. Those rows are read from the snapshot
    /// like the others, so the result is the same.
    async fn read_changes(
        &self,
        old: &Part,
        range: TokenRange,
        since: &Visits,
        sources: &mut Sources,
    ) -> Result<Option<Patch>, BackupError> {
        let (mut patch, mut left, mut budget) =
            (Patch::default(), Some(range), PatchBudget::of(old));
        while let Some(rest) = left {
            let session = self.session(sources)?.0;
            let journals = self.session_of(self.table.id, session.hosts.clone());
            let Some(changes) = journals.changes(rest, since).await else {
                return Ok(None);
            };
            for ((token, key), change) in &changes.partitions {
                // The unchanged rows would lose the writes of the absent replica, and its return would not restore them.
                if change.is_widened && !sources.are_all {
                    return Ok(None);
                }
                patch.replace(*token, key, &change.slices);
                budget.list(key, &change.slices);
            }
            let (target, mut after, mut is_read) =
                (changes.target(), None, changes.partitions.is_empty());
            while !is_read && !budget.is_exceeded() {
                let page = self.read_page(&target, after, sources).await?;
                budget.spend(page.bytes());
                self.worker.progress.advance(0, page.bytes() as u64);
                self.pace(page.bytes()).await;
                patch.add(page.partitions);
                after = page.stopped_at;
                is_read = after.is_none();
            }
            left = TokenRange::new(changes.range.end().value(), range.end());
            budget.end_page(left.map_or(0.0, |left| left.fraction() / changes.range.fraction()));
            if budget.is_exceeded() || !sources.are_steady() {
                return Ok(None);
            }
            // Only the absent replica may have all rows of an undecided write. Replacing some of them would split it.
            if self.copy().is_some() && !sources.are_all {
                let tokens: Vec<Token> = changes.partitions.keys().map(|key| key.0).collect();
                if has_undecided_write(&session, &tokens).await? {
                    return Ok(None);
                }
            }
        }
        Ok(Some(patch))
    }

    async fn upload_all<'a>(
        &self,
        writer: &mut BackupWriter<'a>,
        finished: &mut Finished,
        range: TokenRange,
        previous: Option<&'a TableBackup>,
    ) -> Result<(), BackupError> {
        let mut open = OpenRange::reusing(version(self.table), range, previous);
        let (weight, target) = (self.worker.weight(self.table), ReadTarget::Range(range));
        let mut sources = writer.alongside(self.begin()).await?;
        if self.copy().is_some() {
            let session = self.session(&mut sources)?.0;
            if !sources.are_all {
                writer
                    .alongside(Box::pin(complete_proposals(&session, range)))
                    .await?;
            }
        }
        let mut after = None::<Position>;
        loop {
            self.flush_if_due(writer, finished).await?;
            let read = Box::pin(self.read_page(&target, after.clone(), &mut sources));
            let page = writer.alongside(read).await?;
            let bytes = page.bytes();
            let cursors = if page.stopped_at.is_none() || open.may_end_part(bytes) {
                let visits = writer.alongside(self.end(&sources, &Visits::new())).await;
                sources.new_cursors(self.task.started_secs, &visits)
            } else {
                None
            };
            open.set_cursors(cursors);
            writer
                .push(&mut open, page.partitions, sources.are_all)
                .await?;
            let start = after.map_or(range.start(), |after| after.token.value());
            let end = page
                .stopped_at
                .as_ref()
                .map_or(range.end(), |end| end.token);
            let covered = TokenRange::new(start, end).map_or(0, |covered| share(weight, covered));
            self.worker.progress.advance(covered, bytes as u64);
            after = page.stopped_at;
            if after.is_none() {
                return Ok(writer.end_range(open).await?);
            }
            writer.alongside(self.pace(bytes)).await;
        }
    }

    async fn flush_if_due(
        &self,
        writer: &mut BackupWriter<'_>,
        finished: &mut Finished,
    ) -> Result<(), BackupError> {
        if writer.needs_flush() {
            self.worker.flush(writer, finished).await?;
            self.worker.progress.clear_obstacle();
        }
        Ok(())
    }

    async fn pace(&self, bytes: usize) {
        let context = self.worker.context();
        let pause = context.latencies.pace(context.now(), bytes);
        if !pause.is_zero() {
            context.world.sleep(pause).await;
        }
    }

    /// Takes the replicas' cursors before the first page.
    async fn begin(&self) -> Result<Sources, BackupError> {
        let mut sources = Sources::new(self.records_all_tombstones());
        if self.uses_journals() {
            let hosts = self.session(&mut sources)?.0.hosts;
            sources.before = self.cursors(self.table.id, &hosts).await;
            if let Some(copy) = self.copy() {
                sources.exported = Some(self.cursors(copy, &hosts).await);
            }
        }
        Ok(sources)
    }

    /// Returns the visits for the pages that have been read. These hold the changes after `since`, or else all rows.
    async fn end(&self, sources: &Sources, since: &Visits) -> Visits {
        let hosts: Vec<HostId> = sources.before.keys().copied().collect();
        sources.visits(&self.cursors(self.table.id, &hosts).await, since)
    }

    /// Returns the cursors of those replicas that answer and have one.
    async fn cursors(&self, table: TableId, hosts: &[HostId]) -> Cursors {
        let mut calls = Vec::new();
        for host in hosts {
            let session = self.session_of(table, vec![*host]);
            calls.push(async move { session.cursors().await });
        }
        let replies = join_all(calls).await;
        replies.into_iter().flatten().flatten().collect()
    }

    async fn read_page(
        &self,
        target: &ReadTarget,
        after: Option<Position>,
        sources: &mut Sources,
    ) -> Result<DataReply, BackupError> {
        for _ in 1..PAGE_ATTEMPTS {
            match self.try_page(target, after.clone(), sources).await {
                Err(BackupError::Unavailable(_)) => {
                    self.worker.context().world.sleep(RETRY_PAUSE).await;
                }
                page => return page,
            }
        }
        self.try_page(target, after, sources).await
    }

    async fn try_page(
        &self,
        target: &ReadTarget,
        after: Option<Position>,
        sources: &mut Sources,
    ) -> Result<DataReply, BackupError> {
        let (session, replicas) = self.session(sources)?;
        let mut command = session.command(target.clone());
        // This leaves out the hidden rows that hold the idempotency keys of counter updates.
        (command.slices, command.after) = (vec![Slice::everything()], after);
        if self.reads_all_tombstones() {
            command.purge_before_secs = 0;
        } else {
            sources.has_all_tombstones = false;
        }
        match Box::pin(session.read_merged(&command)).await {
            Err(failure) if failure.is_corruption() && replicas == 1 => {
                Err(BackupError::Replica(failure.message))
            }
            page => Ok(page?),
        }
    }

    /// Returns a session of the replicas to read now, and the number of all replicas.
    fn session(&self, sources: &mut Sources) -> Result<(RepairSession<'j, W>, usize), BackupError> {
        let (context, table, range) = (self.worker.context(), self.table, self.range);
        let metadata = context.current_metadata();
        let placement = self.task.placement(&metadata, table);
        let is_undivided = placement
            .ranges()
            .iter()
            .any(|whole| whole.intersection(range) == Some(range));
        let replicas = placement
            .replicas_in(table.id, range.end())
            .filter(|_| is_undivided && self.task.can_read(&metadata, table));
        let replicas = replicas.ok_or(BackupError::Interrupted)?;
        if self.task.snapshot_of(table).is_none() {
            check_needs_no_snapshot(&metadata, table, self.worker.id)?;
        }
        let hosts = self.worker.sources(self.task, table, &replicas)?;
        if !hosts.contains(&context.me()) || context.fence.covers(table.id) {
            return Err(BackupError::Interrupted);
        }
        sources.record(&hosts, replicas.natural.len());
        let session = RepairSession {
            epoch: metadata.epoch,
            ..self.session_of(self.copy().unwrap_or(table.id), hosts)
        };
        Ok((session, replicas.natural.len()))
    }

    fn session_of(&self, table: TableId, hosts: Vec<HostId>) -> RepairSession<'j, W> {
        RepairSession {
            comparer: &self.worker.service.comparer,
            table,
            epoch: self.worker.context().epoch(),
            hosts,
            read_only: Vec::new(),
            trigger: RepairTrigger::Requested,
        }
    }
}
