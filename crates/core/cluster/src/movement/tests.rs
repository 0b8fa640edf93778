//! Tests of movement planning, participants and takeover.

use super::*;
use crate::testing::{self, applied};
use crate::{Level, MovementChange, Node, NodeChange, Transformation};
use quorate_types::{Monotonic, RequestError};
use std::time::Duration;
use uuid::Uuid;

const TIMEOUT: Duration = Duration::from_mins(10);

/// The nodes that are down, each for the same time. All others have long been up.
#[derive(Default, Clone)]
struct Outage {
    down: Vec<HostId>,
    duration: Duration,
    has_heartbeats: bool,
    broken_link: Option<(HostId, HostId)>,
}

impl LivenessView for Outage {
    fn is_up(&self, host: HostId) -> bool {
        !self.down.contains(&host)
    }

    fn has_heartbeats(&self, host: HostId) -> bool {
        self.is_up(host) || self.has_heartbeats
    }

    fn reaches(&self, from: HostId, to: HostId) -> bool {
        self.broken_link != Some((from, to))
    }

    fn down_for(&self, host: HostId) -> Duration {
        self.duration * u32::from(!self.is_up(host))
    }

    fn up_for(&self, host: HostId) -> Duration {
        TIMEOUT * u32::from(self.is_up(host))
    }
}

fn down(hosts: &[HostId], duration: Duration) -> Outage {
    Outage {
        down: hosts.to_vec(),
        duration,
        has_heartbeats: false,
        broken_link: None,
    }
}

fn host(number: u128) -> HostId {
    HostId(Uuid::from_u128(number))
}

/// Returns a cluster of `nodes` nodes with one table at replication factor `factor`.
fn cluster(nodes: u32, factor: &str) -> Metadata {
    // The tokens are given, because allocating them is slow.
    let node = |number| testing::node_at(number, "dc1", "r1", &[i64::from(number) << 59]);
    let metadata = testing::cluster_of("plans", (1..=nodes).map(node).collect());
    let replication = [("class", "NetworkTopologyStrategy"), ("dc1", factor)];
    let metadata = applied(&metadata, &testing::create_keyspace("k", &replication)).unwrap();
    let table = testing::definition("t", "a int", "a", "");
    applied(&metadata, &testing::create_table(table)).unwrap()
}

fn plan(
    metadata: &Metadata,
    liveness: Outage,
    change: &LayoutChange,
) -> Result<PlannedChange, PlanError> {
    let planner = Planner {
        metadata,
        liveness,
        local_node: Node {
            state: NodeState::Normal,
            ..testing::node(1, "dc1", "r1")
        },
        num_tokens: 4,
    };
    planner.plan(change)
}

/// Returns the metadata after a change has started with all nodes up.
fn started(metadata: &Metadata, change: &LayoutChange) -> Metadata {
    plan(metadata, Outage::default(), change)
        .unwrap()
        .next
        .unwrap()
}

fn replicate(factor: u32) -> LayoutChange {
    LayoutChange::Replicate {
        keyspace: "k".to_owned(),
        factors: BTreeMap::from([("dc1".to_owned(), factor)]),
    }
}

fn take_out(number: u128, are_dead: bool) -> LayoutChange {
    LayoutChange::TakeOut {
        hosts: BTreeSet::from([host(number)]),
        are_dead,
    }
}

fn report(metadata: &Metadata, host: HostId) -> Metadata {
    let movement = metadata.movement.as_ref().unwrap();
    let (movement, step) = (movement.id, movement.step);
    let report = MovementChange::Report {
        movement,
        step,
        host,
    };
    applied(metadata, &Transformation::Movement(report)).unwrap()
}

/// Returns the replica set of the last range, and its current and pending replicas.
fn last_range(metadata: &Metadata) -> (ReplicaSet, Vec<HostId>) {
    let set = metadata.replicas(metadata.keyspace("k").unwrap(), Token::MAX);
    let all = set.all().map(|one| one.host_id).collect();
    (set, all)
}

