//! The state of a named consumer: its acknowledged position, and the leases of its members
//! (`docs/decisions/0113-named-consumers.md`).
//!
//! Each member *syncs* about once a second. A sync acknowledges a cursor, renews the lease, and moves the member towards
//! its share of the streams. Every new *assignment* has a higher *fence*. A stream that an assignment omits stays with the
//! member until a sync names the new fence, because the member may not have received the reply.

use crate::{Cursor, FeedError, Place, Rescan, Resume};
use bytes::Bytes;
use quorate_data::field::{ByteReader, DecodeError, Field, Trailing, fields};
use quorate_types::{Epoch, ProtocolBug, RequestError, TableId};
use std::ops::RangeInclusive;

/// The allowed lengths of a lease, and the default.
const LEASE_SECS: RangeInclusive<u32> = 5..=3_600;
const LEASE_SECS_DEFAULT: u32 = 30;
/// The time for which the streams of an expired lease stay unassigned, to allow for the nodes' clocks.
const TAKEOVER_DELAY_MICROS: u64 = 1_000_000;
const MEMBERS_MAX: usize = 128;
const NAME_BYTES_MAX: usize = 64;
/// The size of a stream's rescans from which one rescan of the whole stream replaces them, so that the state stays small.
const RESCANS_BYTES_MAX: usize = 1 << 10;

/// A named consumer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Group {
    /// Its name, which is unique in the feed.
    pub name: String,
    /// The role that created it, if clients log in.
    pub role: Option<String>,
    /// The age up to which its unacknowledged changes are kept, if an operator has set it.
    pub retention_secs: Option<u32>,
    /// The base table.
    table: TableId,
    /// The epoch at which the feed was enabled.
    feed: Epoch,
    /// The epoch of the last TRUNCATE that has been acknowledged.
    truncated: Epoch,
    /// The progress of the initial scan, until it ends.
    scan: Option<Resume>,
    /// One for each stream of the feed, in order.
    streams: Vec<Progress>,
    /// In the order in which they joined.
    members: Vec<Member>,
    last_fence: u64,
}

/// The acknowledged position in one stream. The fields are those of a [`Cursor`].
#[derive(Debug, Clone, PartialEq, Eq)]
struct Progress {
    place: Place,
    epoch: Epoch,
    rescans: Vec<Rescan>,
    watermark_max_secs: u64,
    resolved_micros: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Member {
    id: String,
    expires_micros: u64,
    /// The fence of the latest assignment, and its streams.
    fence: u64,
    assigned: Vec<u8>,
    /// The highest fence that the member has named.
    confirmed_fence: u64,
    /// The streams that it may still be reading. They include the assigned ones.
    held: Vec<u8>,
    is_exclusive: bool,
    /// Whether the consumer has been reset since it joined. It can then only leave.
    is_revoked: bool,
}

fields! {
    Group { name, role, retention_secs, table, feed, truncated, scan, streams, members, last_fence }
    Progress { place, epoch, rescans, watermark_max_secs, resolved_micros }
    Member { id, expires_micros, fence, assigned, confirmed_fence, held, is_exclusive, is_revoked }
}

/// A member's periodic request. Repeating it is safe.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemberSync {
    /// The member's ID, which is new each time that it joins.
    pub member: String,
    /// The fence of the last assignment that it has received, or 0 to join.
    pub fence: u64,
    /// The position up to which it has processed its streams.
    pub acknowledged: Option<Cursor>,
    /// The resolved time of that position, or 0.
    pub resolved_micros: u64,
    /// The length of the lease, or 0 for the default.
    pub lease_secs: u32,
    /// Whether the member gives up its streams.
    pub is_leaving: bool,
    /// Whether the member takes all streams or none. It applies when the member joins.
    pub is_exclusive: bool,
}

