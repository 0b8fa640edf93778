//! Chooses the segments that a consumer gets next.
//!
//! Each stream passes a TRUNCATE at its own time. A stream that has reached one waits for the others, so that the consumer
//! gets a single event with all earlier changes before it and all later ones after it.

use crate::{Cursor, FeedError, Head, Place, Segment};
use quorate_types::{Epoch, ProtocolBug};
use std::collections::VecDeque;

/// The next delivery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Next {
    /// Deliver these segments of these streams in order, and call [`Follower::advance`]. There may be none.
    Segments(Vec<(u8, Segment)>),
    /// Report the TRUNCATE with this epoch, and store the epoch in the cursor.
    Truncate(Epoch),
}

/// The part of a stream's log that a consumer knows.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct Lane {
    head: Option<Head>,
    /// The first head whose horizon has reached the end of the subscription.
    goal: Option<Head>,
    /// The head whose horizon becomes the resolved time when the cursor reaches it.
    milestone: Option<Head>,
    /// The horizon of the last head that the cursor has reached.
    resolved: u64,
    /// The segments that continue the cursor (**CF5**).
    queue: VecDeque<Segment>,
}

/// The state of one consumer on the node that serves it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Follower {
    /// The position. Its streams are changed only through this type.
    pub cursor: Cursor,
    /// Whether all replicas have passed the barrier for the cursor's rescans, and have answered since.
    pub is_rescanning: bool,
    /// Whether a TRUNCATE is withheld, because other members of a named consumer have some of the streams.
    pub waits_at_truncate: bool,
    /// One for each stream of the cursor.
    lanes: Vec<Lane>,
}

impl Follower {
    /// Starts at a cursor.
    pub fn new(cursor: Cursor) -> Self {
        Self {
            lanes: vec![Lane::default(); cursor.streams.len()],
            cursor,
            is_rescanning: false,
            waits_at_truncate: false,
        }
    }

    fn lanes(&self) -> impl Iterator<Item = (u8, Place, &Lane)> {
        self.cursor
            .streams
            .iter()
            .zip(&self.lanes)
            .map(|((stream, place), lane)| (*stream, *place, lane))
    }

    fn lane_mut(&mut self, stream: u8) -> (&mut Place, &mut Lane) {
        let mut lanes = self.cursor.streams.iter_mut().zip(&mut self.lanes);
        lanes
            .find_map(|((other, place), lane)| (*other == stream).then_some((place, lane)))
            .expect("the stream is one of the cursor's")
    }

    /// Returns each stream with its known head.
    pub fn heads(&self) -> Vec<(u8, Option<Head>)> {
        self.lanes()
            .map(|(stream, _, lane)| (stream, lane.head))
            .collect()
    }

    /// Takes a decided head, which may be outdated.
    pub fn on_head(&mut self, stream: u8, head: Head) {
        let (_, lane) = self.lane_mut(stream);
        if lane.head.is_none_or(|known| known.time < head.time) {
            lane.head = Some(head);
        }
    }

    /// Takes a head that has just been read at `SERIAL`, and checks that the cursor is not beyond it.
    pub fn on_current_head(&mut self, stream: u8, head: Head) -> Result<(), FeedError> {
        let (place, lane) = self.lane_mut(stream);
        if head.end.offset <= place.offset && head.end != *place {
            return Err(FeedError::Diverged);
        }
        lane.head = Some(head);
        Ok(())
    }

    /// Takes a head that has been read without a majority. Returns whether the stream can be followed, which requires that
    /// the cursor has been checked against a head that has reached it.
    pub fn on_minority_head(&mut self, stream: u8, head: Head) -> Result<bool, FeedError> {
        let (place, lane) = self.lane_mut(stream);
        if lane.head.is_some() {
            self.on_head(stream, head);
        } else if head.end.offset < place.offset {
            return Ok(false);
        } else {
            self.on_current_head(stream, head)?;
        }
        Ok(true)
    }

    /// Returns the streams whose next segments exist but have not been read, with their positions.
    pub fn missing(&self) -> Vec<(u8, Place)> {
        self.lanes()
            .filter(|(_, place, lane)| {
                lane.queue.is_empty()
                    && lane.head.is_some_and(|head| head.end.offset > place.offset)
            })
            .map(|(stream, place, _)| (stream, place))
            .collect()
    }

    /// Takes the segments that a read has found after the position of a [missing](Self::missing) stream. Returns whether
    /// the first continues the cursor. If not, and the read was serial, the cursor has expired.
    pub fn on_segments(
        &mut self,
        stream: u8,
        segments: Vec<Segment>,
        is_serial: bool,
    ) -> Result<bool, FeedError> {
        let truncated = self.cursor.truncated;
        let (place, lane) = self.lane_mut(stream);
        let bug = if is_serial {
            ProtocolBug::SkipExpired
        } else {
            ProtocolBug::SkipHole
        };
        let start = *place;
        let mut end = start;
        for segment in segments {
            if segment.start.offset > end.offset {
                if !bug.is_injected() {
                    break; // CF5
                }
            } else if segment.place_at(end.offset) != Some(end) {
                return Err(FeedError::Diverged);
            }
            end = segment.end;
            if segment.truncation.epoch < truncated {
                // The consumer began after a TRUNCATE that this stream had yet to pass.
                *place = end;
            } else {
                lane.queue.push_back(segment);
            }
        }
        Ok(end != start)
    }

