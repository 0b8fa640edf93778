//! Searches all interleavings of writes and sequencers for one stream, with the real [`Collector`] and [`Appender`].
//!
//! A write reaches each node at any time or never, which covers hints and failed coordinators. An append with an unknown
//! outcome takes effect at any later time or never. A sequencer can restart between any two passes. The properties are:
//!
//! * `complete`: a sequencer that runs alone publishes every change that a surviving disk has applied.
//! * `once`: no change is in the log twice.
//! * `ordered`: a change follows those that two nodes had applied before it began.
//! * `truncate`: the TRUNCATE separates change 0, which was planned before it, from change 1.
//!
//! Sets of changes are bit masks. Nodes are interchangeable, and are kept sorted.

use super::*;
use std::collections::BTreeMap;

/// The event of the TRUNCATE. The other events are the numbers of changes.
const TRUNCATE: u8 = 7;

#[derive(Clone, Copy, PartialEq)]
enum Writes {
    /// Clocks are arbitrary, and a pass may end after any reply.
    Concurrent,
    /// Each write begins when two nodes have the previous one, and a pass waits for two nodes.
    Sequential,
    /// The second write begins after a TRUNCATE.
    AroundTruncate,
}

#[derive(Clone, Copy)]
struct Scenario {
    writes: Writes,
    nodes: usize,
    sequencers: usize,
    changes: u8,
    /// The time between the IDs of two changes.
    spacing_micros: u64,
    page_bytes: u32,
    /// Whether other steps can happen between the read of a page and its use.
    has_old_pages: bool,
    faults: u8,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Phase {
    #[default]
    Open,
    Drained,
    Truncated,
}

/// The changes that a node had before a horizon.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Page {
    changes: u8,
    horizon: u8,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Node {
    phase: Phase,
    outbox: u8,
    applied: u8,
    old_page: Option<Page>,
}

#[derive(Clone, Default, Hash)]
struct Sequencer {
    collector: Collector,
    appender: Appender,
}

#[derive(Clone, Default)]
struct Stream {
    log: Log,
    events: Vec<u8>,
}

impl Hash for Stream {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.log.head(), &self.events).hash(state);
    }
}

#[derive(Clone, Hash)]
struct World {
    nodes: Vec<Node>,
    sequencers: Vec<Shared<Sequencer>>,
    stream: Shared<Stream>,
    /// The stream after an append that may still take effect.
    late: Option<Shared<Stream>>,
    /// The changes that any node may remove.
    released: u8,
    begun: u8,
    faults: u8,
    is_truncated: bool,
}

impl World {
    fn with(&self, step: impl FnOnce(&mut Self)) -> Self {
        let mut next = self.clone();
        step(&mut next);
        next.nodes.sort_unstable();
        next.sequencers
            .sort_unstable_by_key(|sequencer| sequencer.hash);
        next
    }

    fn copies(&self, change: u8) -> usize {
        self.nodes
            .iter()
            .filter(|node| node.applied >> change & 1 == 1)
            .count()
    }
}

/// One way in which a pass can end.
#[derive(Clone)]
struct Outcome {
    sequencer: Shared<Sequencer>,
    appended: Option<Shared<Stream>>,
    is_unknown: bool,
    released: u8,
}

struct Search {
    scenario: Scenario,
    /// The results of [`Scenario::pass`] by the hash of its arguments.
    passes: BTreeMap<u64, Rc<[Outcome]>>,
}

impl Scenario {
    fn run(self) -> Checked<()> {
        let start = World {
            nodes: vec![Node::default(); self.nodes],
            sequencers: vec![Sequencer::default().into(); self.sequencers],
            stream: Stream::default().into(),
            late: None,
            released: 0,
            begun: if self.writes == Writes::Concurrent {
                self.changes
            } else {
                1
            },
            faults: self.faults,
            is_truncated: false,
        };
        let mut search = Search {
            scenario: self,
            passes: BTreeMap::new(),
        };
        explore(start, |world| {
            search.check(world)?;
            let mut next = self.cluster_steps(world);
            for index in 0..self.nodes {
                self.node_steps(world, index, &mut next);
            }
            for index in 0..self.sequencers {
                search.sequencer_steps(world, index, &mut next);
            }
            Ok(next)
        })
    }