#[test]
fn node_is_removed_as_dead_only_after_its_heartbeats_have_stopped() {
    let (metadata, remove) = (cluster(4, "3"), take_out(4, true));
    let alive = Err(PlanError::NodeAlive(host(4)));
    assert_eq!(plan(&metadata, Outage::default(), &remove), alive);
    let silent = down(&[host(4)], SILENCE);
    let partitioned = Outage {
        has_heartbeats: true,
        ..silent.clone()
    };
    assert_eq!(plan(&metadata, partitioned, &remove), alive);
    let next = plan(&metadata, silent, &remove).unwrap().next.unwrap();
    assert!(next.topology().is_declared_dead(host(4)));
}

#[test]
fn decommission_is_rejected_while_a_gaining_node_is_down_before_level_6() {
    let outage = down(&[host(2)], SILENCE);
    let error = plan(&cluster(4, "3"), outage, &take_out(4, false)).unwrap_err();
    let expected = "cannot move the data of keyspace k while node 10.0.0.2:7000 is down: start it, or remove or replace all dead nodes in one operation";
    assert_eq!(
        RequestError::from(error),
        RequestError::Invalid(expected.to_owned())
    );
}

#[test]
fn restarting_node_is_not_replaced() {
    // The replacement has to wait, because a movement is in progress when it is requested.
    let moving = started(&cluster(4, "2"), &replicate(3));
    let replace = NodeChange::Replace {
        node: testing::node(5, "dc1", "r1"),
        dead: host(4),
    };
    let waiting = applied(&moving, &Transformation::Nodes(replace)).unwrap();
    let start = LayoutChange::TakeOut {
        hosts: BTreeSet::new(),
        are_dead: false,
    };
    let late = |outage| match plan(&waiting, outage, &start).unwrap().entry {
        Transformation::Movement(MovementChange::Start { late, .. }) => Vec::from_iter(late),
        other => panic!("{other:?}"),
    };
    assert_eq!(late(down(&[host(4)], SILENCE / 2)), [host(5)]);
    assert_eq!(late(down(&[host(4)], SILENCE)), []);
    assert_eq!(late(down(&[host(4), host(5)], SILENCE)), [host(5)]);
}

#[test]
fn impossible_or_empty_changes_are_rejected() {
    let metadata = cluster(2, "1");
    let error = |change| plan(&metadata, Outage::default(), &change).unwrap_err();
    assert_eq!(
        error(replicate(3)).to_string(),
        "datacenter dc1 has 2 nodes, too few for 3 replicas"
    );
    let same_rack = LayoutChange::Rack {
        host: host(1),
        rack: "r1".to_owned(),
    };
    assert!(matches!(error(same_rack), PlanError::RackUnchanged { .. }));
}

#[test]
fn plan_expires_when_placement_changes() {
    let before = cluster(2, "1");
    let after = started(&before, &replicate(2));
    assert_eq!(
        before.layout.check_plan_epoch(before.epoch, before.epoch),
        Ok(())
    );
    assert!(matches!(
        before.layout.check_plan_epoch(before.epoch, after.epoch),
        Err(PlanError::FutureEpoch { .. })
    ));
    assert!(matches!(
        after.layout.check_plan_epoch(after.epoch, before.epoch),
        Err(PlanError::Refused(_))
    ));
}

#[test]
fn estimate_extrapolates_local_data_and_checks_disk_space() {
    let join = LayoutChange::Join {
        rack: "r1".to_owned(),
    };
    let next = started(&cluster(1, "2"), &join);
    let estimate = |free| MovementPlan::estimate(&next, host(1), |_| 1_000_000, |_| free);
    let nodes: Vec<NodePlan> = estimate(None).unwrap().nodes.into_values().collect();
    let [new] = &nodes[..] else {
        panic!("{nodes:?}")
    };
    assert_eq!((new.address.as_str(), new.lost), ("", 0));
    assert!((999_900..=1_000_000).contains(&new.gained), "{new:?}");
    assert!(estimate(Some(new.gained)).is_ok());
    assert!(matches!(
        estimate(Some(new.gained - 1)),
        Err(PlanError::DiskSpace { .. })
    ));
}

