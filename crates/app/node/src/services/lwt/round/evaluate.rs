//! Evaluates the conditions of a round's requests on the rows that were read (step C5).

use super::{Item, RoundContext, RoundError, RoundReply, Rounds};
use crate::World;
use quorate_data::key::header_suffix;
use quorate_data::memory::MemoryTable;
use quorate_data::read::MergedRead;
use quorate_data::register::{Answer, LwtOutcome, LwtOutcomes, Wish};
use quorate_data::{DataReply, Entry, EntryKind, Mutation, ReadCommand, Row, partition};
use quorate_lwt::{Known, Promises};
use quorate_types::{RequestError, WriteTimestamp};

/// The evaluation of a round's requests in order. Each request sees the writes of those before it.
pub(super) struct Evaluation<'j, W: World> {
    pub(super) rounds: &'j Rounds<W>,
    pub(super) round_context: &'j RoundContext,
    pub(super) promises: Promises<'j>,
    pub(super) merged: &'j [MergedRead],
    pub(super) commands: &'j [ReadCommand],
    pub(super) table: MemoryTable,
    pub(super) judged: LwtOutcomes,
    pub(super) rows: Mutation,
}

impl<W: World> Evaluation<'_, W> {
    /// Evaluates all requests. Their timestamps follow `before`, one microsecond apart.
    pub(super) fn judge(
        &mut self,
        items: &[Item<'_>],
        before: u64,
    ) -> Result<Vec<RoundReply>, RoundError> {
        let (undecided, _) = self.promises.open_changes();
        for item in items.iter().filter(|item| item.conditional.is_some()) {
            for read in &item.reads {
                if let Some(merged) = self.merged.get(*read) {
                    let partitions = merged.reply.partitions.iter();
                    let entries = partitions.flat_map(|partition| &partition.entries);
                    let is_row = |entry: &&Entry| {
                        EntryKind::of_suffix(&entry.suffix) != Some(EntryKind::Register)
                    };
                    self.show(entries.filter(is_row).cloned().collect());
                }
            }
        }
        if let Some(undecided) = undecided {
            self.show(undecided.entries.clone());
        }
        let mut said = Vec::with_capacity(items.len());
        for (index, item) in items.iter().enumerate() {
            let micros = before + 1 + index as u64;
            let timestamp = i64::try_from(micros).unwrap_or(i64::MAX);
            let timestamp = WriteTimestamp::saturating(timestamp);
            said.push(self.evaluate_one(index, item, undecided.is_some(), timestamp)?);
        }
        Ok(said)
    }

    fn show(&mut self, entries: Vec<Entry>) {
        let mut shown = Mutation {
            entries,
            key: self.rows.key.clone(),
            ..self.rows
        };
        let is_range =
            |entry: &Entry| EntryKind::of_suffix(&entry.suffix) == Some(EntryKind::RangeTombstone);
        if shown.entries.iter().any(is_range) {
            // Replies omit the marker that readers need to find range tombstones.
            let mark = Row {
                has_range_tombstones: true,
                ..Row::default()
            };
            shown.insert(header_suffix(), &mark);
        }
        self.table.apply(&shown);
    }

    fn evaluate_one(
        &mut self,
        index: usize,
        item: &Item<'_>,
        is_open: bool,
        timestamp: WriteTimestamp,
    ) -> Result<RoundReply, RoundError> {
        let (waiting, request) = (item.waiting, item.waiting.ask.id);
        if matches!(waiting.ask.wish, Wish::Read(_)) {
            let merged = item.reads.first().and_then(|read| self.merged.get(*read));
            let command = item.reads.first().and_then(|read| self.commands.get(*read));
            let limits = command.map(|command| command.limits);
            // A read may be cut short where the replicas differed. They are usually repaired by now, so the
            // next round returns one snapshot.
            let is_cut = |merged: &MergedRead| {
                let is_short = limits.is_some_and(|limits| {
                    let is_long = merged.reply.bytes() > limits.reply_bytes as usize / 2;
                    merged.live_rows < limits.rows && !is_long
                });
                let differed = merged.repairs.iter().any(|lacking| !lacking.is_empty());
                merged.reply.stopped_at.is_some()
                    && is_short
                    && differed
                    && waiting.may_be_cut_again()
            };
            // Do not return rows to which an undecided proposal may still be applied.
            return Ok(match merged {
                Some(merged) if !is_open && !is_cut(merged) => {
                    RoundReply::Shown(merged.reply.encode())
                }
                _ => RoundReply::Nothing,
            });
        }
        let known = self
            .promises
            .fate(index, request, &self.round_context.electors.electorate);
        let is_refused = match known {
            Known::LwtOutcome(LwtOutcome::Applied) | Known::Carried(LwtOutcome::Applied) => {
                return Ok(RoundReply::Applied);
            }
            Known::LwtOutcome(LwtOutcome::Refused) | Known::Carried(LwtOutcome::Refused) => true,
            Known::New => false,
            Known::Forgotten => {
                let may_be_known = waiting.ask.was_sent || waiting.was_proposed();
                waiting.answer(|_| {
                    if may_be_known {
                        Answer::Forgotten
                    } else {
                        Answer::RetryWithNewId
                    }
                });
                return Ok(RoundReply::Nothing);
            }
        };
        let Some(conditional) = &item.conditional else {
            // `SETTLE` records the rejection, so that delayed copies of the request find it.
            if !is_refused {
                self.judged.push((request, LwtOutcome::Refused));
            }
            return Ok(RoundReply::Shown(DataReply::default().encode()));
        };
        if let Some(mistake) = waiting.mistake() {
            if !is_refused {
                self.judged.push((request, LwtOutcome::Refused));
            }
            return Ok(RoundReply::Invalid(mistake));
        }
        let rows = item
            .reads
            .iter()
            .filter_map(|read| self.commands.get(*read));
        let rows = rows.map(|command| partition::read(&self.table, command));
        let rows: Vec<DataReply> = rows
            .collect::<Result<_, _>>()
            .map_err(|error| RoundError::Failed(error.to_string()))?;
        let seen = rows.first().cloned().unwrap_or_default();
        let metadata = &self.round_context.metadata;
        let written = self.rounds.with_context(waiting, timestamp, |context| {
            if !conditional.holds(&seen, metadata, context)? {
                return Ok(None);
            }
            let written = conditional.write(&rows, context)?;
            // Reject rows that a view cannot store here, where that affects no other request.
            let lwt = &self.rounds.lwt;
            lwt.writer()
                .view_entries_of(metadata, std::slice::from_ref(&written))?;
            Ok(Some(written))
        });
        match written {
            Err(error) => {
                let error: RequestError = error;
                // Record the rejection for delayed copies of the request.
                if waiting.ask.was_sent && !is_refused {
                    self.judged.push((request, LwtOutcome::Refused));
                }
                Ok(RoundReply::Invalid(error.to_string()))
            }
            Ok(None) => {
                if waiting.ask.was_sent && !is_refused {
                    // Another leader may still hold a copy of the request.
                    self.judged.push((request, LwtOutcome::Refused));
                }
                Ok(RoundReply::Shown(seen.encode()))
            }
            Ok(Some(_)) if is_refused => {
                // The request was rejected earlier, but its conditions hold now. While that rejection is only
                // carried, another proposal may still be chosen.
                if matches!(known, Known::LwtOutcome(_)) {
                    waiting.answer(|_| Answer::RetryWithNewId);
                }
                Ok(RoundReply::Nothing)
            }
            Ok(Some(mutation)) => {
                self.table.apply(&mutation);
                let empty = Mutation::new(mutation.table, mutation.epoch, mutation.key.clone());
                self.rows = std::mem::replace(&mut self.rows, empty).merge(mutation);
                self.judged.push((request, LwtOutcome::Applied));
                Ok(RoundReply::Applied)
            }
        }
    }
}
