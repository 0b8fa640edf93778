//! The distance and capacity of the links between datacenters, and a count of the traffic on all links.

use super::description::describe;
use crate::plan::NodeIndex;
use quorate_internode::{PeerReply, PeerRequest};
use quorate_paxos::Reply;
use std::collections::BTreeMap;
use std::time::Duration;

/// The links between datacenters.
#[derive(Debug, Clone, Copy)]
pub struct WideArea {
    /// The time that is added to each round trip.
    pub round_trip: Duration,
    /// The rate at which one node receives rows and metadata in replies. Other messages take no capacity.
    pub bytes_per_second: u64,
}

/// The traffic of a period.
#[derive(Debug, Clone, Default)]
pub struct Traffic {
    /// The number of requests and one-way messages of each kind.
    pub requests: BTreeMap<&'static str, u64>,
    /// The number of messages, including replies, that each node has sent.
    pub sent: BTreeMap<NodeIndex, u64>,
    /// The bytes of rows and metadata in replies within a datacenter.
    pub near_bytes: u64,
    /// The same between datacenters.
    pub far_bytes: u64,
    /// The most bytes that were on their way between datacenters at one time.
    pub far_bytes_in_flight_max: u64,
}

pub(super) struct Links {
    datacenters: usize,
    wide_area: WideArea,
    /// The time until which the link to each node is busy.
    busy_until: BTreeMap<NodeIndex, Duration>,
    /// The bytes on their way, by the time of their arrival.
    in_flight: BTreeMap<Duration, u64>,
    pub(super) traffic: Traffic,
}

impl Links {
    pub(super) fn new(datacenters: usize, wide_area: WideArea) -> Self {
        Self {
            datacenters,
            wide_area,
            busy_until: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            traffic: Traffic::default(),
        }
    }

    const fn is_far(&self, from: NodeIndex, to: NodeIndex) -> bool {
        from % self.datacenters != to % self.datacenters
    }

    /// Counts a request, and returns its additional delay.
    pub(super) fn on_request(
        &mut self,
        from: NodeIndex,
        to: NodeIndex,
        request: &PeerRequest,
    ) -> Duration {
        *self
            .traffic
            .requests
            .entry(describe(request).0)
            .or_default() += 1;
        *self.traffic.sent.entry(from).or_default() += 1;
        self.wide_area.round_trip / 2 * u32::from(self.is_far(from, to))
    }

    /// Counts a reply, and returns its additional delay. It uses the link even if its caller has given up.
    pub(super) fn on_reply(
        &mut self,
        from: NodeIndex,
        to: NodeIndex,
        reply: &PeerReply,
        now: Duration,
    ) -> Duration {
        *self.traffic.sent.entry(from).or_default() += 1;
        let bytes = payload_bytes(reply) as u64;
        if !self.is_far(from, to) {
            self.traffic.near_bytes += bytes;
            return Duration::ZERO;
        }
        let busy_until = self.busy_until.entry(to).or_default();
        *busy_until = now.max(*busy_until)
            + Duration::from_micros(bytes * 1_000_000 / self.wide_area.bytes_per_second);
        let arrival = *busy_until + self.wide_area.round_trip / 2;
        if bytes > 0 {
            self.in_flight = self.in_flight.split_off(&now);
            *self.in_flight.entry(arrival).or_default() += bytes;
            let traffic = &mut self.traffic;
            traffic.far_bytes += bytes;
            traffic.far_bytes_in_flight_max = traffic
                .far_bytes_in_flight_max
                .max(self.in_flight.values().sum());
        }
        arrival.saturating_sub(now)
    }
}

fn payload_bytes(reply: &PeerReply) -> usize {
    match reply {
        PeerReply::Data(bytes) | PeerReply::MetadataSnapshot(Some(bytes)) => bytes.len(),
        PeerReply::Scanned(both) => payload_bytes(&both.1),
        PeerReply::Metadata(Reply::Entries { entries, .. }) => {
            entries.iter().map(|(_, value)| value.len()).sum()
        }
        _ => 0,
    }
}