#[test]
fn post_streaming_repair_waits_for_majorities_and_gaining_replicas() {
    let metadata = started(&cluster(4, "3"), &replicate(4));
    let (set, all) = last_range(&metadata);
    let without = |hosts| {
        metadata
            .participants()
            .repair_participants(&set, &down(hosts, 2 * TIMEOUT), TIMEOUT)
    };
    assert_eq!(without(&all[..1]), Ok(all[1..].to_vec()));
    assert_eq!(
        without(&all[..2]),
        Err(MissingParticipants::Majority("dc1".into()))
    );
    assert_eq!(without(&all[3..]), Err(MissingParticipants::Node(all[3])));
}

#[test]
fn post_streaming_repair_leaves_out_a_replica_that_is_behind_unless_it_needs_it() {
    let moving = started(&cluster(4, "3"), &replicate(4));
    let table = moving.table("k", "t").unwrap().id;
    let (set, all) = last_range(&moving);
    let participants = |behind: HostId, up: &[HostId]| {
        let mut metadata = moving.clone();
        let reason = crate::BehindReason::ModeChange;
        metadata.catch_up.add(table, behind, moving.epoch, reason);
        metadata
            .participants()
            .without_behind(table, &set, up.to_vec())
    };
    assert_eq!(participants(all[0], &all), all[1..]);
    assert_eq!(participants(all[1], &all[1..]), all[1..], "a majority");
    assert_eq!(participants(all[3], &all), all, "the gaining replica");
}

#[test]
fn replica_that_is_behind_repairs_only_if_dead_ones_leave_no_majority() {
    let mut before = at_newest_level(cluster(4, "3"));
    let table = before.table("k", "t").unwrap().id;
    let (reason, epoch) = (crate::BehindReason::Restore, before.epoch);
    before.catch_up.add(table, host(1), epoch, reason);
    let settling = |mut metadata: Metadata| {
        while metadata.movement.as_ref().unwrap().step == MovementStep::Copying {
            assert!(!metadata.participants().repairs_while_behind(table, host(1)));
            let waits_for = &metadata.movement.as_ref().unwrap().waits_for;
            let next = *waits_for.first().unwrap();
            metadata = report(&metadata, next);
        }
        metadata
    };
    let growing = settling(started(&before, &replicate(4)));
    assert!(!growing.participants().repairs_while_behind(table, host(1)));

    let removal = plan(&before, down(&[host(2)], SILENCE), &take_out(2, true));
    let removing = settling(removal.unwrap().next.unwrap());
    assert!(removing.participants().repairs_while_behind(table, host(1)));
    assert!(!removing.participants().repairs_while_behind(table, host(3)));
}

#[test]
fn leaving_replica_loads_its_late_part_before_it_repairs() {
    let mut metadata = started(&at_newest_level(cluster(4, "3")), &take_out(1, false));
    while metadata.movement.as_ref().unwrap().step == MovementStep::Copying {
        let next = *metadata
            .movement
            .as_ref()
            .unwrap()
            .waits_for
            .first()
            .unwrap();
        metadata = report(&metadata, next);
    }
    let (table, epoch) = (metadata.table("k", "t").unwrap().id, metadata.epoch);
    let part = crate::LatePart {
        snapshot: epoch,
        source: table,
        copy: table,
        published: epoch,
    };
    metadata.catch_up.late_parts.insert(table, part);
    let mut add = |number, reason| {
        metadata.catch_up.add(table, host(number), epoch, reason);
        metadata.participants().repairs_while_behind(table, host(1))
    };
    let restore = crate::BehindReason::Restore;
    assert!(!add(1, restore) && !add(2, restore));
    add(3, restore);
    assert!(add(4, restore), "no replica is a source");
    add(3, crate::BehindReason::LatePart);
    assert!(!add(4, crate::BehindReason::LatePart));
}

#[test]
fn post_streaming_repair_waits_for_a_losing_replica_until_the_timeout() {
    let metadata = started(&cluster(3, "3"), &replicate(2));
    let (set, all) = last_range(&metadata);
    let after = |time| {
        metadata
            .participants()
            .repair_participants(&set, &down(&all[2..], time), TIMEOUT)
    };
    assert_eq!(after(TIMEOUT), Err(MissingParticipants::Node(all[2])));
    assert_eq!(after(2 * TIMEOUT), Ok(all[..2].to_vec()));
}

