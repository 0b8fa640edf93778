//! Derives the *cluster time*, which a node uses in place of its wall clock, from the clocks of its peers.
//!
//! Every clock is held as an *offset*: its time minus the local monotonic time, in microseconds. A jump of the wall
//! clock therefore has no effect until [`ClusterTime::update`] has compared it with the others.
//!
//! Each node gossips a time and its [`ClockTrust`]. The wall clock that most of these times agree with wins. A node
//! whose own clock has lost goes on to report the winner's time, so clocks that fail one by one never form a majority.

use quorate_types::{HostId, Monotonic};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

/// Two clocks agree if they differ by at most this much.
const TOLERANCE_MICROS: u64 = 1_000_000;
/// A clock that is off by more than this is reported as a fault.
const FAULT_MICROS: u64 = 30_000_000;
/// The number of clocks that vote. In a large cluster, the readings of most peers are old.
const VOTERS_MAX: usize = 7;
/// A peer counts as live for this long after a reading, even if it is not marked up yet.
const FRESH: Duration = Duration::from_secs(3);
/// A peer's offset is lowered only after this long and this many readings, because a late message looks like a slow clock.
const WINDOW: Duration = Duration::from_secs(30);
const WINDOW_READINGS: u32 = 8;
/// Until a peer has been read this often, a lag of up to [`DELAY_MICROS_MAX`] is attributed to the network.
const READINGS_MIN: u32 = 4;
const DELAY_MICROS_MAX: i64 = 10_000_000;

/// The evidence behind the time that a node reports, weakest first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClockTrust {
    /// Its wall clock, which nothing has confirmed. Release 0.4.0 always reports this.
    #[default]
    Unconfirmed,
    /// The wall clock of a node that has been the only member.
    Sole,
    /// The cluster time, from which its wall clock differs.
    Corrected,
    /// Its wall clock, which has agreed with others and has not jumped since.
    Confirmed,
}

/// A wall clock that is more than 30 seconds off.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClockFault {
    /// It shows a later time than the others.
    Ahead,
    /// It shows an earlier time than the others.
    Behind,
}

/// The time that a node reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClockVote {
    /// The time as an offset.
    pub offset: i64,
    /// The evidence for it.
    pub trust: ClockTrust,
}

#[derive(Debug)]
struct Peer {
    /// The offset is the highest recent reading, which had the shortest delay.
    vote: ClockVote,
    last_offset: i64,
    last_read: Monotonic,
    readings: u32,
    window: Option<Window>,
    is_live: bool,
}

#[derive(Debug)]
struct Window {
    opened: Monotonic,
    highest: i64,
    readings: u32,
}

/// One node's view of the clocks of the cluster.
#[derive(Debug)]
pub struct ClusterTime {
    peers: BTreeMap<HostId, Peer>,
    wall: i64,
    offset: i64,
    trust: ClockTrust,
    /// Whether another clock agreed with the cluster time in the last vote.
    is_seconded: bool,
    /// A very different time with as much support as this node's.
    rival: Option<i64>,
}

const fn agree(first: i64, second: i64) -> bool {
    first.abs_diff(second) <= TOLERANCE_MICROS
}

/// Returns whether at least two clocks are close to `offset`.
fn is_seconded(clocks: &[ClockVote], offset: i64) -> bool {
    clocks
        .iter()
        .filter(|clock| clock.offset.abs_diff(offset) <= FAULT_MICROS)
        .count()
        > 1
}

impl ClusterTime {
    /// Starts from the offset of the wall clock.
    pub const fn new(wall: i64) -> Self {
        Self {
            peers: BTreeMap::new(),
            wall,
            offset: wall,
            trust: ClockTrust::Unconfirmed,
            is_seconded: false,
            rival: None,
        }
    }

    /// Returns the offset of the cluster time.
    pub const fn offset(&self) -> i64 {
        self.offset
    }

    /// Returns the offset by which data may be expired. In a dispute, it is the earlier one.
    pub fn expiry_offset(&self) -> i64 {
        self.rival
            .map_or(self.offset, |rival| rival.min(self.offset))
    }

    /// Returns the time to report to the peers.
    pub const fn vote(&self) -> ClockVote {
        let offset = match self.trust {
            ClockTrust::Corrected => self.offset,
            ClockTrust::Unconfirmed | ClockTrust::Sole | ClockTrust::Confirmed => self.wall,
        };
        ClockVote {
            offset,
            trust: self.trust,
        }
    }

    /// Returns whether the clocks disagree and nothing shows which is right.
    pub const fn is_disputed(&self) -> bool {
        self.rival.is_some()
    }

    /// Returns whether the cluster time comes from another clock than this node's.
    pub const fn is_outvoted(&self) -> bool {
        self.offset != self.wall
    }

