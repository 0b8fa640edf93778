//! Scripted write tests. Notation: `a+` a acknowledges, `a!` a fails, `a?` a times out, `a~` a hint for a is
//! stored, `a-` the hint is refused, `a/` storing it fails, `@` the deadline passes.

use super::*;
use uuid::Uuid;

fn host(name: char) -> HostId {
    HostId(Uuid::from_u128(u128::from(u32::from(name))))
}

fn name(host: HostId) -> char {
    char::from_u32(host.0.as_u128() as u32).unwrap()
}

fn plan(level: ConsistencyLevel, down: &str) -> Result<WritePlan, RequestError> {
    let replicas: Vec<Replica> = "abc"
        .chars()
        .map(|name| Replica {
            host_id: host(name),
            datacenter: Arc::from("dc1"),
            rack: Arc::from("r1"),
            address: "127.0.0.1:7000".parse().unwrap(),
        })
        .collect();
    WritePlan::new(
        level,
        &ReplicationStrategy::Simple { factor: 3 },
        &ReplicaSet::new(replicas),
        &Arc::from("dc1"),
        |host| !down.contains(name(host)),
    )
}

fn describe(effects: Vec<Effect>) -> Vec<String> {
    effects
        .into_iter()
        .map(|effect| match effect {
            Effect::Answer(Ok(())) => "ok".to_owned(),
            Effect::Answer(Err(error)) => format!("{}: {error}", error.name()),
            Effect::Hint(host) => format!("hint {}", name(host)),
            Effect::Send(host) => format!("send {}", name(host)),
            Effect::PlanAgain(host) => format!("plan again with {}", name(host)),
        })
        .collect()
}

fn play(level: ConsistencyLevel, down: &str, script: &str) -> String {
    run_script(level, down, script).0
}

/// Runs a script and returns its effects as text, with the final state machine.
fn run_script(level: ConsistencyLevel, down: &str, script: &str) -> (String, Write) {
    let (mut write, effects) = Write::new(plan(level, down).unwrap(), WriteType::Simple);
    let mut output = describe(effects);
    output.retain(|what| !what.starts_with("send"));
    for word in script.split_whitespace() {
        let who = host(word.chars().next().unwrap());
        let input = match word.chars().last() {
            Some('+') => Input::Acknowledged(who),
            Some('!') => Input::Failed(who, FailureReason::Unknown),
            Some('*') => Input::Stale(who),
            Some('?') => Input::Failed(who, FailureReason::Timeout),
            Some('~') => Input::HintStored(who),
            Some('-') => Input::HintRefused(who),
            Some('/') => Input::HintFailed(who),
            _ => Input::DeadlinePassed,
        };
        output.extend(describe(write.on(Duration::ZERO, input)));
    }
    (output.join("; "), write)
}

/// **CW1**.
#[test]
fn a_quorum_of_acknowledgements_answers_once() {
    assert_eq!(play(ConsistencyLevel::Quorum, "", "a+ b+ c+"), "ok");
}

#[test]
fn a_repeated_acknowledgement_is_not_a_second_replica() {
    assert_eq!(play(ConsistencyLevel::Quorum, "", "a+ a+ a+"), "");
}

#[test]
fn a_replica_that_is_down_is_hinted_at_once() {
    assert_eq!(play(ConsistencyLevel::Quorum, "c", "a+ b+"), "hint c; ok");
}

#[test]
fn a_replica_that_is_late_is_hinted_after_the_answer() {
    assert_eq!(play(ConsistencyLevel::Quorum, "", "a+ b+ @"), "ok; hint c");
}

#[test]
fn deadline_returns_timeout_and_hints_pending_replicas() {
    assert_eq!(
        play(ConsistencyLevel::All, "", "a+ b+ @"),
        "hint c; WriteTimeout: Operation timed out - received only 2 responses."
    );
}

#[test]
fn too_many_failures_answer_before_the_deadline() {
    let output = play(ConsistencyLevel::Quorum, "", "a! b+ c! @");
    assert!(
        output.starts_with("hint a; hint c; WriteFailure: Operation failed - received 1"),
        "{output}"
    );
}

#[test]
fn replicas_that_merely_timed_out_make_a_timeout() {
    assert_eq!(
        play(ConsistencyLevel::All, "", "a? b+ c+"),
        "hint a; WriteTimeout: Operation timed out - received only 0 responses."
    );
}

#[test]
fn one_failure_does_not_hurt_a_quorum() {
    assert_eq!(play(ConsistencyLevel::Quorum, "", "a! b+ c+"), "hint a; ok");
}

