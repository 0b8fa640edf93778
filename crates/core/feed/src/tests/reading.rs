//! Searches all interleavings of appends and a consumer, with the real [`Appender`] and [`Follower`].
//!
//! The sequencer's clock has any value at each append. A read returns any subset of the segments, which covers stale
//! replicas and expiry. The consumer can resume from its cursor after any change. The properties are:
//!
//! * `exact`: the consumer gets the changes of each stream in order, without a gap or a repeat.
//! * `truncate`: it gets each change between the events of the truncations that surround the change.
//! * `complete`: it is idle only if it has everything, or waits for a stream to pass a TRUNCATE.
//! * `window`: no change enters a time window that a head has closed.

use super::*;

#[derive(Clone, Copy)]
struct Scenario {
    streams: u8,
    appends: u8,
    changes_max: u64,
    clock_max: u64,
    truncations: u64,
}

#[derive(Clone, Default)]
struct Stream {
    log: Log,
    head: Head,
}

impl Hash for Stream {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.head, self.log.segments_after(0)).hash(state);
    }
}

#[derive(Clone, Hash)]
struct World {
    streams: Vec<Shared<Stream>>,
    appends: u8,
    follower: Follower,
    /// The number of changes from each stream. The ID of a change is its number.
    received: Vec<u64>,
}

impl World {
    fn with(&self, step: impl FnOnce(&mut Self)) -> Self {
        let mut next = self.clone();
        step(&mut next);
        next
    }

    fn reads(&self, next: &mut Vec<Self>) -> Checked<()> {
        for (number, stream) in (0..).zip(&self.streams) {
            let mut world = self.clone();
            world
                .follower
                .on_current_head(number, stream.head)
                .or(Err("exact"))?;
            next.push(world);
        }
        for (number, place) in self.follower.missing() {
            let segments = self.streams[usize::from(number)]
                .log
                .segments_after(place.time);
            for visible in 1..1 << segments.len() {
                for is_serial in [false, true] {
                    let found = (0..segments.len())
                        .filter(|index| visible >> index & 1 == 1)
                        .map(|index| segments[index].clone());
                    let mut world = self.clone();
                    let continues = world
                        .follower
                        .on_segments(number, found.collect(), is_serial)
                        .or(Err("exact"))?;
                    if visible & 1 == 1 && !continues {
                        return Err("complete");
                    }
                    next.push(world);
                }
            }
        }
        Ok(())
    }

    fn deliveries(&self, next: &mut Vec<Self>) -> Checked<()> {
        let mut world = self.clone();
        match self.follower.next(usize::MAX) {
            Next::Truncate(epoch) => {
                next.push(self.with(|it| it.follower.cursor.truncated = epoch));
            }
            Next::Segments(segments) => {
                for (number, segment) in segments {
                    let (index, cursor) = (usize::from(number), &self.follower.cursor);
                    for record in self.streams[index]
                        .log
                        .records(&segment, cursor.place_of(number).unwrap().offset)
                    {
                        if record.id.micros != world.received[index] {
                            return Err("exact");
                        }
                        if record.change.epoch != cursor.truncated {
                            return Err("truncate");
                        }
                        world.received[index] += 1;
                        world.follower.advance(number, record.end);
                        next.push(world.clone());
                    }
                }
            }
        }
        Ok(())
    }

    fn check_progress(&self) -> Checked<()> {
        let heads = || self.streams.iter().map(|stream| stream.head);
        let truncated = self.streams[0].head.truncation.epoch;
        let is_current = self
            .follower
            .heads()
            .into_iter()
            .map(|(_, head)| head)
            .eq(heads().map(Some));
        if is_current && heads().all(|head| head.truncation.epoch == truncated) {
            let has_all = self.follower.cursor.truncated == truncated
                && heads()
                    .map(|head| head.end.offset)
                    .eq(self.received.iter().copied());
            if has_all == self.follower.has_work()
                || has_all != self.follower.complete_before().is_some()
            {
                return Err("complete");
            }
        }
        Ok(())
    }
}

impl Scenario {
    fn run(self) -> Checked<()> {
        let count = usize::from(self.streams);
        let start = World {
            streams: vec![Stream::default().into(); count],
            appends: self.appends,
            follower: Follower::new(first_cursor(self.streams)),
            received: vec![0; count],
        };
        explore(start, |world| {
            world.check_progress()?;
            let mut next =
                vec![world.with(|it| it.follower = Follower::new(it.follower.cursor.clone()))];
            for index in (0..count).filter(|_| world.appends > 0) {
                for stream in self.appended(&world.streams[index])? {
                    next.push(world.with(|it| {
                        (it.streams[index], it.appends) = (stream.into(), it.appends - 1);
                    }));
                }
            }
            world.reads(&mut next)?;
            world.deliveries(&mut next)?;
            Ok(next)
        })
    }

    /// Returns a stream after each possible append.
    fn appended(self, Stream { log, head }: &Stream) -> Checked<Vec<Stream>> {
        let mut streams = Vec::new();
        for epoch in head.truncation.epoch.0..=self.truncations {
            for now_micros in 1..=self.clock_max {
                for count in 0..=self.changes_max {
                    let mut batch = batch_of(
                        (0..count).map(|index| change(head.end.offset + index, epoch, b"")),
                    );
                    batch.wants_head = true;
                    let mut log = log.clone();
                    log.publish(
                        &batch,
                        AppendContext {
                            now_micros,
                            truncated: Epoch(epoch),
                            ..CONTEXT
                        },
                    );
                    let segments = log.segments_after(head.time);
                    let records = segments.iter().flat_map(|segment| log.records(segment, 0));
                    if records.filter(|record| record.end.time > head.time).count() as u64 != count
                    {
                        return Err("window");
                    }
                    streams.push(Stream {
                        head: log.head(),
                        log,
                    });
                }
            }
        }
        Ok(streams)
    }
}

const ONE_STREAM: Scenario = Scenario {
    streams: 1,
    appends: 3,
    changes_max: 2,
    clock_max: 4,
    truncations: 0,
};

/// **CF5**.
#[test]
fn consumer_gets_each_change_once_despite_holes_and_wrong_clocks() {
    assert_eq!(ONE_STREAM.run(), Ok(()));
}

#[test]
fn truncations_separate_the_changes_of_all_streams() {
    assert_eq!(
        Scenario {
            streams: 2,
            appends: 3,
            changes_max: 1,
            clock_max: 1,
            truncations: 2
        }
        .run(),
        Ok(())
    );
}

#[test]
#[cfg_attr(
    not(debug_assertions),
    ignore = "bugs are injected only with debug assertions"
)]
fn search_finds_the_injected_reading_bugs() {
    for (bug, property) in [
        (ProtocolBug::SkipHole, "exact"),
        (ProtocolBug::SkipExpired, "exact"),
        (ProtocolBug::FeedTimeFromClock, "window"),
    ] {
        ProtocolBug::inject(Some(bug));
        assert_eq!(ONE_STREAM.run(), Err(property), "{bug:?}");
    }
}
