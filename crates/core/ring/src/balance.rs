//! A cost function that measures how unevenly a datacenter's ring is owned, and the operations that reduce it.
//!
//! Nodes repeat token allocation when they replay the metadata log, so these results must never change.

use std::collections::BTreeMap;

/// The replication factor at which balance is evaluated, in addition to the primary ranges.
const REFERENCE_FACTOR: usize = 3;
/// Relative deviations are counted in millionths.
const MILLION: i64 = 1_000_000;
/// The maximum number of passes of `spread` over the ring.
const SPREAD_ROUNDS: usize = 300;
/// The maximum number of entries that `spread` visits, which takes at most a second.
const SPREAD_ENTRIES_MAX: usize = 10_000_000;
/// The largest deviation at which a ring counts as balanced, so that no range is moved.
const BALANCED_DEVIATION_MAX: i64 = MILLION / 20;

/// A node that has tokens.
pub struct Owner<'a> {
    /// The name of its rack.
    pub rack: &'a str,
    /// Its tokens, as unsigned numbers that sort like them.
    pub positions: Vec<u64>,
}

/// A datacenter's ring with the joining node's tokens in it.
pub struct Balance {
    /// Positions and their owners, sorted by position. Positions are unique.
    entries: Vec<(u64, usize)>,
    members: Vec<Member>,
    rack_count: usize,
}

/// A node; the last one is the joining one.
struct Member {
    rack: usize,
    tokens: i64,
    /// The node's target ownership of primary ranges; `replicated_target` includes replicas.
    primary_target: i64,
    replicated_target: i64,
}

/// The whole ring, in the units that ownership is added up in.
const WHOLE: i64 = 1 << 32;

