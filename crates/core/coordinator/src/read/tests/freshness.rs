//! Scripted tests of bounded, adaptive and session reads at ONE.

use super::*;
use crate::Scope;
use quorate_types::ProtocolBug;
use quorate_types::session::Tag;

const UNAVAILABLE: &str = "Cannot achieve consistency level ONE: the read's max_staleness or session needs a replica that is down";

fn run_of(name: char) -> Tag {
    Tag::of_number(name.into())
}

fn status(name: char, lag_millis: u64) -> ReplicaStatus {
    ReplicaStatus {
        lag: Some(Duration::from_millis(lag_millis)),
        held_back_by: Some(host('z')),
        run: Some(run_of(name)),
        may_have_lost_writes: false,
    }
}

/// Returns a bound of 200 ms, with these lags of a, b and c.
fn bounded(lags: [u64; 3]) -> Requirement {
    let all = plan(ConsistencyLevel::All, "").unwrap().contacts;
    let statuses = "abc"
        .chars()
        .zip(lags)
        .map(|(name, lag)| (host(name), status(name, lag)));
    Requirement {
        replicas: ReplicaSet::new(all.iter().map(|one| Replica::clone(one)).collect()),
        bound: Some(Duration::from_millis(200)),
        is_adaptive: false,
        session: None,
        statuses: statuses.collect(),
    }
}

/// Returns a session whose data reached `holders` 100 ms ago.
fn session(holders: &str, lags: [u64; 3]) -> Requirement {
    let dependency = Dependency {
        holders: holders.chars().map(run_of).collect(),
        quorum: (holders.len() > 1).then_some(Scope::Cluster),
        is_on_majority: false,
        age: Duration::from_millis(100),
    };
    Requirement {
        bound: None,
        session: Some([dependency].into_iter().collect()),
        ..bounded(lags)
    }
}

fn start(requirement: Requirement, down: &str, command: ReadCommand) -> (Read, Vec<Effect>) {
    let mut plan = plan(ConsistencyLevel::One, down).unwrap();
    plan.widen(&requirement);
    let (mut read, effects) = Read::compared(plan, command, true);
    read.require(requirement);
    (read, effects)
}

fn play_with(requirement: Requirement, down: &str, script: &str) -> String {
    run_script(start(requirement, down, command()), script)
}

fn step(read: &mut Read, input: Input) -> String {
    describe(read.on(Duration::ZERO, input)).join("; ")
}

#[test]
fn bounded_read_contacts_the_fewest_replicas_that_prove_it() {
    assert_eq!(
        play_with(bounded([200, 0, 0]), "", "a=7"),
        "data? a; rows 7"
    );
    assert_eq!(
        play_with(bounded([900, 900, 9]), "", "a=7 c#7"),
        "data? a; digest? c; rows 7"
    );
    assert_eq!(
        play_with(bounded([900; 3]), "", "a=7 b#7"),
        "data? a; digest? b; digest? c"
    );
    assert!(play_with(bounded([900; 3]), "", "a=7 b#7 c#7").ends_with("rows 7"));
    let mut with_minimum = bounded([900; 3]);
    with_minimum.replicas.policy.min_write_level = Some(ConsistencyLevel::Quorum);
    assert_eq!(
        play_with(with_minimum, "", "a=7 b#7"),
        "data? a; digest? b; rows 7"
    );
}

#[test]
fn reported_lag_over_the_bound_widens_the_read() {
    let (mut read, _) = start(bounded([9, 900, 9]), "", command());
    read.report(host('a'), status('a', 201));
    assert_eq!(step(&mut read, input("a=1")), "data? c");
    // The lag of a duplicate reply is no evidence for the rows of the first.
    read.report(host('a'), status('a', 0));
    assert_eq!(step(&mut read, input("a=7")), "");
    assert_eq!(step(&mut read, input("c=7")), "repair a x1; rows 7");
    assert_eq!(
        read.proven_staleness(),
        Some((Evidence::Lag, Duration::from_millis(9)))
    );
    assert_eq!(read.holders().as_slice(), [host('c')]);
    assert_eq!(read.included().len(), 2);
}