#[test]
fn full_replicas_are_spared_if_the_gaining_one_preserves_majorities() {
    let (set, all) = last_range(&started(&cluster(3, "2"), &replicate(3)));
    let [first, second, gaining] = all[..] else {
        panic!("{all:?}")
    };
    assert_eq!(set.spared(&all, |host| host == first), [first]);
    assert_eq!(set.spared(&all, |host| host == gaining), []);
    assert_eq!(set.spared(&all, |host| host != gaining), [first, second]);
}

#[test]
fn full_replicas_are_not_spared_if_a_quorum_write_could_end_up_on_a_minority() {
    let (set, all) = last_range(&started(&cluster(5, "5"), &replicate(3)));
    let losing: Vec<HostId> = set.losing().map(|one| one.host_id).collect();
    assert_eq!(set.spared(&all, |_| true), losing);

    let staying = all[0];
    let spared = set.spared(&all, |host| host == staying);
    assert_eq!(spared, [staying], "the two others are a majority");
    assert_eq!(set.spared(&all[..2], |host| host == staying), []);
}

#[test]
fn first_live_member_takes_over_repair_but_not_streaming() {
    let outage = down(&[host(2)], SILENCE);
    let mut takeovers = Takeovers::default();
    let mut next = |metadata: &Metadata, me| {
        let assignment = takeovers.next_assignment(metadata, host(me), &outage)?;
        Some((assignment.host, assignment.yields))
    };
    let copying = started(&cluster(3, "2"), &replicate(3));
    assert_eq!(next(&copying, 1), Some((host(1), false)));
    let copying = report(&report(&copying, host(1)), host(3));
    assert_eq!(next(&copying, 1), None);
    let settling = report(&copying, host(2));
    assert_eq!(
        next(&settling, 1),
        Some((host(1), false)),
        "its own part comes first"
    );
    let settling = report(&report(&settling, host(1)), host(3));
    assert_eq!(next(&settling, 3), None);
    assert_eq!(next(&settling, 1), Some((host(2), true)));
    assert_eq!(
        next(&settling, 1),
        Some((host(2), false)),
        "it yields only once"
    );
}

#[test]
fn first_live_metadata_replica_replaces_one_that_stays_down() {
    let metadata = cluster(8, "1");
    let replicas: Vec<HostId> = metadata.metadata_replicas.iter().copied().collect();
    let exchange = |me, time| {
        metadata.metadata_replicas.next_exchange(
            &metadata.nodes,
            metadata.movement.as_ref(),
            me,
            &down(&replicas[..1], time),
        )
    };
    assert_eq!(exchange(replicas[1], SILENCE), None);
    assert_eq!(exchange(replicas[2], TIMEOUT), None);
    let Some(NodeChange::Relieve { absent, by }) = exchange(replicas[1], TIMEOUT) else {
        panic!("no exchange")
    };
    assert!(absent == replicas[0] && !replicas.contains(&by));
}

#[test]
fn node_streams_exactly_the_ranges_that_it_did_not_have() {
    let before = cluster(3, "1");
    let moving = started(&before, &replicate(3));
    let gained = moving.topology().ranges_gained_by(host(1));
    assert_eq!(gained, before.topology().ranges_not_on(host(1)));
    assert!(moving.topology().ranges_not_on(host(1)).is_empty());
    let assigned = moving
        .topology()
        .assigned_ranges(MovementStep::Copying, host(1));
    assert!(!assigned.is_empty() && assigned.is_sorted_by_key(|(_, range)| range.end()));
    for (table, range) in assigned {
        assert!(
            gained[&table.id]
                .iter()
                .any(|one| one.contains(range.end()))
        );
    }
}

fn at_newest_level(mut metadata: Metadata) -> Metadata {
    metadata.level = Level::NEWEST;
    metadata
}

/// Returns the entry with which a node that has `metadata` excuses another.
fn excuse(metadata: &Metadata, absent: HostId) -> Transformation {
    Transformation::Movement(MovementChange::Excuse {
        movement: metadata.movement.as_ref().unwrap().id,
        host: absent,
        micros: 7,
        after: metadata.absences.excused.keys().copied().collect(),
    })
}

