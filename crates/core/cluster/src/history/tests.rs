//! Tests of the hash chain and of the wait after a restart.

use super::*;
use crate::testing::{cluster_of, node};
use quorate_types::{HostId, Monotonic};

fn host(number: u32) -> HostId {
    node(number, "dc1", "r1").host_id
}

/// Returns a cluster of three nodes after one entry for each byte.
fn after(entries: &str) -> Metadata {
    let mut metadata = cluster_of(
        "c",
        (1..=3).map(|number| node(number, "dc1", "r1")).collect(),
    );
    for entry in entries.bytes() {
        metadata.level = Level::HISTORY;
        metadata.epoch = metadata.epoch.next();
        metadata.schema_epoch = metadata.epoch;
        metadata.extend_history(&[entry]);
    }
    metadata
}

fn claim(entries: &str, is_confirmed: bool) -> PeerClaim {
    PeerClaim {
        head: after(entries).mark(),
        conflict: None,
        is_confirmed,
    }
}

#[test]
fn fork_is_detected_even_if_later_entries_are_equal() {
    let local = after("abc");
    for (entries, expected) in [
        ("", Ancestry::Included),
        ("ab", Ancestry::Included),
        ("abc", Ancestry::Included),
        ("ax", Ancestry::Forked),
        ("axc", Ancestry::Forked),
        ("axcd", Ancestry::Ahead),
    ] {
        let other = after(entries);
        assert_eq!(local.ancestry(other.mark()), expected, "{entries}");
        assert_eq!(local.is_forked_from(&other), entries.contains('x'));
    }
    assert_eq!(
        local.history.last_shared(&after("axc").history),
        after("a").epoch
    );
    assert_ne!(local.schema_version(), after("axc").schema_version());
    assert_eq!(Metadata::decode(&local.encode()).unwrap(), local);
}

#[test]
fn history_that_skips_the_finalize_entry_is_forked() {
    let mut old = after("");
    old.epoch = old.epoch.next();
    old.extend_history(b"x");
    assert_eq!(old.history.head(), 0, "LV1");
    assert_eq!(old.ancestry(after("a").mark()), Ancestry::Forked);
    assert_eq!(after("ab").ancestry(old.mark()), Ancestry::Forked);
}

#[test]
fn node_that_is_behind_learns_of_a_fork_and_of_its_end() {
    let local = after("ab");
    let mut peers = PeerHistories::new(host(1), &local);
    let mut ahead = claim("axy", true);
    assert!(!peers.observe(&local, host(2), ahead));
    ahead.conflict = Some(after("ax").mark());
    assert!(peers.observe(&local, host(2), ahead));
    assert!(peers.observe(&local, host(2), claim("ab", false)));
    assert!(peers.forks().is_empty());
}

#[test]
fn restarted_node_waits_for_all_members_or_a_confirmed_one() {
    let local = after("a");
    let now = Monotonic(0);
    let mut peers = PeerHistories::new(host(1), &local);
    peers.observe(&local, host(2), claim("ab", true));
    assert_eq!(peers.awaited(&local, &[], now), [host(2), host(3)]);
    assert_eq!(peers.awaited(&after("ab"), &[], now), []);

    let mut peers = PeerHistories::new(host(1), &local);
    assert_eq!(peers.awaited(&local, &[host(2)], now), [host(3)]);
    // The time without a majority does not count.
    let later = now.after(RESTART_HOLD);
    peers.observe(&local, host(2), claim("a", false));
    assert_eq!(peers.awaited(&local, &[], later), [host(3)]);
    assert_eq!(peers.awaited(&local, &[], later.after(RESTART_HOLD)), []);
}

#[test]
fn confirmed_peer_does_not_end_the_wait_for_known_newer_entries() {
    let local = after("a");
    let mut peers = PeerHistories::new(host(1), &local);
    peers.observe(&local, host(2), claim("ab", true));
    peers.observe(&local, host(3), claim("a", true));
    assert_eq!(peers.awaited(&local, &[], Monotonic(0)), [host(2)]);
    peers.give_up(&[host(2)].into());
    assert_eq!(peers.awaited(&local, &[], Monotonic(0)), []);
}

#[test]
fn full_chain_drops_its_oldest_hash() {
    let mut metadata = after("a");
    let marks = (1..=MARKS_MAX as u64).map(|hash| HistoryMark {
        epoch: Epoch(hash),
        hash,
    });
    metadata.history = History(marks.collect());
    metadata.epoch = Epoch(MARKS_MAX as u64 + 1);
    metadata.extend_history(b"b");
    assert_eq!(metadata.history.0.len(), MARKS_MAX);
    let ancestry = |epoch, hash| {
        metadata.ancestry(HistoryMark {
            epoch: Epoch(epoch),
            hash,
        })
    };
    assert_eq!(ancestry(1, 1), Ancestry::Included);
    assert_eq!(ancestry(2, 1), Ancestry::Forked);
    assert_eq!(
        Metadata::decode(&metadata.encode()).unwrap().mark(),
        metadata.mark()
    );
}
