//! Token allocation for joining nodes, and rebalancing. The goal is that each node's ownership is proportional to
//! its number of tokens, both for primary ranges and at replication factor 3.
//!
//! Only nodes of the same datacenter count, because each datacenter replicates independently. The first node's
//! tokens are evenly spaced. Each later node first splits equal shares off the nodes that own the most, and a local
//! search then moves its tokens to reduce the imbalance. The result is the same on every node: the search is
//! bounded by a step count rather than a clock, seeds its generator from the cluster and datacenter names, and uses
//! integer arithmetic.
//!
//! The metadata log stores a join without its tokens, and each node allocates them again when it replays the entry.
//! The result of [`allocate_tokens`] is therefore part of the data format, and must never change.

use crate::{Node, NodePosition, NodeState, Nodes};
use quorate_ring::balance::{Balance, Owner};
use quorate_types::{HostId, Token, murmur3_h1};
use std::collections::{BTreeMap, BTreeSet};

/// How many tokens a node can own.
pub(crate) const NUM_TOKENS_MAX: u32 = 256;
/// How many ring entries the search may look at; some 10 ms, whatever the size of the ring.
const SEARCH_ENTRIES_MAX: usize = 1_000_000;
const SEARCH_STEPS_MAX: usize = 6_000;

/// Returns a token's ring position as an unsigned number that sorts like the token.
fn position_of(token: Token) -> u64 {
    u64::from_be_bytes(token.to_sorted_bytes())
}

fn token_at(position: u64) -> Token {
    Token::from_sorted_bytes(position.to_be_bytes())
}

fn owners<'a>(nodes: &[&'a Node]) -> Vec<Owner<'a>> {
    let owner = |node: &&'a Node| Owner {
        rack: &node.rack,
        positions: node.tokens.iter().copied().map(position_of).collect(),
    };
    nodes.iter().map(owner).collect()
}

/// Allocates tokens for `joining`, which must not be on the ring yet. Returns `num_tokens` unused tokens, with the
/// count clamped to between 1 and 256.
///
/// # Panics
///
/// Panics if it allocates the wrong number of tokens, which would be a bug.
pub fn allocate_tokens(
    nodes: &Nodes,
    cluster_name: &str,
    joining: &Node,
    num_tokens: u32,
) -> BTreeSet<Token> {
    let num_tokens = usize::try_from(num_tokens.clamp(1, NUM_TOKENS_MAX)).unwrap_or(1);
    let locals: Vec<&Node> = nodes
        .present_nodes()
        .filter(|node| node.datacenter == joining.datacenter && !node.tokens.is_empty())
        .collect();
    let seed = seed(cluster_name, joining, locals.len());
    let positions = if locals.is_empty() {
        evenly_spaced(seed, num_tokens)
    } else {
        let mut balance = Balance::new(&owners(&locals), &joining.rack, num_tokens);
        balance.split_largest_ranges(num_tokens);
        search(&mut balance, seed);
        balance.positions_of(locals.len())
    };
    let mut taken: BTreeSet<Token> = nodes
        .present_nodes()
        .flat_map(|node| node.tokens.iter().copied())
        .collect();
    let mut tokens = BTreeSet::new();
    for position in positions {
        let mut position = position;
        // On a collision take the next position; the effect on ownership is negligible.
        while !taken.insert(token_at(position)) {
            position = position.wrapping_add(1);
        }
        tokens.insert(token_at(position));
    }
    assert_eq!(
        tokens.len(),
        num_tokens,
        "each position became a token of its own"
    );
    tokens
}