/// Returns five nodes during a movement that makes a table transactional. Two of them can be excused.
fn changing_mode() -> Metadata {
    let options = testing::properties(&[(crate::TransactionalMode::NAME, "full")]);
    let alter = testing::alter_table("t", crate::TableChange::SetOptions(options));
    applied(&at_newest_level(cluster(5, "5")), &alter).unwrap()
}

/// Excuses a node, and finishes the movement without it.
fn finished_without(metadata: &Metadata, absent: HostId) -> Metadata {
    let mut metadata = applied(metadata, &excuse(metadata, absent)).unwrap();
    while let Some(movement) = metadata.movement.clone() {
        metadata = report(&metadata, *movement.waits_for.first().unwrap());
    }
    metadata
}

#[test]
fn movement_starts_without_a_node_only_if_majorities_remain() {
    let metadata = at_newest_level(cluster(4, "3"));
    let without = |hosts: &[HostId]| plan(&metadata, down(hosts, SILENCE), &replicate(4));
    without(&[host(2)]).unwrap();
    assert!(matches!(
        without(&[host(2), host(3)]),
        Err(PlanError::NodeDown { .. })
    ));
}

#[test]
fn absent_node_is_excused_after_a_wait() {
    let metadata = started(&at_newest_level(cluster(4, "3")), &replicate(4));
    let outage = down(&[host(2)], SILENCE);
    let mut watch = AbsenceWatch::default();
    let start = Monotonic::default();
    assert_eq!(watch.poll(&metadata, host(1), &outage, start), None);
    assert_eq!(
        watch.poll(&metadata, host(1), &outage, start.after(SILENCE)),
        Some(host(2))
    );
}

#[test]
fn excuse_is_ignored_if_another_was_committed_since_it_was_planned() {
    let moving = changing_mode();
    let one_excused = applied(&moving, &excuse(&moving, host(1))).unwrap();
    let (_, change) = one_excused.apply(&excuse(&moving, host(4))).unwrap();
    assert_eq!(change, crate::Change::None);
    let both_excused = applied(&one_excused, &excuse(&one_excused, host(4))).unwrap();
    assert!(both_excused.absences.is_excused(host(4)));
}

#[test]
fn excuse_that_would_leave_a_broken_link_waits_for_a_better_one() {
    let moving = changing_mode();
    let one_excused = applied(&moving, &excuse(&moving, host(1))).unwrap();
    // Returns the number of periods after which node 3 excuses a node, if nodes 2 and 5 cannot talk.
    let periods = |metadata: &Metadata, absent| {
        let outage = Outage {
            broken_link: Some((host(2), host(5))),
            ..down(&[host(absent)], SILENCE)
        };
        let mut watch = AbsenceWatch::default();
        (0..5).find(|period| {
            let now = Monotonic::default().after(SILENCE * *period);
            watch.poll(metadata, host(3), &outage, now) == Some(host(absent))
        })
    };
    assert_eq!(periods(&moving, 4), Some(1));
    assert_eq!(periods(&one_excused, 5), Some(1));
    assert_eq!(periods(&one_excused, 4), Some(2));
}

#[test]
fn pending_replica_is_an_unread_holder_while_the_movement_can_be_aborted() {
    let before = at_newest_level(cluster(4, "3"));
    let table = before.table("k", "t").unwrap().id;
    let set_in = |metadata: &Metadata| metadata.replicas_in(table, Token::MAX).unwrap();
    assert!(!set_in(&before).has_unread_holder());
    let mut set = set_in(&started(&before, &replicate(4)));
    assert!(set.has_unread_holder());
    Arc::make_mut(set.next.as_mut().unwrap()).is_settling = true;
    assert!(set.has_unread_holder());
}

#[test]
fn excused_node_catches_up_on_the_ranges_that_it_gains() {
    let moving = started(&at_newest_level(cluster(4, "3")), &replicate(4));
    let id = moving.movement.as_ref().unwrap().id;
    let after = finished_without(&moving, host(2));
    let table = after.table("k", "t").unwrap().id;
    assert!(after.catch_up.is_behind(table, host(2)));
    assert!(after.absences.excused.is_empty() && after.absences.handovers.is_empty());
    assert_eq!(
        after.absences.missed_gains(host(2), Epoch::NONE),
        BTreeMap::from([(id, moving.topology().ranges_gained_by(host(2)))])
    );
    assert_eq!(Metadata::decode(&after.encode()).unwrap(), after);
}