/// The reply to a [`MemberSync`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Assignment {
    /// A number that is higher than that of any earlier assignment of the consumer. It is 0 after the member has left.
    pub fence: u64,
    /// The member's streams with their acknowledged positions, if it has any.
    pub cursor: Option<Cursor>,
    /// The time for which no other member gets those streams.
    pub lease_left_micros: u64,
    /// The lowest resolved time that has been acknowledged in any stream of the feed.
    pub resolved_micros: u64,
}

/// Checks the name of a consumer or the ID of a member. Names appear in metrics and in suggested commands.
pub fn check_name(kind: &str, name: &str) -> Result<(), RequestError> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
    let has_plain_start = name.starts_with(|first: char| first.is_ascii_alphanumeric());
    if has_plain_start && name.len() <= NAME_BYTES_MAX && name.bytes().all(is_plain) {
        return Ok(());
    }
    Err(RequestError::Invalid(format!(
        "the name of a {kind} must have 1 to {NAME_BYTES_MAX} letters, digits, '_', '.' or '-', and begin with a letter or digit"
    )))
}

impl MemberSync {
    /// Checks the parts that do not depend on the consumer's state.
    pub fn check(&self) -> Result<(), RequestError> {
        check_name("member", &self.member)?;
        if self.lease_secs == 0 || LEASE_SECS.contains(&self.lease_secs) {
            return Ok(());
        }
        Err(RequestError::Invalid(format!(
            "a lease must last from {} to {} seconds",
            LEASE_SECS.start(),
            LEASE_SECS.end()
        )))
    }

    fn lease_micros(&self) -> u64 {
        match self.lease_secs {
            0 => micros(LEASE_SECS_DEFAULT),
            secs => micros(secs),
        }
    }
}

fn micros(secs: u32) -> u64 {
    u64::from(secs) * 1_000_000
}

impl Progress {
    fn of(cursor: &Cursor, stream: u8, place: Place) -> Self {
        let mut rescans = cursor.rescans.0.clone();
        rescans.retain(|rescan| rescan.stream == stream);
        if rescans.to_bytes().len() > RESCANS_BYTES_MAX {
            rescans = vec![Rescan {
                stream,
                token: None,
                after: None,
            }];
        }
        Self {
            place,
            epoch: cursor.epoch,
            watermark_max_secs: if rescans.is_empty() {
                0
            } else {
                cursor.watermark_max_secs.0
            },
            rescans,
            resolved_micros: 0,
        }
    }
}

impl Member {
    fn is_live(&self, now_micros: u64) -> bool {
        // A lease that ends later than any can comes from a wrong clock, and would block its streams until then.
        let latest = now_micros + 2 * micros(*LEASE_SECS.end());
        now_micros < self.expires_micros.saturating_add(TAKEOVER_DELAY_MICROS)
            && self.expires_micros <= latest
    }
}

impl Group {
    /// Returns a consumer without members. The cursor must have all streams of the feed.
    pub fn new(name: String, role: Option<String>, start: &Cursor) -> Self {
        Self {
            name,
            role,
            retention_secs: None,
            table: start.table,
            feed: start.feed,
            truncated: start.truncated,
            scan: start.scan.clone(),
            streams: start
                .streams
                .iter()
                .map(|(stream, place)| Progress::of(start, *stream, *place))
                .collect(),
            members: Vec::new(),
            last_fence: 0,
        }
    }

    /// Moves to another position. A member may be processing a page, so its streams stay unassigned until it leaves or
    /// its lease ends (**CF8**).
    pub fn reset(&mut self, start: &Cursor) {
        let mut members = std::mem::take(&mut self.members);
        members.retain(|member| !member.held.is_empty());
        for member in &mut members {
            member.is_revoked = true;
        }
        *self = Self {
            members,
            retention_secs: self.retention_secs,
            last_fence: self.last_fence,
            ..Self::new(self.name.clone(), self.role.clone(), start)
        };
    }

    /// Returns each stream with its acknowledged position.
    pub fn places(&self) -> Vec<(u8, Place)> {
        let places = self.streams.iter().map(|progress| progress.place);
        (0..=u8::MAX).zip(places).collect()
    }