    fn cluster_steps(self, world: &World) -> Vec<World> {
        let mut next = Vec::new();
        if self.writes == Writes::Sequential
            && world.begun < self.changes
            && world.copies(world.begun - 1) >= 2
        {
            next.push(world.with(|it| it.begun += 1));
        }
        if world
            .nodes
            .iter()
            .filter(|node| node.phase == Phase::Drained)
            .count()
            >= 2
        {
            next.push(world.with(|it| (it.is_truncated, it.begun) = (true, 2)));
        }
        if world.late.is_some() {
            next.push(world.with(|it| it.stream = it.late.take().unwrap()));
        }
        next
    }

    fn node_steps(self, world: &World, index: usize, next: &mut Vec<World>) {
        let node = world.nodes[index];
        let mut step = |faults, changed| {
            if changed != node && faults <= world.faults {
                next.push(
                    world.with(|it| (it.nodes[index], it.faults) = (changed, it.faults - faults)),
                );
            }
        };
        let truncates = self.writes == Writes::AroundTruncate;
        for bit in (0..world.begun).map(|change| 1 << change) {
            // A hint or a replay can apply a write again after its release.
            if node.phase
                == if truncates && bit > 1 {
                    Phase::Truncated
                } else {
                    Phase::Open
                }
            {
                step(
                    0,
                    Node {
                        outbox: node.outbox | bit,
                        applied: node.applied | bit,
                        ..node
                    },
                );
            }
            step(
                0,
                Node {
                    outbox: node.outbox & !(world.released & bit),
                    ..node
                },
            );
        }
        // Order is not guaranteed after the loss of a disk.
        if self.writes == Writes::Concurrent {
            step(
                1,
                Node {
                    outbox: 0,
                    applied: 0,
                    ..node
                },
            );
        }
        if truncates && node.phase == Phase::Open && node.outbox == 0 {
            step(
                0,
                Node {
                    phase: Phase::Drained,
                    ..node
                },
            );
        }
        if world.is_truncated && node.phase != Phase::Truncated {
            step(
                0,
                Node {
                    phase: Phase::Truncated,
                    outbox: 0,
                    ..node
                },
            );
        }
        if self.has_old_pages && world.nodes.iter().all(|node| node.old_page.is_none()) {
            step(
                0,
                Node {
                    old_page: Some(Page {
                        changes: node.outbox,
                        horizon: world.begun,
                    }),
                    ..node
                },
            );
        }
    }

    /// Returns each set of pages with which a pass can end now.
    fn page_sets(self, world: &World) -> BTreeSet<Vec<Page>> {
        let mut sets = BTreeSet::new();
        let earliest = if self.writes == Writes::Concurrent {
            1
        } else {
            world.begun
        };
        for horizon in earliest..=world.begun {
            for senders in 1..1 << self.nodes {
                let nodes = (0..self.nodes)
                    .filter(|index| senders >> index & 1 == 1)
                    .map(|index| world.nodes[index]);
                sets.insert(
                    nodes
                        .map(|node| {
                            node.old_page.unwrap_or(Page {
                                changes: node.outbox & ((1 << horizon) - 1),
                                horizon,
                            })
                        })
                        .collect(),
                );
            }
        }
        sets
    }