#[test]
fn excused_node_keeps_its_lost_ranges_until_it_has_handed_them_over() {
    let moving = started(&at_newest_level(cluster(4, "4")), &replicate(3));
    let through = moving.movement.as_ref().unwrap().id;
    let after = finished_without(&moving, host(2));
    let table = after.table("k", "t").unwrap().id;
    assert!(after.catch_up.is_empty());
    let lost = after.topology().ranges_not_on(host(2));
    let token = lost[&table][0].end();
    let set = after.replicas_in(table, token).unwrap();
    assert_eq!(set.outside_debtor(), Some(host(2)), "AB3");
    assert!(set.has_unread_holder());
    assert!(
        !set.intersects_allowed_writes(|other| other != host(2)),
        "AB3"
    );
    let regained = after
        .absences
        .ranges_to_clear(host(2), after.epoch.next(), lost);
    assert!(regained.is_empty(), "AB2");
    let report = MovementChange::HandedOver {
        host: host(2),
        through,
        planned: after.epoch,
    };
    let done = applied(&after, &Transformation::Movement(report)).unwrap();
    assert_eq!(done.absences, Absences::default());
}

#[test]
fn node_that_missed_a_mode_has_a_ceiling_without_a_handover() {
    let options = testing::properties(&[(crate::TransactionalMode::NAME, "full")]);
    let alter = testing::alter_table("t", crate::TableChange::SetOptions(options));
    let mut moving = applied(&at_newest_level(cluster(3, "3")), &alter).unwrap();
    while !moving.table("k", "t").unwrap().is_transactional() {
        let next = *moving.movement.as_ref().unwrap().waits_for.first().unwrap();
        moving = report(&moving, next);
    }
    let mut after = finished_without(&moving, host(2));
    let table = after.table("k", "t").unwrap().id;
    assert!(after.absences.handovers.is_empty());
    // A node that has missed only a policy may have the only other copy of a transaction.
    let reason = crate::BehindReason::PolicyChange;
    after.catch_up.add(table, host(3), moving.epoch, reason);
    let ceiling = |number| {
        after.absences.ceiling_while_behind(
            &after.keyspaces,
            &after.catch_up,
            host(number),
            table,
            TokenRange::FULL,
        )
    };
    assert_eq!([1, 2, 3].map(ceiling), [None, Some(7), None]);
    assert_eq!(Metadata::decode(&after.encode()).unwrap(), after);
}

#[test]
fn late_part_has_the_ranges_that_a_node_owes_but_not_those_that_it_has_gained() {
    let is_covered_by_even_nodes = |from: &str, to| {
        let moving = started(&at_newest_level(cluster(4, from)), &replicate(to));
        let after = finished_without(&moving, host(2));
        let table = after.table("k", "t").unwrap().id;
        let mut catalog = after.catalog(&crate::Selection::default(), |_| true);
        catalog.keep_absences_of(&after);
        let catalog = Metadata::decode(&catalog.encode()).unwrap();
        let late = catalog.topology().late_ranges(table, host(2));
        for (range, set) in moving.topology().ranges_by_id(table) {
            let is_late = late.iter().any(|late| late.intersection(range).is_some());
            assert_eq!(is_late, set.is_natural(host(2)));
        }
        catalog
            .catch_up
            .is_covered(catalog.topology(), table, |other| {
                [host(2), host(4)].contains(&other)
            })
    };
    assert!(!is_covered_by_even_nodes("4", 3));
    assert!(
        !is_covered_by_even_nodes("3", 4),
        "a node that is behind does not count"
    );
}

#[test]
fn removing_ranges_keeps_the_parts_between_them() {
    let range = |start, end| TokenRange::new(start, Token::new(end)).unwrap();
    let removed = [range(-5, 2), range(4, 6), range(20, 30)];
    assert_eq!(
        ranges::without(&[range(0, 10), range(20, 25)], &removed),
        [range(2, 4), range(6, 10)]
    );
}