    /// Returns the next delivery, with segments of about `bytes_max` in all, the oldest first.
    pub fn next(&self, bytes_max: usize) -> Next {
        let truncations =
            self.lanes()
                .map(|(_, place, lane)| match (lane.queue.front(), lane.head) {
                    (Some(segment), _) => segment.truncation.epoch,
                    (None, Some(head)) if head.end == place => head.truncation.epoch,
                    (None, _) => Epoch::NONE,
                });
        if let Some(epoch) = truncations
            .min()
            .filter(|epoch| *epoch > self.cursor.truncated)
            && !self.waits_at_truncate
        {
            return Next::Truncate(epoch);
        }
        let mut ready: Vec<(u8, &Segment)> = self
            .lanes()
            .filter(|(stream, ..)| {
                self.cursor
                    .lookup
                    .as_ref()
                    .is_none_or(|lookup| lookup.stream == *stream)
            })
            .flat_map(|(stream, _, lane)| lane.queue.iter().map(move |segment| (stream, segment)))
            .filter(|(_, segment)| segment.truncation.epoch == self.cursor.truncated)
            .collect();
        ready.sort_by_key(|(_, segment)| segment.end.time);
        let mut segments = Vec::new();
        let mut bytes = 0;
        for (stream, segment) in ready {
            bytes += segment.bytes as usize;
            if bytes > bytes_max && !segments.is_empty() {
                break;
            }
            segments.push((stream, segment.clone()));
        }
        Next::Segments(segments)
    }

    /// Records that the changes of a stream have been delivered up to a position.
    pub fn advance(&mut self, stream: u8, end: Place) {
        let (place, lane) = self.lane_mut(stream);
        *place = end;
        while lane
            .queue
            .pop_front_if(|segment| segment.end.offset <= end.offset)
            .is_some()
        {}
        if lane.queue.is_empty() {
            lane.queue.shrink_to_fit();
        }
    }

    /// Returns its memory, which is mostly that of the segments that have been read ahead.
    pub fn bytes(&self) -> usize {
        let of_lane = |lane: &Lane| {
            // A body keeps the whole encoding of its segment.
            let bodies: usize = lane.queue.iter().map(|segment| segment.body.len()).sum();
            size_of::<Lane>() + 2 * size_of::<Segment>() * lane.queue.capacity() + bodies
        };
        self.cursor.bytes() + self.lanes.iter().map(of_lane).sum::<usize>()
    }

    /// Drops the segments that can be read again. The first of each stream stays, because a stream that waits at a TRUNCATE
    /// would otherwise read it without a pause.
    pub fn drop_read_ahead(&mut self) {
        for lane in &mut self.lanes {
            lane.queue.truncate(1);
            lane.queue.shrink_to_fit();
        }
    }

    /// Returns whether a page could deliver or read anything without a new head.
    pub fn has_work(&self) -> bool {
        self.cursor.scan.is_some()
            || self.is_rescanning
            || !self.missing().is_empty()
            || self.next(0) != Next::Segments(Vec::new())
    }

    /// If everything that is known has been delivered, returns the time before which that includes every write that a
    /// quorum has acknowledged.
    pub fn complete_before(&self) -> Option<u64> {
        let horizons = self.lanes().map(|(_, place, lane)| {
            let head = lane.head?;
            let is_done =
                head.end.offset <= place.offset && head.truncation.epoch <= self.cursor.truncated;
            (is_done && lane.queue.is_empty() && self.cursor.scan.is_none()).then_some(head.horizon)
        });
        horizons.min().flatten()
    }

    /// Returns whether every write that a quorum has acknowledged before `micros` has been delivered. Later appends do not
    /// move that goal, because a slow consumer would never reach it.
    pub fn has_reached(&mut self, micros: u64) -> bool {
        for lane in &mut self.lanes {
            lane.goal = lane
                .goal
                .or(lane.head.filter(|head| head.horizon >= micros));
        }
        self.cursor.scan.is_none()
            && self.cursor.lookup.is_none()
            && self.lanes().all(|(_, place, lane)| {
                lane.goal.is_some_and(|goal| {
                    goal.end.offset <= place.offset
                        && goal.truncation.epoch <= self.cursor.truncated
                })
            })
    }

    /// Returns the *resolved time*, before which every write that a quorum has acknowledged has been delivered, if one is
    /// known. It also advances for a consumer that never catches up.
    pub fn resolve(&mut self) -> Option<u64> {
        let cursor = &self.cursor;
        for ((_, place), lane) in cursor.streams.iter().zip(&mut self.lanes) {
            let is_reached = |head: &Head| {
                head.end.offset <= place.offset && head.truncation.epoch <= cursor.truncated
            };
            for head in [lane.milestone, lane.head].into_iter().flatten() {
                if is_reached(&head) {
                    lane.resolved = lane.resolved.max(head.horizon);
                }
            }
            if lane.milestone.is_none_or(|head| is_reached(&head)) {
                lane.milestone = lane.head;
            }
        }
        // Earlier writes can still arrive as stored rows.
        if cursor.scan.is_some() || !cursor.rescans.0.is_empty() {
            return None;
        }
        let time = self.lanes.iter().map(|lane| lane.resolved).min()?;
        (time > 0).then_some(time)
    }

    /// Returns the approximate feed time of the oldest change that is known and has not been delivered.
    pub fn oldest_pending(&self) -> Option<u64> {
        let times =
            self.lanes()
                .filter_map(|(_, place, lane)| match lane.queue.front() {
                    Some(segment) => Some(segment.end.time),
                    None => (lane.head?.end.offset > place.offset && place.offset > 0)
                        .then_some(place.time),
                });
        times.min()
    }
}
