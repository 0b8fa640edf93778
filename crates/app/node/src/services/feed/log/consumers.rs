//! Reads and writes the rows of named consumers, and renews the segments that they still need.

use super::{Log, Source};
use crate::World;
use crate::services::lwt::Outcome;
use bytes::Bytes;
use quorate_cluster::Setting;
use quorate_data::Entry;
use quorate_data::field::Field;
use quorate_data::paxos_state::{RequestKind, Swap};
use quorate_feed::hold::{Backlog, Hold, Renewal};
use quorate_feed::log::{RowName, stream_key};
use quorate_feed::{Head, Place, Registry, Segment};
use quorate_types::RequestError;

/// The time after a change of `ttl` in which a sequencer may still have used the earlier one.
const EARLIER_TTL_MICROS: u64 = 15_000_000;

/// The rows that a feed's log table has for its named consumers.
pub(in crate::services::feed) struct ConsumerRows<'a, W: World> {
    pub(in crate::services::feed) log: &'a Log<'a, W>,
}

impl<W: World> ConsumerRows<'_, W> {
    fn registry_key(&self) -> Bytes {
        stream_key(self.log.table.id, Registry::PARTITION)
    }

    /// Reads the named consumers.
    pub(in crate::services::feed) async fn registry(
        &self,
        source: Source,
    ) -> Result<Registry, RequestError> {
        let slices = vec![Registry::slice()];
        let values = self
            .log
            .values(self.registry_key(), slices, u32::MAX, source)
            .await?;
        Registry::parse(&values).ok_or_else(|| self.log.corrupt())
    }

    /// Runs a swap of [`Registry::put`]. Returns whether it was applied.
    pub(in crate::services::feed) async fn swap_registry(
        &self,
        swap: Swap,
    ) -> Result<bool, RequestError> {
        let log = self.log;
        let key = self.registry_key();
        let request = log.serial_request(&key, log.quorum_level(), Setting::WriteTimeout);
        let swap = RequestKind::Swap(Box::new(swap));
        let lwt = &log.service.lwt;
        let (outcome, _) = Box::pin(lwt.decide_serially(&request, None, swap, &[])).await?;
        Ok(matches!(outcome, Outcome::Applied(_)))
    }

    /// Finds the first change of a stream after a position.
    pub(in crate::services::feed) async fn backlog(
        &self,
        stream: u8,
        head: Head,
        place: Place,
    ) -> Result<Backlog, RequestError> {
        if head.end.offset <= place.offset {
            return Ok(Backlog::Empty);
        }
        // Only a majority can tell an expired segment from one that a replica has missed.
        for source in [Source::Available, Source::Serial] {
            let first = RowName::Segment(place.time.saturating_add(1));
            let slices = vec![first.through(RowName::Segment(u64::MAX))];
            let values = self
                .log
                .values(stream_key(self.log.table.id, stream), slices, 1, source)
                .await?;
            let next = values
                .first()
                .map(|value| Segment::parse(value).ok_or_else(|| self.log.corrupt()))
                .transpose()?;
            let backlog = Backlog::of(place, next.as_ref());
            if backlog != Backlog::Expired {
                return Ok(backlog);
            }
        }
        Ok(Backlog::Expired)
    }

    /// Reads the hold of a stream.
    pub(in crate::services::feed) async fn hold(&self, stream: u8) -> Result<Hold, RequestError> {
        let slices = vec![RowName::Hold(stream).through(RowName::Hold(stream))];
        let values = self
            .log
            .values(self.registry_key(), slices, 1, Source::Quorum)
            .await?;
        values.first().map_or(Ok(Hold::default()), |value| {
            Hold::parse(value).ok_or_else(|| self.log.corrupt())
        })
    }

    /// Renews the segments that follow a hold, and then records that it covers them. Returns the longer hold.
    pub(in crate::services::feed) async fn extend_hold(
        &self,
        stream: u8,
        mut hold: Hold,
        segments: &[Segment],
    ) -> Result<Hold, RequestError> {
        let key = stream_key(self.log.table.id, stream);
        let mut rows: Vec<(Bytes, Entry)> = Vec::new();
        for segment in segments {
            hold.end = segment.end;
            // A segment from before `ttl` was lowered can already outlast the hold, and must not be shortened.
            let secs = self
                .log
                .feed
                .earlier_ttls
                .iter()
                .filter(|period| period.until_micros + EARLIER_TTL_MICROS > segment.end.time)
                .map(|period| period.ttl_secs)
                .fold(hold.secs, u32::max);
            if let Some(renewal) = Renewal::of(segment, secs, self.log.service.now_micros()) {
                self.renew_body(segment, renewal).await?;
                rows.push((key.clone(), renewal.segment(segment)));
            }
        }
        if !rows.is_empty() {
            self.log.write_parts(&rows).await?;
        }
        let entry = hold.entry(stream, self.log.service.now_micros());
        self.log
            .write_parts(&[(self.registry_key(), entry)])
            .await?;
        Ok(hold)
    }

    /// Renews one part at a time, so that a large change needs little memory.
    async fn renew_body(&self, segment: &Segment, renewal: Renewal) -> Result<(), RequestError> {
        for index in 0..segment.parts {
            let slices = vec![RowName::Part(index).through(RowName::Part(index))];
            let mut values = self
                .log
                .values(segment.body.clone(), slices, 1, Source::Quorum)
                .await?;
            // A consumer gets an error when it reaches a part that is missing.
            if let Some(value) = values.pop() {
                self.log
                    .write_parts(&[(segment.body.clone(), renewal.part(index, value))])
                    .await?;
            }
        }
        Ok(())
    }
}