    /// Returns the possible outcomes of a pass, beginning with the one without a fault.
    fn pass(
        self,
        mut sequencer: Sequencer,
        stream: &Stream,
        pages: &[Page],
        is_truncated: bool,
    ) -> Vec<Outcome> {
        let number_of = |id: &ChangeId| (id.micros / self.spacing_micros) as u8;
        for (index, page) in pages.iter().enumerate() {
            let numbers = (0..8).filter(|number| page.changes >> number & 1 == 1);
            let changes = numbers.map(|number| change(number * self.spacing_micros, number, b""));
            sequencer.collector.on_offer(
                host(index),
                offer_of(
                    changes,
                    u64::from(page.horizon) * self.spacing_micros,
                    self.page_bytes,
                ),
            );
        }
        let Some(batch) = sequencer.collector.take_batch(usize::MAX, |has| {
            self.writes != Writes::Sequential || two_of_three(has)
        }) else {
            return Vec::new();
        };
        let finish =
            |mut sequencer: Sequencer, appended: Option<Shared<Stream>>, is_published: bool| {
                if !is_published {
                    sequencer.appender.on_failed(&batch);
                }
                sequencer.collector.on_finished(batch.clone(), is_published);
                let ids = (0..pages.len())
                    .flat_map(|index| sequencer.collector.take_release(host(index)));
                Outcome {
                    released: ids.fold(0, |mask, id| mask | 1 << number_of(&id)),
                    sequencer: sequencer.into(),
                    is_unknown: !is_published && appended.is_some(),
                    appended,
                }
            };
        let context = AppendContext {
            truncated: Epoch(is_truncated.into()),
            ..CONTEXT
        };
        let Some(append) = stream.log.plan(&mut sequencer.appender, &batch, context) else {
            return vec![finish(sequencer, None, true)];
        };
        let mut appended = stream.clone();
        if !appended.log.swap(&append) {
            return vec![finish(sequencer, None, false)];
        }
        if append.head.truncation != stream.log.head().truncation {
            appended.events.push(TRUNCATE);
        }
        appended.events.extend(append.ids.iter().map(number_of));
        let unknown = finish(sequencer.clone(), Some(appended.into()), false);
        sequencer.appender.on_applied(append);
        vec![finish(sequencer, unknown.appended.clone(), true), unknown]
    }
}

impl Search {
    fn pass(
        &mut self,
        sequencer: &Shared<Sequencer>,
        stream: &Shared<Stream>,
        pages: &[Page],
        is_truncated: bool,
    ) -> Rc<[Outcome]> {
        let known = self
            .passes
            .entry(hash_of((sequencer, stream, pages, is_truncated)));
        known
            .or_insert_with(|| {
                self.scenario
                    .pass(Sequencer::clone(sequencer), stream, pages, is_truncated)
                    .into()
            })
            .clone()
    }

    fn sequencer_steps(&mut self, world: &World, index: usize, next: &mut Vec<World>) {
        next.push(world.with(|it| it.sequencers[index] = Sequencer::default().into()));
        for pages in self.scenario.page_sets(world) {
            // A sequencer may lag, but has the epoch of every change that it receives.
            let must_know = world.is_truncated && pages.iter().any(|page| page.changes > 1);
            for knows in u8::from(must_know)..=u8::from(world.is_truncated) {
                for outcome in
                    &*self.pass(&world.sequencers[index], &world.stream, &pages, knows == 1)
                {
                    if outcome.is_unknown && world.faults == 0 {
                        continue;
                    }
                    next.push(world.with(|it| {
                        it.sequencers[index] = outcome.sequencer.clone();
                        it.released |= outcome.released;
                        for node in &mut it.nodes {
                            node.old_page.take_if(|page| pages.contains(page));
                        }
                        match outcome.appended.clone() {
                            late if outcome.is_unknown => {
                                (it.late, it.faults) = (late, it.faults - 1);
                            }
                            Some(stream) => (it.stream, it.late) = (stream, None),
                            None => {}
                        }
                    }));
                }
            }
        }
    }