    /// Returns whether the end of an initial scan has yet to be acknowledged.
    pub const fn is_scanning(&self) -> bool {
        self.scan.is_some()
    }

    /// Returns the ID and the held streams of each member that has a lease.
    pub fn leases(&self, now_micros: u64) -> Vec<(String, Vec<u8>)> {
        self.members
            .iter()
            .filter(|member| member.is_live(now_micros))
            .map(|member| (member.id.clone(), member.held.clone()))
            .collect()
    }

    /// Applies a sync. `truncated` is the epoch of the table's last TRUNCATE since the feed was enabled. After an error,
    /// the state must be discarded.
    pub fn sync(
        &mut self,
        sync: &MemberSync,
        truncated: Epoch,
        now_micros: u64,
    ) -> Result<Assignment, FeedError> {
        // The caller's own lease can be renewed late, as long as no other member has ended it.
        let ends_all_leases = sync.fence == 0 && ProtocolBug::JoinEndsLeases.is_injected();
        self.members.retain(|member| {
            member.id == sync.member || member.is_live(now_micros) && !ends_all_leases
        });
        let position = self
            .members
            .iter()
            .position(|member| member.id == sync.member);
        let (rank, mut member) = match position {
            Some(rank) => (rank, self.members.remove(rank)),
            None if sync.fence > 0 => return Err(FeedError::LeaseLost(self.name.clone())),
            None if self.members.len() >= MEMBERS_MAX => {
                return Err(RequestError::Invalid(format!(
                    "the consumer {} already has {MEMBERS_MAX} members, which is the limit",
                    self.name
                ))
                .into());
            }
            None => {
                let member = Member {
                    id: sync.member.clone(),
                    is_exclusive: sync.is_exclusive,
                    ..Member::default()
                };
                (self.members.len(), member)
            }
        };
        if member.is_revoked && sync.is_leaving {
            return Ok(Assignment::default());
        }
        if member.is_revoked || !(member.confirmed_fence..=member.fence).contains(&sync.fence) {
            return Err(FeedError::LeaseLost(self.name.clone()));
        }
        if let Some(cursor) = &sync.acknowledged {
            self.acknowledge(&member, cursor, sync.resolved_micros)?;
        }
        if sync.is_leaving {
            return Ok(Assignment::default());
        }
        if sync.fence == member.fence {
            member.confirmed_fence = member.fence;
            member.held.clone_from(&member.assigned);
            // The position within a change is not stored, so a new assignment would repeat the change.
            let is_within_change = sync
                .acknowledged
                .as_ref()
                .is_some_and(|cursor| cursor.lookup.is_some());
            if !is_within_change {
                let share = self.share(&member, rank, truncated);
                self.rebalance(&mut member, share, now_micros);
            }
        }
        // Renewing only an aged lease saves most writes of an idle consumer.
        let lease_micros = sync.lease_micros();
        let left_micros = member.expires_micros.saturating_sub(now_micros);
        if left_micros < lease_micros * 2 / 3 || !member.is_live(now_micros) {
            member.expires_micros = now_micros + lease_micros;
        }
        let assignment = Assignment {
            fence: member.fence,
            cursor: self.cursor_of(&member.assigned),
            lease_left_micros: member.expires_micros - now_micros,
            resolved_micros: self
                .streams
                .iter()
                .map(|progress| progress.resolved_micros)
                .min()
                .unwrap_or(0),
        };
        debug_assert!(
            member.held.iter().all(|stream| self.is_free(*stream)),
            "CF8: {member:?} shares a stream with one of {:?}",
            self.members
        );
        self.members.insert(rank, member);
        Ok(assignment)
    }

    fn is_free(&self, stream: u8) -> bool {
        self.members
            .iter()
            .all(|member| !member.held.contains(&stream))
    }

