//! What becomes of the requests of a round, by what was read.

use super::Item;
use super::RoundContext;
use super::RoundError;
use super::Rounds;
use super::Said;
use crate::World;
use quorate_coordinator::conditional::Known;
use quorate_coordinator::conditional::Promises;
use quorate_data::DataReply;
use quorate_data::Entry;
use quorate_data::EntryKind;
use quorate_data::Mutation;
use quorate_data::ReadCommand;
use quorate_data::Row;
use quorate_data::key::header_suffix;
use quorate_data::memory::MemoryTable;
use quorate_data::partition;
use quorate_data::read::MergedRead;
use quorate_data::register::Answer;
use quorate_data::register::Fate;
use quorate_data::register::Fates;
use quorate_data::register::Wish;
use quorate_types::RequestError;
use quorate_types::WriteTimestamp;

/// The requests of a round are judged one after another, each by what those before it write.
pub(super) struct Evaluation<'j, W: World> {
    pub(super) rounds: &'j Rounds<W>,
    pub(super) round_context: &'j RoundContext,
    pub(super) promises: Promises<'j>,
    pub(super) merged: &'j [MergedRead],
    pub(super) commands: &'j [ReadCommand],
    pub(super) table: MemoryTable,
    pub(super) judged: Fates,
    pub(super) rows: Mutation,
}

impl<W: World> Evaluation<'_, W> {
    /// `before`: what is written is newer, each request by a microsecond more.
    pub(super) fn judge(
        &mut self,
        items: &[Item<'_>],
        before: u64,
    ) -> Result<Vec<Said>, RoundError> {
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
            // Replies leave the mark out that readers look for.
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
    ) -> Result<Said, RoundError> {
        let (waiting, request) = (item.waiting, item.waiting.ask.id);
        if matches!(waiting.ask.wish, Wish::Read(_)) {
            let merged = item.reads.first().and_then(|read| self.merged.get(*read));
            let command = item.reads.first().and_then(|read| self.commands.get(*read));
            let limits = command.map(|command| command.limits);
            // Where replicas differed, it may have ended early. Mostly they are equal by now, and the next round sees one moment.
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
            // Nothing is said of rows that a change may still be applied to.
            return Ok(match merged {
                Some(merged) if !is_open && !is_cut(merged) => Said::Shown(merged.reply.encode()),
                _ => Said::Nothing,
            });
        }
        let known = self
            .promises
            .fate(index, request, &self.round_context.electors.electorate);
        let is_refused = match known {
            Known::Fate(Fate::Applied) | Known::Carried(Fate::Applied) => return Ok(Said::Applied),
            Known::Fate(Fate::Refused) | Known::Carried(Fate::Refused) => true,
            Known::New => false,
            Known::Forgotten => {
                let may_be_known = waiting.ask.was_sent || waiting.was_proposed();
                waiting.answer(|_| {
                    if may_be_known {
                        Answer::Forgotten
                    } else {
                        Answer::Anew
                    }
                });
                return Ok(Said::Nothing);
            }
        };
        let Some(conditional) = &item.conditional else {
            // SETTLE: late copies of the request find this.
            if !is_refused {
                self.judged.push((request, Fate::Refused));
            }
            return Ok(Said::Shown(DataReply::default().encode()));
        };
        if let Some(mistake) = waiting.mistake() {
            if !is_refused {
                self.judged.push((request, Fate::Refused));
            }
            return Ok(Said::Invalid(mistake));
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
            // What a view has no place for is refused here, where it harms no other request.
            let lwt = &self.rounds.lwt;
            lwt.writer()
                .view_entries_of(metadata, std::slice::from_ref(&written))?;
            Ok(Some(written))
        });
        match written {
            Err(error) => {
                let error: RequestError = error;
                // Late copies of it find that.
                if waiting.ask.was_sent && !is_refused {
                    self.judged.push((request, Fate::Refused));
                }
                Ok(Said::Invalid(error.to_string()))
            }
            Ok(None) => {
                if waiting.ask.was_sent && !is_refused {
                    // Another home may still have it.
                    self.judged.push((request, Fate::Refused));
                }
                Ok(Said::Shown(seen.encode()))
            }
            Ok(Some(_)) if is_refused => {
                // It was given up, and would fit by now. While that is only taken along, another change may yet be chosen.
                if matches!(known, Known::Fate(_)) {
                    waiting.answer(|_| Answer::Anew);
                }
                Ok(Said::Nothing)
            }
            Ok(Some(mutation)) => {
                self.table.apply(&mutation);
                let empty = Mutation::new(mutation.table, mutation.epoch, mutation.key.clone());
                self.rows = std::mem::replace(&mut self.rows, empty).merge(mutation);
                self.judged.push((request, Fate::Applied));
                Ok(Said::Applied)
            }
        }
    }
}