    fn check(&mut self, world: &World) -> Checked<()> {
        let events = &world.stream.events[..];
        if BTreeSet::from_iter(events).len() < events.len() {
            return Err("once");
        }
        match self.scenario.writes {
            Writes::Sequential if ![0, 1, 2].starts_with(events) => return Err("ordered"),
            Writes::AroundTruncate
                if ![TRUNCATE, 1].starts_with(events.strip_prefix(&[0]).unwrap_or(events)) =>
            {
                return Err("truncate");
            }
            _ => {}
        }
        for sequencer in &world.sequencers {
            let (mut sequencer, mut stream) = (sequencer.clone(), world.stream.clone());
            let mut page = Page {
                changes: world.nodes.iter().fold(0, |all, node| all | node.outbox),
                horizon: world.begun,
            };
            // One pass can fail because of an outdated head.
            for _ in 0..=world.begun {
                if page.changes == 0 {
                    break;
                }
                let outcome =
                    self.pass(&sequencer, &stream, &[page; 2], world.is_truncated)[0].clone();
                page.changes &= !outcome.released;
                (sequencer, stream) = (outcome.sequencer, outcome.appended.unwrap_or(stream));
            }
            // TRUNCATE may discard a change that reached no quorum.
            let is_due =
                |change| world.copies(change) > usize::from(world.is_truncated && change == 0);
            if page.changes != 0
                || (0..world.begun).any(|change| is_due(change) && !stream.events.contains(&change))
            {
                return Err("complete");
            }
        }
        Ok(())
    }
}

const RIVALS: Scenario = Scenario {
    writes: Writes::Concurrent,
    nodes: 1,
    sequencers: 2,
    changes: 2,
    spacing_micros: 1,
    page_bytes: u32::MAX,
    has_old_pages: false,
    faults: 1,
};
const FULL_PAGES: Scenario = Scenario {
    writes: Writes::Sequential,
    nodes: 3,
    sequencers: 1,
    changes: 3,
    page_bytes: 0,
    faults: 0,
    ..RIVALS
};
const TRUNCATION: Scenario = Scenario {
    writes: Writes::AroundTruncate,
    nodes: 3,
    sequencers: 1,
    faults: 0,
    ..RIVALS
};

/// **CF3**.
#[test]
fn rival_sequencers_publish_every_change_once() {
    assert_eq!(RIVALS.run(), Ok(()));
    assert_eq!(
        Scenario {
            spacing_micros: 10 * SECOND,
            ..RIVALS
        }
        .run(),
        Ok(())
    );
}

#[test]
fn lost_disks_and_unknown_outcomes_lose_no_surviving_change() {
    assert_eq!(
        Scenario {
            nodes: 2,
            sequencers: 1,
            faults: 2,
            ..RIVALS
        }
        .run(),
        Ok(())
    );
}

#[test]
fn full_pages_keep_sequential_writes_in_order() {
    assert_eq!(FULL_PAGES.run(), Ok(()));
}

#[test]
fn old_pages_and_unknown_outcomes_keep_sequential_writes_in_order() {
    assert_eq!(
        Scenario {
            changes: 2,
            has_old_pages: true,
            faults: 1,
            ..FULL_PAGES
        }
        .run(),
        Ok(())
    );
}

#[test]
fn truncation_separates_earlier_from_later_changes() {
    assert_eq!(TRUNCATION.run(), Ok(()));
}

#[test]
#[cfg_attr(
    not(debug_assertions),
    ignore = "bugs are injected only with debug assertions"
)]
fn search_finds_the_injected_publishing_bugs() {
    for (bug, scenario, property) in [
        (ProtocolBug::ReleaseUnpublished, RIVALS, "complete"),
        (
            ProtocolBug::CacheUnpublishedIds,
            Scenario {
                sequencers: 1,
                ..RIVALS
            },
            "complete",
        ),
        (ProtocolBug::KeepIdsAfterConflict, RIVALS, "once"),
        (ProtocolBug::IdsOnlyInMemory, RIVALS, "once"),
        (ProtocolBug::UnconditionalAppend, RIVALS, "once"),
        (ProtocolBug::PullAfterLastId, RIVALS, "complete"),
        (ProtocolBug::IgnoreFullPage, FULL_PAGES, "ordered"),
        (ProtocolBug::PassWithoutQuorum, FULL_PAGES, "ordered"),
        (ProtocolBug::PublishTruncated, TRUNCATION, "truncate"),
    ] {
        ProtocolBug::inject(Some(bug));
        assert_eq!(scenario.run(), Err(property), "{bug:?}");
    }
}