impl Balance {
    /// The ring of `locals`, who have tokens; the joining node has none yet.
    pub fn new(locals: &[Owner<'_>], joining_rack: &str, num_tokens: usize) -> Self {
        let mut racks = BTreeMap::new();
        let weights: Vec<(usize, i64)> = locals
            .iter()
            .map(|node| (node.rack, node.positions.len()))
            .chain([(joining_rack, num_tokens)])
            .map(|(rack, weight)| {
                let next = racks.len();
                let rack = *racks.entry(rack).or_insert(next);
                (rack, i64::try_from(weight).unwrap_or(1))
            })
            .collect();
        let rack_count = racks.len();
        let total: i64 = weights.iter().map(|(_, weight)| weight).sum();
        let members = weights
            .iter()
            .map(|(rack, weight)| {
                let in_rack: i64 = weights
                    .iter()
                    .filter(|(other, _)| other == rack)
                    .map(|(_, weight)| weight)
                    .sum();
                let factor = i64::try_from(REFERENCE_FACTOR.min(weights.len())).unwrap_or(1);
                // With as many racks as replicas each rack holds everything once.
                let replicated = if rack_count == REFERENCE_FACTOR {
                    WHOLE * weight / in_rack
                } else {
                    (WHOLE * weight * factor / total).min(WHOLE)
                };
                Member {
                    rack: *rack,
                    tokens: *weight,
                    primary_target: WHOLE * weight / total,
                    replicated_target: replicated,
                }
            })
            .collect();
        let mut entries: Vec<(u64, usize)> = locals
            .iter()
            .enumerate()
            .flat_map(|(member, node)| {
                node.positions
                    .iter()
                    .map(move |position| (*position, member))
            })
            .collect();
        entries.sort_unstable();
        Self {
            entries,
            members,
            rack_count,
        }
    }

    /// Returns the ring of existing members, with no joining node, or `None` if `members` is empty.
    pub fn of_all(members: &[Owner<'_>]) -> Option<Self> {
        let (last, others) = members.split_last()?;
        let mut balance = Self::new(others, last.rack, last.positions.len());
        let joining = balance.joining();
        let entries = last.positions.iter().map(|position| (*position, joining));
        balance.entries.extend(entries);
        balance.entries.sort_unstable();
        Some(balance)
    }

    fn joining(&self) -> usize {
        self.members.len() - 1
    }

    /// Returns the number of tokens on the ring.
    pub fn entry_count(&self) -> usize {
        self.entries.len()
    }

    /// Returns the mean width of a range.
    pub fn mean_width(&self) -> u64 {
        u64::MAX / u64::try_from(self.entries.len()).unwrap_or(1)
    }

    /// Returns the positions of a member's tokens.
    pub fn positions_of(&self, member: usize) -> Vec<u64> {
        self.entries
            .iter()
            .filter(|(_, owner)| *owner == member)
            .map(|(position, _)| *position)
            .collect()
    }

    /// The index of an entry, chosen by `random`.
    pub fn random_entry(&self, random: u64) -> usize {
        let count = u64::try_from(self.entries.len().max(1)).unwrap_or(1);
        usize::try_from(random % count).unwrap_or(0)
    }

    /// The index of one of the joining node's entries, chosen by `random`.
    pub fn random_of_joining(&self, random: u64) -> usize {
        let joining = self.joining();
        let count = self.members.last().map_or(1, |member| member.tokens);
        let mut skipped = random % count.max(1).unsigned_abs();
        for (index, (_, owner)) in self.entries.iter().enumerate() {
            if *owner == joining {
                if skipped == 0 {
                    return index;
                }
                skipped -= 1;
            }
        }
        0
    }

    /// Returns the position of an entry.
    pub fn position(&self, index: usize) -> u64 {
        self.entries.get(index).map_or(0, |(position, _)| *position)
    }

    /// Moves an entry and returns its new index, or `None` if the position is taken.
    pub fn move_entry(&mut self, index: usize, position: u64) -> Option<usize> {
        let at = self.entries.partition_point(|(other, _)| *other < position);
        if self
            .entries
            .get(at)
            .is_some_and(|(other, _)| *other == position)
        {
            return None;
        }
        let (_, member) = self.entries.remove(index);
        let at = if index < at { at - 1 } else { at };
        self.entries.insert(at, (position, member));
        Some(at)
    }

    /// The width of the range that ends at this entry. A ring of one entry is all its own.
    fn width(&self, index: usize) -> u64 {
        let before = index.checked_sub(1).unwrap_or(self.entries.len() - 1);
        width_between(self.position(before), self.position(index))
    }

    /// Adds the joining node's tokens. Each takes an equal part of the node's share from the widest range of the
    /// member that most exceeds its target.
    pub fn split_largest_ranges(&mut self, num_tokens: usize) {
        let joining = self.joining();
        let share = self
            .members
            .last()
            .map_or(0, |member| member.primary_target);
        let mut left = u128::from(u64::try_from(share).unwrap_or(0)) << 32;
        for remaining in (1..=num_tokens).rev() {
            let cut =
                u64::try_from(left / u128::try_from(remaining).unwrap_or(1)).unwrap_or(u64::MAX);
            let index = self.widest_of_richest();
            let width = self.width(index);
            let cut = cut.clamp(1, (width / 8).saturating_mul(7).max(1));
            let position = self.position(index).wrapping_sub(width).wrapping_add(cut);
            left = left.saturating_sub(u128::from(cut));
            let at = self.entries.partition_point(|(other, _)| *other < position);
            self.entries.insert(at, (position, joining));
        }
        // Ranges too narrow to split produce equal positions; separate them.
        for index in 1..self.entries.len() {
            let before = self.position(index - 1);
            if let Some((position, _)) = self.entries.get_mut(index)
                && *position <= before
            {
                *position = before.saturating_add(1);
            }
        }
    }

    fn widest_of_richest(&self) -> usize {
        let richest = self
            .members
            .iter()
            .zip(self.primary_excess())
            .map(|(member, excess)| deviation(excess, member.primary_target))
            .take(self.joining())
            .enumerate()
            .max_by_key(|(member, deviation)| (*deviation, usize::MAX - member))
            .map_or(0, |(member, _)| member);
        (0..self.entries.len())
            .filter(|index| {
                self.entries
                    .get(*index)
                    .is_some_and(|(_, owner)| *owner == richest)
            })
            .max_by_key(|index| self.width(*index))
            .unwrap_or(0)
    }

    fn units(&self, index: usize) -> i64 {
        units_of(self.width(index))
    }

    /// Repeatedly shifts each token in favour of the neighbour that owns less, counting both primary and replicated
    /// ranges. Takes time proportional to the size of the ring.
    pub fn spread(&mut self) {
        let count = self.entries.len();
        let tokens: Vec<i64> = self.members.iter().map(|member| member.tokens).collect();
        let of = |list: &[i64], member: usize| list.get(member).copied().unwrap_or(0);
        for _ in 0..SPREAD_ENTRIES_MAX
            .div_euclid(count.max(1))
            .min(SPREAD_ROUNDS)
        {
            let (mut primary, mut replicated) = (self.primary_excess(), self.replicated_excess());
            for index in 0..count {
                let next = (index + 1) % count;
                let owner = |index: usize| self.entries.get(index).map_or(0, |entry| entry.1);
                let (one, other) = (owner(index), owner(next));
                // Moving a token transfers the adjacent range from one replica to another.
                let (here, there) = (self.replicas(index), self.replicas(next));
                let (losing, gaining) = (here.first_not_in(&there), there.first_not_in(&here));
                let per_token =
                    |excess: &[i64], member| of(excess, member) / of(&tokens, member).max(1);
                let mut units = (per_token(&primary, one) - per_token(&primary, other)) / 4;
                if let (Some(losing), Some(gaining)) = (losing, gaining) {
                    units += (per_token(&replicated, losing) - per_token(&replicated, gaining)) / 4;
                }
                // Each keeps three quarters of its range, so that the order stays.
                let width = self.width(if units > 0 { index } else { next });
                let by = (units.unsigned_abs() << 32).min(width / 4);
                let position = self.position(index);
                let moved = if units > 0 {
                    position.checked_sub(by)
                } else {
                    position.checked_add(by)
                };
                let (Some(moved), Some(entry)) = (moved, self.entries.get_mut(index)) else {
                    continue;
                };
                entry.0 = moved;
                let by = i64::try_from(by >> 32).unwrap_or(0) * units.signum();
                add(&mut primary, one, -by);
                add(&mut primary, other, by);
                if let (Some(losing), Some(gaining)) = (losing, gaining) {
                    add(&mut replicated, losing, -by);
                    add(&mut replicated, gaining, by);
                }
            }
        }
    }

    /// Returns each member's ownership of primary ranges above its target.
    fn primary_excess(&self) -> Vec<i64> {
        let mut excess: Vec<i64> = self.members.iter().map(|one| -one.primary_target).collect();
        let mut start = self.entries.last().map_or(0, |entry| entry.0);
        for &(end, owner) in &self.entries {
            add(&mut excess, owner, units_of(width_between(start, end)));
            start = end;
        }
        excess
    }

    /// Returns each member's ownership above its target, including replicas.
    fn replicated_excess(&self) -> Vec<i64> {
        let members = self.members.iter();
        let mut excess: Vec<i64> = members.map(|one| -one.replicated_target).collect();
        if self.members.len() <= REFERENCE_FACTOR {
            // Every member replicates every range.
            let total: i64 = (0..self.entries.len()).map(|index| self.units(index)).sum();
            for one in &mut excess {
                *one += total;
            }
            return excess;
        }
        // The replicas of a range are among its owner and the replicas of the next range, so one backward pass
        // finds them all.
        let mut replicas = self.replicas(0);
        for (index, (_, owner)) in self.entries.iter().enumerate().rev() {
            let next = std::mem::replace(&mut replicas, Replicas::new(self.rack_count));
            replicas.offer(*owner, self.rack(*owner));
            for &(member, rack) in next.chosen() {
                replicas.offer(member, rack);
            }
            let units = self.units(index);
            for &(member, _) in replicas.chosen() {
                add(&mut excess, member, units);
            }
        }
        excess
    }

    /// Returns whether every member's ownership is close to its target.
    pub fn is_even(&self) -> bool {
        let largest = self.with_replicas(self.primary_deviations()).largest;
        largest <= i128::from(BALANCED_DEVIATION_MAX).pow(2)
    }

    /// Grows with the squares of the members' relative deviations, and most with the largest.
    pub fn cost(&self) -> i128 {
        self.cost_of(self.with_replicas(self.primary_deviations()))
    }

    /// Returns the cost, unless it exceeds `limit`. The primary ranges alone rule out most moves of a search.
    pub fn cost_within(&self, limit: i128) -> Option<i128> {
        let primary = self.primary_deviations();
        if self.cost_of(primary) > limit {
            return None;
        }
        Some(self.cost_of(self.with_replicas(primary))).filter(|cost| *cost <= limit)
    }

    fn cost_of(&self, squares: Squares) -> i128 {
        squares.sum + squares.largest * i128::try_from(self.members.len()).unwrap_or(1)
    }

    fn primary_deviations(&self) -> Squares {
        let mut squares = Squares::default();
        for (member, excess) in self.members.iter().zip(self.primary_excess()) {
            squares.add(deviation(excess, member.primary_target));
        }
        squares
    }

    /// Adds the deviations of the ownership that includes replicas.
    fn with_replicas(&self, mut squares: Squares) -> Squares {
        for (member, excess) in self.members.iter().zip(self.replicated_excess()) {
            squares.add(deviation(excess, member.replicated_target));
        }
        squares
    }

    /// Returns the replicas of the range that ends at this entry.
    fn replicas(&self, index: usize) -> Replicas {
        let wanted = REFERENCE_FACTOR.min(self.members.len());
        let mut replicas = Replicas::new(self.rack_count);
        let (before, after) = self.entries.split_at(index);
        for (_, member) in after.iter().chain(before) {
            replicas.offer(*member, self.rack(*member));
            if replicas.count == wanted {
                break;
            }
        }
        replicas
    }

    fn rack(&self, member: usize) -> usize {
        self.members.get(member).map_or(0, |member| member.rack)
    }
}

/// The sum and the largest of the squares of some deviations.
#[derive(Clone, Copy, Default)]
struct Squares {
    sum: i128,
    largest: i128,
}

impl Squares {
    fn add(&mut self, deviation: i64) {
        let square = i128::from(deviation) * i128::from(deviation);
        self.sum += square;
        self.largest = self.largest.max(square);
    }
}

/// Chooses the replicas of one range at the reference factor, as `NetworkTopologyStrategy` does.
struct Replicas {
    /// The first `count` slots hold the chosen members and their racks.
    slots: [(usize, usize); REFERENCE_FACTOR],
    count: usize,
    /// How many more replicas may be in a rack that already has one.
    repeats: usize,
}

impl Replicas {
    const fn new(rack_count: usize) -> Self {
        Self {
            slots: [(0, 0); REFERENCE_FACTOR],
            count: 0,
            repeats: REFERENCE_FACTOR.saturating_sub(rack_count),
        }
    }

    fn chosen(&self) -> &[(usize, usize)] {
        self.slots.get(..self.count).unwrap_or_default()
    }

    /// Chooses the next member in ring order, if it is eligible.
    fn offer(&mut self, member: usize, rack: usize) {
        let mut is_repeat = false;
        for &(other, other_rack) in self.chosen() {
            if other == member {
                return;
            }
            is_repeat |= other_rack == rack;
        }
        if let Some(repeats) = self.repeats.checked_sub(usize::from(is_repeat))
            && let Some(slot) = self.slots.get_mut(self.count)
        {
            *slot = (member, rack);
            self.count += 1;
            self.repeats = repeats;
        }
    }

    fn first_not_in(&self, other: &Self) -> Option<usize> {
        let mut chosen = self.chosen().iter();
        let found = chosen.find(|one| !other.chosen().contains(one));
        found.map(|(member, _)| *member)
    }
}

/// Returns the width of the range between two positions, which is the whole ring if they are equal.
const fn width_between(start: u64, end: u64) -> u64 {
    match end.wrapping_sub(start) {
        0 => u64::MAX,
        width => width,
    }
}

/// Converts a width to the units of [`WHOLE`].
const fn units_of(width: u64) -> i64 {
    (width >> 32).cast_signed()
}

fn add(owned: &mut [i64], member: usize, units: i64) {
    if let Some(owned) = owned.get_mut(member) {
        *owned += units;
    }
}

/// By how many millionths of its target a member owns more (or less).
fn deviation(excess: i64, target: i64) -> i64 {
    // An excess is at most `WHOLE`, so the product cannot overflow.
    excess * MILLION / target.max(1)
}