/// Returns new tokens for existing nodes that make ownership proportional to each node's number of tokens. Tokens
/// move as little as necessary, and not at all in a datacenter that is already balanced.
pub fn rebalanced(nodes: &Nodes, cluster_name: &str) -> BTreeMap<HostId, NodePosition> {
    let mut positions = BTreeMap::new();
    for datacenter in nodes.datacenters() {
        let members = nodes.values();
        let members =
            members.filter(|node| node.state == NodeState::Normal && node.datacenter == datacenter);
        let members: Vec<&Node> = members.collect();
        let Some(mut balance) = Balance::of_all(&owners(&members)) else {
            continue;
        };
        if balance.is_even() {
            continue;
        }
        let seed = members
            .first()
            .map_or(0, |first| seed(cluster_name, first, members.len()));
        let before = balance.cost();
        balance.spread();
        refine_balance(&mut balance, seed);
        if !balance.is_even() && balance.cost() > before / 2 {
            // Racks of different sizes cannot be even.
            continue;
        }
        for (member, node) in members.iter().enumerate() {
            let tokens = balance.positions_of(member).into_iter().map(token_at);
            let position = NodePosition {
                rack: node.rack.clone(),
                tokens: tokens.collect(),
            };
            if position.tokens != node.tokens {
                positions.insert(node.host_id, position);
            }
        }
    }
    positions
}

/// Depends on names and counts only, so that clusters differ and nodes agree.
fn seed(cluster_name: &str, joining: &Node, local_count: usize) -> u64 {
    let mut bytes = Vec::new();
    for text in [cluster_name, joining.datacenter.as_str()] {
        bytes.extend(text.as_bytes());
        bytes.push(0);
    }
    bytes.extend(u64::try_from(local_count).unwrap_or(u64::MAX).to_be_bytes());
    murmur3_h1(&bytes).cast_unsigned()
}

/// Returns evenly spaced positions, offset by the seed.
fn evenly_spaced(seed: u64, num_tokens: usize) -> Vec<u64> {
    let count = u64::try_from(num_tokens).unwrap_or(1);
    let spacing = u64::MAX / count;
    let offset = seed % spacing;
    (0..count).map(|index| offset + index * spacing).collect()
}

fn search_steps(balance: &Balance) -> usize {
    (SEARCH_ENTRIES_MAX / balance.entry_count()).min(SEARCH_STEPS_MAX)
}

/// Returns a random position near `before`. Long moves find the right range, and short moves refine the position.
fn near(balance: &Balance, before: u64, random: &mut SplitMix) -> u64 {
    let reach = balance.mean_width() >> (random.next() % 8);
    let offset = random.next() % (2 * reach + 1);
    before.wrapping_add(offset).wrapping_sub(reach)
}

/// Moves an entry, and undoes the move if it raises the cost.
fn try_move(balance: &mut Balance, moved: usize, position: u64, cost: &mut i128) {
    let before = balance.position(moved);
    let Some(moved) = balance.move_entry(moved, position) else {
        return;
    };
    if let Some(new_cost) = balance.cost_within(*cost) {
        *cost = new_cost;
    } else {
        balance
            .move_entry(moved, before)
            .expect("its old position is free again");
    }
}

/// Moves the tokens of all nodes in small steps until the ring is balanced or the step limit is reached.
fn refine_balance(balance: &mut Balance, seed: u64) {
    let mut random = SplitMix(seed);
    let mut cost = balance.cost();
    for _ in 0..search_steps(balance) {
        if balance.is_even() {
            return;
        }
        let moved = balance.random_entry(random.next());
        let position = near(balance, balance.position(moved), &mut random);
        try_move(balance, moved, position, &mut cost);
    }
}

/// Moves one token of the joining node at a time, keeping improvements, until the step limit is reached.
fn search(balance: &mut Balance, seed: u64) {
    let steps = search_steps(balance);
    let mut random = SplitMix(seed);
    let mut cost = balance.cost();
    for step in 0..steps {
        let moved = balance.random_of_joining(random.next());
        let position = if step % 2 == 0 && step < steps / 2 {
            random.next()
        } else {
            near(balance, balance.position(moved), &mut random)
        };
        try_move(balance, moved, position, &mut cost);
    }
}

/// A small generator with a known sequence (Steele, Lea and Flood's SplitMix64).
struct SplitMix(u64);

impl SplitMix {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }
}

#[cfg(test)]
mod tests;