#[test]
fn unprovable_bound_fails_and_names_the_lagging_node() {
    let (mut read, _) = start(bounded([900; 3]), "c", command());
    assert_eq!(step(&mut read, input("a=7")), "");
    assert!(step(&mut read, input("b#7")).contains(UNAVAILABLE));
    assert_eq!(read.lag_held_back_by(), Some(host('z')));
}

#[test]
fn failed_data_replica_is_replaced_by_one_that_sent_a_digest() {
    assert_eq!(
        play_with(bounded([900, 9, 9]), "c", "b#7 a! b=7"),
        "data? a; digest? b; data? b; rows 7"
    );
}

#[test]
fn widened_filtered_read_is_repeated_without_the_filter() {
    let (mut read, _) = start(bounded([9; 3]), "", filtering_command());
    read.report(host('a'), status('a', 900));
    let nothing = |name| Input::Data(host(name), filtered_rows(0, 0));
    assert_eq!(step(&mut read, nothing('a')), "data? b");
    assert_eq!(step(&mut read, nothing('b')), "data? a; data? b");
    assert_eq!(step(&mut read, input("a=0")), "");
}

#[test]
fn adaptive_read_misses_its_bound_only_with_a_waiver() {
    for (is_granted, expected) in [(true, "rows 7"), (false, "")] {
        let adaptive = Requirement {
            is_adaptive: true,
            ..bounded([900; 3])
        };
        let (mut read, _) = start(adaptive, "", command());
        step(&mut read, input("a=7"));
        assert!(!read.wants_waiver());
        step(&mut read, Input::TargetPassed);
        assert!(read.wants_waiver());
        assert_eq!(step(&mut read, Input::Waiver(is_granted)), expected);
        assert_eq!(
            (read.wants_waiver(), read.proven_staleness()),
            (false, None)
        );
    }
}

/// **CR5**.
#[test]
fn session_dependency_is_never_waived() {
    let both = Requirement {
        is_adaptive: true,
        bound: Some(Duration::from_millis(200)),
        ..session("c", [900; 3])
    };
    let (mut read, _) = start(both, "", command());
    step(&mut read, input("a=7"));
    assert_eq!(step(&mut read, Input::TargetPassed), "");
    assert!(!read.wants_waiver());
}

#[test]
fn session_read_needs_a_holder_a_quorum_or_a_small_lag() {
    assert_eq!(
        play_with(session("a", [900; 3]), "", "a=7"),
        "data? a; rows 7"
    );
    assert_eq!(
        play_with(session("c", [900; 3]), "", "a=7"),
        "data? a; digest? c"
    );
    assert_eq!(
        play_with(session("c", [99; 3]), "c", "a=7"),
        "data? a; rows 7"
    );
    assert!(play_with(session("c", [900; 3]), "c", "a=7 b#7").contains(UNAVAILABLE));
    // Both holders have restarted.
    assert_eq!(
        play_with(session("xy", [900; 3]), "", "a=7 b#7"),
        "data? a; digest? b; rows 7"
    );
}

#[test]
fn holder_that_may_have_lost_its_log_is_not_trusted() {
    let mut requirement = session("ab", [900; 3]);
    requirement.statuses[0].1 = ReplicaStatus {
        may_have_lost_writes: true,
        ..ReplicaStatus::default()
    };
    assert!(!requirement.is_met_by(&[host('a'), host('c')]));
    assert!(requirement.is_met_by(&[host('b')]));
    ProtocolBug::inject(Some(ProtocolBug::TrustUnsyncedHolder));
    assert!(requirement.is_met_by(&[host('a')]));
    ProtocolBug::inject(None);
}
