//! The dependency graph of transactions, and the search for a cycle in it.

use crate::history::transactions::{RowKey, Value};
use std::collections::{BTreeMap, VecDeque};

/// The reason why one transaction must precede another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Dependency {
    Write(RowKey),
    Read(RowKey),
    Anti(RowKey),
    RealTime,
}

/// A directed graph. Its first nodes are the transactions, and the others are points in time.
pub(super) struct Graph {
    transactions: usize,
    edges: Vec<Vec<(usize, Dependency)>>,
}

impl Graph {
    pub(super) fn new(transactions: usize) -> Self {
        Self {
            transactions,
            edges: vec![Vec::new(); transactions],
        }
    }

    pub(super) fn add(&mut self, from: usize, to: usize, dependency: Dependency) {
        if let Some(edges) = self.edges.get_mut(from) {
            edges.push((to, dependency));
        }
    }

    /// Orders each transaction after those that completed before it began. The edges pass through a chain with one
    /// node for each time of completion, because direct edges would be quadratic in number.
    pub(super) fn add_real_time(&mut self, intervals: &[(Value, u64, Option<u64>)]) {
        let mut times: Vec<u64> = intervals
            .iter()
            .filter_map(|(.., completed)| *completed)
            .collect();
        times.sort_unstable();
        times.dedup();
        let first = self.edges.len();
        self.edges.resize(first + times.len(), Vec::new());
        for node in first + 1..self.edges.len() {
            self.add(node - 1, node, Dependency::RealTime);
        }
        let count_before = |time| times.partition_point(|other| *other < time);
        for (value, invoked, completed) in intervals.iter().copied() {
            if let Some(latest) = count_before(invoked).checked_sub(1) {
                self.add(first + latest, value, Dependency::RealTime);
            }
            if let Some(completed) = completed {
                self.add(value, first + count_before(completed), Dependency::RealTime);
            }
        }
    }

    /// Returns the transactions of a cycle, each with the edge that leaves it.
    pub(super) fn cycle(&self) -> Option<Vec<(Value, Dependency)>> {
        let start = self.node_on_cycle()?;
        // A breadth-first search finds a shorter cycle than the one that revealed this node.
        let mut parents = BTreeMap::new();
        let mut queue = VecDeque::from([start]);
        while !parents.contains_key(&start) {
            let node = queue.pop_front()?;
            for (next, dependency) in self.edges.get(node)? {
                parents.entry(*next).or_insert_with(|| {
                    queue.push_back(*next);
                    (node, *dependency)
                });
            }
        }
        let mut cycle = vec![*parents.get(&start)?];
        while let Some((node, _)) = cycle.last().filter(|(node, _)| *node != start) {
            cycle.push(*parents.get(node)?);
        }
        cycle.retain(|(node, _)| *node < self.transactions);
        cycle.reverse();
        Some(cycle)
    }

    /// Searches depth first for an edge back into the current path.
    fn node_on_cycle(&self) -> Option<usize> {
        let mut is_on_path = BTreeMap::new();
        for root in 0..self.edges.len() {
            if is_on_path.contains_key(&root) {
                continue;
            }
            is_on_path.insert(root, true);
            let mut path = vec![(root, self.edges.get(root)?.iter())];
            while let Some((node, edges)) = path.last_mut() {
                let Some((next, _)) = edges.next() else {
                    is_on_path.insert(*node, false);
                    path.pop();
                    continue;
                };
                match is_on_path.get(next) {
                    Some(true) => return Some(*next),
                    Some(false) => {}
                    None => {
                        is_on_path.insert(*next, true);
                        path.push((*next, self.edges.get(*next)?.iter()));
                    }
                }
            }
        }
        None
    }
}
