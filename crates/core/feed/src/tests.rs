//! A log in memory and an exhaustive search, for the tests of this crate.

mod appender;
mod collector;
mod encodings;
mod follower;
mod group;
mod publishing;
mod reading;

use crate::log::{RowName, values_in};
use crate::*;
use bytes::Bytes;
use quorate_data::change::Change;
use quorate_data::field::Field;
use quorate_data::memory::MemoryTable;
use quorate_data::outbox::{OutboxQuery, PageBuilder};
use quorate_data::paxos_state::PaxosInstance;
use quorate_data::{Entry, Mutation, ReadCommand, ReadTarget, Slice, partition};
use quorate_types::{Epoch, HostId, NowInSeconds, ProtocolBug, TableId};
use std::collections::{BTreeSet, VecDeque};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash, Hasher};
use std::rc::Rc;
use uuid::Uuid;

const SECOND: u64 = 1_000_000;
const TABLE: TableId = TableId(Uuid::nil());
const STREAM: Bytes = Bytes::from_static(b"stream");
const CONTEXT: AppendContext = AppendContext {
    now_micros: 0,
    epoch: Epoch(9),
    truncated: Epoch::NONE,
    ttl_secs: 60,
    id_watermark: None,
    part_bytes: 100_000,
};

fn host(number: usize) -> HostId {
    HostId(Uuid::from_u128(number as u128))
}

fn change(micros: u64, epoch: u64, key: &[u8]) -> (ChangeId, Bytes) {
    let change = Change {
        epoch: Epoch(epoch),
        key: Bytes::copy_from_slice(key),
        entries: Vec::new(),
        transaction: None,
        images: quorate_data::field::Trailing(None),
    };
    (ChangeId::first_at(micros), change.to_bytes())
}

fn batch_of(changes: impl IntoIterator<Item = (ChangeId, Bytes)>) -> Batch {
    let mut batch = Batch::default();
    batch.changes.extend(changes);
    batch
}

/// Returns the offer of as many changes as fit into `bytes_max`.
fn offer_of(
    changes: impl IntoIterator<Item = (ChangeId, Bytes)>,
    horizon: u64,
    bytes_max: u32,
) -> Offer {
    let mut page = PageBuilder::new(OutboxQuery {
        horizon,
        ..OutboxQuery::any(bytes_max)
    });
    for (id, change) in changes {
        if !page.push(id, &change) {
            break;
        }
    }
    Offer {
        page: page.finish(),
        wants_head: false,
    }
}

fn two_of_three(has: &dyn Fn(HostId) -> bool) -> bool {
    (0..3).filter(|number| has(host(*number))).count() >= 2
}

fn first_cursor(streams: u8) -> Cursor {
    Cursor {
        table: TABLE,
        feed: Epoch(1),
        epoch: Epoch(1),
        truncated: Epoch::NONE,
        streams: (0..streams)
            .map(|stream| (stream, Place::default()))
            .collect(),
        scan: None,
        lookup: None,
        rescans: quorate_data::field::Trailing::default(),
        watermark_max_secs: quorate_data::field::Trailing::default(),
    }
}

/// The stored rows of one stream.
#[derive(Clone, Default)]
struct Log {
    table: MemoryTable,
    now_secs: u32,
}

impl Log {
    fn values(&self, key: Bytes, slice: Slice) -> Vec<Bytes> {
        let mut command = ReadCommand::all_of(
            (TABLE, Epoch::NONE),
            ReadTarget::Partition(key),
            NowInSeconds(self.now_secs),
            u32::MAX,
        );
        command.slices = vec![slice];
        values_in(&partition::read(&self.table, &command).unwrap()).unwrap()
    }

    fn head(&self) -> Head {
        let values = self.values(STREAM, RowName::Head.through(RowName::Head));
        values
            .first()
            .map_or_else(Head::default, |value| Head::parse(value).unwrap())
    }

    fn segments_after(&self, time: u64) -> Vec<Segment> {
        let values = self.values(
            STREAM,
            RowName::Segment(time + 1).through(RowName::Segment(u64::MAX)),
        );
        values
            .iter()
            .map(|value| Segment::parse(value).unwrap())
            .collect()
    }

    fn records(&self, segment: &Segment, from_offset: u64) -> Vec<Record> {
        let body = match segment.parts.checked_sub(1) {
            Some(last) => self
                .values(
                    segment.body.clone(),
                    RowName::Part(0).through(RowName::Part(last)),
                )
                .concat(),
            None => segment.body.to_vec(),
        };
        segment.records(&body, from_offset).unwrap()
    }

    /// Answers the reads of an appender, and returns its plan.
    fn plan(
        &self,
        appender: &mut Appender,
        batch: &Batch,
        context: AppendContext,
    ) -> Option<Append> {
        if appender.head().is_none() {
            appender.on_head(self.head());
        }
        for second in appender.missing_seconds(batch) {
            let [first, last] = [0, u64::MAX].map(|time| RowName::Ids { second, time });
            appender.on_ids(
                ChangeId::decode_all(&self.values(STREAM, first.through(last)).concat()).collect(),
            );
        }
        appender.plan(batch, context)
    }

    fn write(&mut self, key: Bytes, entries: Vec<Entry>) {
        let mutation = Mutation {
            entries,
            ..Mutation::new(TABLE, Epoch::NONE, key)
        };
        // Decoding checks the order of the entries.
        self.table
            .apply(&Mutation::decode(mutation.encode()).unwrap());
    }

    /// Applies an append if its condition holds.
    fn swap(&mut self, append: &Append) -> bool {
        let command = append.swap.read(&PaxosInstance {
            table: TABLE,
            key: STREAM,
            datacenter: None,
        });
        let holds = append
            .swap
            .holds(&partition::read(&self.table, &command).unwrap());
        if holds {
            for (key, part) in &append.bodies {
                self.write(key.clone(), vec![part.clone()]);
            }
            self.write(STREAM, append.swap.entries.clone());
        }
        holds
    }

    /// Publishes a batch as a new sequencer.
    fn publish(&mut self, batch: &Batch, context: AppendContext) -> Option<Append> {
        let append = self.plan(&mut Appender::default(), batch, context)?;
        assert!(self.swap(&append));
        Some(append)
    }
}

fn hash_of(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

/// A large part of a model's state, which is cheap to clone and to hash.
#[derive(Clone)]
struct Shared<T> {
    hash: u64,
    value: Rc<T>,
}

impl<T: Hash> From<T> for Shared<T> {
    fn from(value: T) -> Self {
        Self {
            hash: hash_of(&value),
            value: Rc::new(value),
        }
    }
}

impl<T> Hash for Shared<T> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.hash);
    }
}

impl<T> std::ops::Deref for Shared<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

/// The error is the name of a violated property.
type Checked<T> = Result<T, &'static str>;

/// Visits every reachable state, breadth first.
fn explore<S: Hash>(start: S, mut successors: impl FnMut(&S) -> Checked<Vec<S>>) -> Checked<()> {
    let mut seen = BTreeSet::from([hash_of(&start)]);
    let mut queue = VecDeque::from([start]);
    while let Some(state) = queue.pop_front() {
        queue.extend(
            successors(&state)?
                .into_iter()
                .filter(|next| seen.insert(hash_of(next))),
        );
    }
    assert!(seen.len() > 500, "the scenario has ended early");
    Ok(())
}