    /// Returns whether data may be purged. That cannot be undone, so this node's clock and another must both allow it.
    pub fn allows_purging(&self) -> bool {
        self.fault().is_none() && (self.is_seconded || self.trust != ClockTrust::Unconfirmed)
    }

    /// Returns the fault of this node's wall clock. In a dispute, both sides have one.
    pub fn fault(&self) -> Option<ClockFault> {
        let others = self.rival.unwrap_or(self.offset);
        let fault = if self.wall > others {
            ClockFault::Ahead
        } else {
            ClockFault::Behind
        };
        (self.wall.abs_diff(others) > FAULT_MICROS).then_some(fault)
    }

    /// Returns whether any peer has reported its time.
    pub fn has_readings(&self) -> bool {
        !self.peers.is_empty()
    }

    /// Returns the largest difference between a live peer's time and the wall clock.
    pub fn largest_skew(&self) -> Duration {
        Duration::from_micros(
            self.peer_offsets()
                .map(|offset| offset.abs_diff(self.wall))
                .fold(0, u64::max),
        )
    }

    /// Returns the last reading of each live peer.
    fn peer_offsets(&self) -> impl Iterator<Item = i64> {
        self.peers
            .values()
            .filter(|peer| peer.is_live)
            .map(|peer| peer.last_offset)
    }

    /// Returns the lead of the fastest peer that write timestamps must keep up with. Two clocks that both agree with
    /// the winner differ by up to twice the tolerance.
    pub fn fastest_lead(&self) -> i64 {
        self.peer_offsets()
            .map(|offset| offset.saturating_sub(self.offset))
            .filter(|lead| lead.unsigned_abs() <= 2 * TOLERANCE_MICROS)
            .fold(0, i64::max)
    }

    /// Records the time in a message that arrived at `now`.
    pub fn observe(&mut self, host: HostId, vote: ClockVote, now: Monotonic) {
        let peer = self.peers.entry(host).or_insert(Peer {
            vote,
            last_offset: vote.offset,
            last_read: now,
            readings: 0,
            window: None,
            is_live: true,
        });
        // A paused node reads old messages from all peers at once, and must not conclude that its clock is ahead. But
        // a reading that already disagrees is lowered at once.
        let has_changed = vote.trust != peer.vote.trust || agree(vote.offset, self.wall);
        // A peer that has corrected its time is lowered too. Its old time would otherwise get its new trust.
        let is_revised = (vote.trust != peer.vote.trust || vote.trust == ClockTrust::Corrected)
            && vote.offset.abs_diff(peer.vote.offset) > FAULT_MICROS;
        if is_revised || has_changed && !agree(peer.vote.offset, self.wall) {
            peer.vote = vote;
            peer.window = None;
        }
        peer.vote = ClockVote {
            offset: peer.vote.offset.max(vote.offset),
            ..vote
        };
        peer.last_offset = vote.offset;
        peer.last_read = now;
        peer.readings = peer.readings.saturating_add(1);
        let window = peer.window.get_or_insert(Window {
            opened: now,
            highest: vote.offset,
            readings: 0,
        });
        window.highest = window.highest.max(vote.offset);
        window.readings += 1;
        if window.readings >= WINDOW_READINGS && now.since(window.opened) >= WINDOW {
            peer.vote.offset = window.highest;
            peer.window = None;
        }
    }

    /// Records a time whose trust is unknown, if it is the first from this peer and one of the two clocks is faulty.
    /// Returns whether it did.
    pub fn observe_first(&mut self, host: HostId, offset: i64, now: Monotonic) -> bool {
        let is_news =
            !self.peers.contains_key(&host) && offset.abs_diff(self.offset) > FAULT_MICROS;
        if is_news {
            let trust = ClockTrust::Unconfirmed;
            self.observe(host, ClockVote { offset, trust }, now);
        }
        is_news
    }

    /// Adopts the wall clock, because this node is the only member.
    pub fn update_alone(&mut self, wall: i64) {
        *self = Self {
            trust: ClockTrust::Sole,
            ..Self::new(wall)
        };
    }

    /// Holds a vote. `wall` is the offset of the wall clock, and `members` tells for each other member whether it is up.
    pub fn update(&mut self, wall: i64, members: &BTreeMap<HostId, bool>, now: Monotonic) {
        let was_outvoted = self.is_outvoted();
        self.wall = wall;
        let mut votes = self.live_votes(members, now);
        let voters = (members.len() + 1).min(VOTERS_MAX);
        let majority = voters / 2 + 1;
        self.review_trust(&votes, majority);
        if self.trust != ClockTrust::Corrected && !(was_outvoted && votes.is_empty()) {
            self.offset = wall;
        }
        if votes.is_empty() {
            self.rival = None;
            return;
        }
        votes.insert(0, self.vote());
        self.count(&votes, majority, voters);
    }