#[test]
fn stale_plan_is_planned_again_unless_already_answered() {
    let quorum = |script| play(ConsistencyLevel::Quorum, "", script);
    assert_eq!(
        quorum("a+ b* c+"),
        "plan again with b; hint b",
        "c does not count"
    );
    assert_eq!(quorum("a* b*"), "plan again with a; hint a; hint b");
    assert_eq!(quorum("a+ b+ c*"), "ok; hint c");
}

#[test]
fn any_is_satisfied_by_a_stored_hint_and_quorum_is_not() {
    assert_eq!(
        play(ConsistencyLevel::Any, "abc", "a~ b~"),
        "hint a; hint b; hint c; ok"
    );
    assert_eq!(play(ConsistencyLevel::Quorum, "c", "c~ a+"), "hint c");
}

#[test]
fn write_plan_is_unavailable_with_too_few_live_replicas() {
    assert_eq!(
        plan(ConsistencyLevel::Quorum, "bc").unwrap_err(),
        RequestError::Unavailable {
            level: ConsistencyLevel::Quorum,
            required: 2,
            alive: 1,
            datacenter: None
        }
    );
    assert_eq!(
        plan(ConsistencyLevel::All, "c").unwrap_err(),
        RequestError::Unavailable {
            level: ConsistencyLevel::All,
            required: 3,
            alive: 2,
            datacenter: None
        }
    );
}

/// **CW3**.
#[test]
fn every_replica_ends_acknowledged_or_hinted() {
    let (output, write) = run_script(ConsistencyLevel::One, "", "a+ @");
    assert_eq!(output, "ok; hint b; hint c");
    assert!(!write.is_over(), "the hints are being stored");
    let (_, write) = run_script(ConsistencyLevel::One, "", "a+ @ b~ c-");
    assert!(write.is_over());
}

/// **CW4**.
#[test]
fn write_needs_no_retry_once_each_replica_has_it_or_a_hint() {
    let needs_no_retry = |down, script| {
        run_script(ConsistencyLevel::One, down, script)
            .1
            .needs_no_retry()
    };
    assert!(needs_no_retry("", "a+ b+ c+"));
    assert!(!needs_no_retry("", "a+ b+"), "c may still fail");
    assert!(!needs_no_retry("c", "a+ b+"), "the hint is being stored");
    assert!(needs_no_retry("c", "a+ b+ c~"));
    assert!(!needs_no_retry("c", "a+ b+ c/"), "c would miss it");
    assert!(needs_no_retry("c", "a+ b+ c-"), "c must be repaired anyway");
    let nowhere = run_script(ConsistencyLevel::Any, "abc", "a- b- c-").1;
    assert!(nowhere.is_over() && !nowhere.needs_no_retry());
}

#[test]
fn down_replica_is_hinted_only_once_its_hint_is_stored() {
    for (script, answer) in [
        ("", None),
        ("c-", None),
        ("c/", None),
        ("c~", Some(Answer::Hinted)),
    ] {
        let (_, write) = run_script(ConsistencyLevel::Quorum, "c", script);
        assert_eq!(write.replica_receipts()[2].answer, answer, "{script}");
    }
}

/// **CW5**.
#[test]
fn a_write_that_awaits_live_replicas_succeeds_once_they_acknowledge_or_are_excused() {
    use ConsistencyLevel::{All, One};
    let [a, b, c] = ['a', 'b', 'c'].map(host);
    let play = |level, down, last: &[Input]| {
        let (mut write, _) = Write::new(plan(level, down).unwrap(), WriteType::Simple);
        write.await_live_replicas();
        assert_eq!(write.on(Duration::ZERO, Input::Acknowledged(a)), []);
        let mut effects = write.on(Duration::ZERO, Input::Acknowledged(b));
        for input in last {
            assert!(!write.is_over());
            effects.extend(write.on(Duration::ZERO, *input));
        }
        describe(effects).join("; ")
    };
    assert_eq!(play(One, "c", &[]), "ok");
    assert_eq!(play(One, "", &[]), "");
    assert_eq!(play(One, "", &[Input::Acknowledged(c)]), "ok");
    assert_eq!(play(One, "", &[Input::Excused(c)]), "ok");
    assert_eq!(play(All, "", &[Input::Excused(c)]), "");
    let cut_off = [
        Input::Failed(c, FailureReason::NodeDown),
        Input::HintStored(c),
        Input::Excused(c),
    ];
    assert_eq!(play(One, "", &cut_off), "hint c; ok");
    assert_eq!(
        play(One, "", &[Input::DeadlinePassed]),
        "hint c; WriteTimeout: Operation timed out - received only 2 responses."
    );
    let refused = play(One, "", &[Input::Failed(c, FailureReason::Unknown)]);
    assert!(refused.starts_with("hint c; WriteFailure"), "{refused}");
}