    /// Returns the number of streams that a member should have, while it is taken out of `members`.
    fn share(&self, member: &Member, rank: usize, truncated: Epoch) -> usize {
        if member.is_exclusive && self.members.iter().any(|other| !other.held.is_empty()) {
            return 0;
        }
        let streams = self.streams.len();
        let is_exclusive =
            member.is_exclusive || self.members.iter().any(|other| other.is_exclusive);
        // The end of a scan and a TRUNCATE concern the whole table. Only one member can order them with all changes.
        let sharers = if is_exclusive || self.is_scanning() || self.truncated < truncated {
            1
        } else {
            self.members.len() + 1
        };
        if rank >= sharers {
            return 0;
        }
        streams / sharers + usize::from(rank < streams % sharers)
    }

    /// Moves a member, which is taken out of `members`, towards its share.
    fn rebalance(&mut self, member: &mut Member, share: usize, now_micros: u64) {
        let mut assigned = member.assigned.clone();
        assigned.truncate(share);
        for (stream, _) in self.places() {
            if assigned.len() < share && self.is_free(stream) && !member.held.contains(&stream) {
                assigned.push(stream);
                member.held.push(stream);
            }
        }
        assigned.sort_unstable();
        member.held.sort_unstable();
        if assigned != member.assigned || member.fence == 0 {
            // The clock keeps fences rising when a consumer is dropped and created again.
            self.last_fence = now_micros.max(self.last_fence + 1);
            member.fence = self.last_fence;
            member.assigned = assigned;
        }
    }

    fn acknowledge(
        &mut self,
        member: &Member,
        cursor: &Cursor,
        resolved_micros: u64,
    ) -> Result<(), FeedError> {
        if (cursor.table, cursor.feed) != (self.table, self.feed) {
            return Err(FeedError::ForeignCursor);
        }
        let invalid = |message: &str| FeedError::from(RequestError::Invalid(message.to_owned()));
        let mut is_outdated =
            cursor.truncated < self.truncated || cursor.scan.is_some() && self.scan.is_none();
        for (stream, place) in &cursor.streams {
            match self.streams.get(usize::from(*stream)) {
                Some(stored) if member.held.contains(stream) => {
                    is_outdated |= place.offset < stored.place.offset;
                }
                _ => {
                    return Err(invalid(
                        "the acknowledged cursor has a stream that this member does not hold",
                    ));
                }
            }
        }
        // CF9: a request can be overtaken by a later one that went to another node.
        if is_outdated {
            return Ok(());
        }
        if cursor.streams.len() == self.streams.len() {
            self.truncated = cursor.truncated;
            self.scan.clone_from(&cursor.scan);
        } else if cursor.truncated > self.truncated {
            return Err(invalid(
                "the acknowledged cursor has passed a TRUNCATE in only some streams; set `consumer` in the Changes request",
            ));
        }
        for (stream, stored) in (0..=u8::MAX).zip(&mut self.streams) {
            if let Some(place) = cursor.place_of(stream) {
                *stored = Progress {
                    resolved_micros: stored.resolved_micros.max(resolved_micros),
                    ..Progress::of(cursor, stream, place)
                };
            }
        }
        Ok(())
    }

    /// Combines the positions of some streams. Events that only some of them have passed are delivered again.
    fn cursor_of(&self, streams: &[u8]) -> Option<Cursor> {
        let chosen = || {
            (0..=u8::MAX)
                .zip(&self.streams)
                .filter(move |(stream, _)| streams.contains(stream))
        };
        let rescans = chosen().flat_map(|(_, progress)| progress.rescans.iter().cloned());
        let watermarks = chosen().map(|(_, progress)| progress.watermark_max_secs);
        Some(Cursor {
            table: self.table,
            feed: self.feed,
            epoch: chosen().map(|(_, progress)| progress.epoch).min()?,
            truncated: self.truncated,
            streams: chosen()
                .map(|(stream, progress)| (stream, progress.place))
                .collect(),
            // During a scan, a member has all streams or none.
            scan: self.scan.clone(),
            lookup: None,
            rescans: Trailing(rescans.collect()),
            watermark_max_secs: Trailing(watermarks.filter(|secs| *secs > 0).min().unwrap_or(0)),
        })
    }
}