    /// Returns the votes of the live peers, newest first.
    fn live_votes(&mut self, members: &BTreeMap<HostId, bool>, now: Monotonic) -> Vec<ClockVote> {
        self.peers.retain(|host, peer| {
            let is_up = members.get(host);
            peer.is_live = is_up == Some(&true) || now.since(peer.last_read) < FRESH;
            is_up.is_some()
        });
        let may_be_delayed = |peer: &Peer| {
            peer.readings < READINGS_MIN
                && !agree(self.wall, peer.vote.offset)
                && (0..DELAY_MICROS_MAX).contains(&self.wall.saturating_sub(peer.vote.offset))
        };
        let mut live: Vec<&Peer> = self
            .peers
            .values()
            .filter(|peer| peer.is_live && !may_be_delayed(peer))
            .collect();
        live.sort_by_key(|peer| Reverse(peer.last_read));
        live.into_iter().map(|peer| peer.vote).collect()
    }

    /// Decides whether this node votes with its wall clock, or with the time that it has kept.
    fn review_trust(&mut self, peers: &[ClockVote], majority: usize) {
        // The lower limit for returning keeps a clock at the edge from switching back and forth.
        let limit = match self.trust {
            ClockTrust::Unconfirmed => return,
            ClockTrust::Corrected => TOLERANCE_MICROS / 2,
            ClockTrust::Sole | ClockTrust::Confirmed => TOLERANCE_MICROS,
        };
        let is_near = |offset: i64| self.wall.abs_diff(offset) <= limit;
        let mut confirmed = peers
            .iter()
            .filter(|peer| peer.trust == ClockTrust::Confirmed);
        let is_shown = |peer: &ClockVote| {
            peer.trust != ClockTrust::Corrected && agree(peer.offset, self.offset)
        };
        self.trust = if self.trust == ClockTrust::Sole {
            if is_near(self.offset) {
                ClockTrust::Sole
            } else {
                ClockTrust::Unconfirmed
            }
        } else if is_near(self.offset) || confirmed.any(|peer| is_near(peer.offset)) {
            // In the second case, the monotonic clock stood still while the machine was suspended.
            ClockTrust::Confirmed
        } else if peers.iter().any(is_shown) || peers.len() + 1 < majority {
            ClockTrust::Corrected
        } else {
            // No wall clock shows the old time any more, so all of them have been set.
            ClockTrust::Unconfirmed
        };
    }

    /// Chooses the cluster time from the votes, of which this node's is the first.
    fn count(&mut self, votes: &[ClockVote], majority: usize, voters: usize) {
        self.rival = None;
        let mut clocks: Vec<ClockVote> = votes
            .iter()
            .copied()
            .filter(|vote| vote.trust != ClockTrust::Corrected)
            .collect();
        // Of two confirmed times, the later one wins: a frozen machine loses time, but none gains any unnoticed.
        let tallies = clocks.iter().map(|clock| {
            let supporters = votes
                .iter()
                .take(VOTERS_MAX)
                .filter(|vote| agree(vote.offset, clock.offset));
            let trust = supporters
                .clone()
                .map(|vote| vote.trust)
                .max()
                .unwrap_or_default();
            (supporters.count(), trust, clock.offset)
        });
        let Some((support, trust, mut winner)) = tallies.max() else {
            return;
        };
        let is_established = support >= majority.max(2) || trust >= ClockTrust::Corrected;
        if !is_established && trust == ClockTrust::Unconfirmed {
            if self.trust == ClockTrust::Corrected {
                return;
            }
            clocks.sort_unstable();
            let at = |index: usize| clocks.get(index).map_or(winner, |clock| clock.offset);
            let (mut earlier, mut later) = (at((clocks.len() - 1) / 2), at(clocks.len() / 2));
            if votes.len() < voters && !is_seconded(&clocks, later) {
                // The median of only some clocks can be one of a faulty minority.
                (earlier, later) = (at(0), at(clocks.len() - 1));
            }
            if earlier.abs_diff(later) > FAULT_MICROS {
                self.rival = Some(if self.wall <= earlier { later } else { earlier });
                return;
            }
            winner = later;
        }
        self.is_seconded = is_seconded(&clocks, winner);
        let keeps_wall = self.trust != ClockTrust::Corrected && agree(self.wall, winner);
        self.offset = if keeps_wall { self.wall } else { winner };
        self.trust = match (is_established, keeps_wall) {
            (true, true) => ClockTrust::Confirmed,
            (true, false) => ClockTrust::Corrected,
            (false, true) => self.trust,
            // The wall clock keeps its vote. Otherwise the first node of a cluster could impose a wrong time for good.
            (false, false) => ClockTrust::Unconfirmed,
        };
    }
}

#[cfg(test)]
mod tests;
