//! Scripted read tests. Notation: `a=7` a sends data 7, `a#7` a sends a digest of 7, `a!` a fails, `a~` a
//! acknowledges its repair, `?` the speculative retry is due, `@` the deadline passes.

mod freshness;

use super::*;
use bytes::Bytes;
use quorate_cluster::{ReplicaSet, ReplicationStrategy};
use quorate_data::key::row_suffix;
use quorate_data::read::{Chosen, ReadOutput, ReplicaFilter};
use quorate_data::{
    Cell, CellState, ColumnId, Entry, Limits, PartitionData, ReadBudget, ReadPurpose, ReadTarget,
    Row, Slice,
};
use quorate_types::{ConsistencyLevel, Epoch, NowInSeconds, ProtocolBug, TableId};
use uuid::Uuid;

fn host(name: char) -> HostId {
    HostId(Uuid::from_u128(u128::from(u32::from(name))))
}

fn name(host: HostId) -> char {
    char::from_u32(host.0.as_u128() as u32).unwrap()
}

fn plan(level: ConsistencyLevel, down: &str) -> Result<ReadPlan, RequestError> {
    let replicas: Vec<Replica> = "abc"
        .chars()
        .map(|name| Replica {
            host_id: host(name),
            datacenter: Arc::from("dc1"),
            rack: Arc::from("r1"),
            address: "127.0.0.1:7000".parse().unwrap(),
        })
        .collect();
    ReadPlan::new(
        level,
        &ReplicationStrategy::Simple { factor: 3 },
        &ReplicaSet::new(replicas),
        &Arc::from("dc1"),
        |host| !down.contains(name(host)),
        |replica| u64::from(u32::from(name(replica.host_id))),
    )
}

fn command() -> ReadCommand {
    ReadCommand {
        choice: None,
        table: TableId(Uuid::from_u128(1)),
        epoch: Epoch(1),
        now: NowInSeconds(100),
        purge_before_secs: 0,
        target: ReadTarget::Partition(Bytes::from_static(b"key")),
        slices: vec![Slice::everything()],
        reversed: false,
        purpose: ReadPurpose::Client,
        limits: Limits {
            rows: 100,
            rows_per_partition: u32::MAX,
            reply_bytes: ReadBudget::new(1 << 20),
            tombstones: 1_000,
        },
        after: None,
        cells: None,
        omitted_rows_max: 0,
    }
}

/// One row written at `timestamp`; none for 0.
fn rows(timestamp: i64) -> DataReply {
    if timestamp == 0 {
        return DataReply::default();
    }
    let cell = Cell {
        column: ColumnId(1),
        path: None,
        timestamp,
        state: CellState::Live(Bytes::from_static(b"v")),
    };
    let row = Row {
        cells: vec![cell],
        ..Row::default()
    };
    let entry = Entry {
        suffix: row_suffix(&[0x38]),
        fragment: row.encode(),
    };
    let partition = PartitionData {
        key: Bytes::from_static(b"key"),
        entries: vec![entry],
    };
    DataReply {
        partitions: vec![partition],
        ..DataReply::default()
    }
}

fn timestamp_of(reply: &DataReply) -> i64 {
    let entry = reply
        .partitions
        .first()
        .and_then(|partition| partition.entries.first());
    entry.map_or(0, |entry| {
        Row::decode(&entry.fragment)
            .unwrap()
            .cells
            .first()
            .unwrap()
            .timestamp
    })
}

fn describe(effects: Vec<Effect>) -> Vec<String> {
    effects
        .into_iter()
        .map(|effect| match effect {
            Effect::AskData(host) => format!("data? {}", name(host)),
            Effect::AskDigest(host) => format!("digest? {}", name(host)),
            Effect::Repair(host, mutations) => {
                format!("repair {} x{}", name(host), mutations.len())
            }
            Effect::PlanAgain(host) => format!("plan again with {}", name(host)),
            Effect::Answer(Ok(reply)) => format!("rows {}", timestamp_of(&reply)),
            Effect::Answer(Err(error)) => format!("{}: {error}", error.name()),
        })
        .collect()
}

fn input(word: &str) -> Input {
    let who = host(word.chars().next().unwrap());
    let number = || {
        word.get(2..)
            .and_then(|digits| digits.parse().ok())
            .unwrap_or(0)
    };
    match word.chars().nth(1) {
        Some('=') => Input::Data(who, rows(number())),
        Some('+') => {
            let digest = rows(number()).digest(&command());
            Input::DigestedData(who, Box::new((rows(number()), digest)))
        }
        Some('*') => Input::Stale(who),
        Some('#') => Input::Digest(who, rows(number()).digest(&command())),
        Some('!') => Input::Failed(who, FailureReason::Unknown),
        Some('%') => Input::Failed(who, FailureReason::ReadSize),
        Some('~') => Input::Repaired(who),
        _ if word == "?" => Input::SpeculationDue,
        _ => Input::DeadlinePassed,
    }
}

fn run_script((mut read, effects): (Read, Vec<Effect>), script: &str) -> String {
    let mut output = describe(effects);
    for word in script.split_whitespace() {
        output.extend(describe(read.on(Duration::ZERO, input(word))));
    }
    output.join("; ")
}

fn play(level: ConsistencyLevel, script: &str) -> String {
    run_script(
        Read::compared(plan(level, "").unwrap(), command(), true),
        script,
    )
}

#[test]
fn agreeing_quorum_answers_once() {
    assert_eq!(
        play(ConsistencyLevel::Quorum, "a=7 b#7 c#7"),
        "data? a; digest? b; rows 7"
    );
}

#[test]
fn rows_with_a_known_digest_are_compared_like_others() {
    for script in ["a=7 b#7", "b#8 a=7 b=8 a~", "? c=7 a=7", "? c=8 a=7 a~"] {
        assert_eq!(
            play(ConsistencyLevel::Quorum, &script.replace('=', "+")),
            play(ConsistencyLevel::Quorum, script)
        );
    }
}

#[test]
fn partial_rows_that_differ_are_read_again_whole() {
    let partial = |name, timestamp| {
        let reply = DataReply {
            is_partial: true,
            ..rows(timestamp)
        };
        Input::Data(host(name), reply)
    };
    let start = || {
        let selection = quorate_data::read::CellSelection::of_columns(Vec::new(), Vec::new());
        let command = ReadCommand {
            cells: Some(Arc::new(selection)),
            ..command()
        };
        let (mut read, _) = Read::range(plan(ConsistencyLevel::Quorum, "").unwrap(), command, true);
        assert!(read.on(Duration::ZERO, partial('a', 7)).is_empty());
        read
    };
    let agreed = start().on(Duration::ZERO, partial('b', 7));
    assert_eq!(describe(agreed), ["rows 7"]);
    let mut read = start();
    let differed = read.on(Duration::ZERO, partial('b', 8));
    assert_eq!(describe(differed), ["data? a", "data? b"]);
    assert!(read.command().cells.is_none());
    assert_eq!(read.command().limits.tombstones, u32::MAX);
    assert!(read.on(Duration::ZERO, partial('a', 8)).is_empty(), "late");
    assert_eq!(
        run_script((read, Vec::new()), "a=7 b=8 a~"),
        "repair a x1; rows 8"
    );
}

/// **OM2**.
#[test]
fn replies_that_omit_rows_are_merged_only_if_they_omit_the_same() {
    let omitting = |name, timestamp, count, digest| {
        let reply = DataReply {
            omitted: OmittedRows { count, digest },
            ..rows(timestamp)
        };
        Input::Data(host(name), reply)
    };
    let after_mismatch = || {
        let command = ReadCommand {
            omitted_rows_max: u32::MAX,
            ..command()
        };
        let quorum = plan(ConsistencyLevel::Quorum, "").unwrap();
        let (mut read, _) = Read::compared(quorum, command, true);
        let data = omitting('a', 7, 1_000, 1);
        assert!(read.on(Duration::ZERO, data).is_empty());
        // The replicas differ only in the omitted rows.
        let differed = read.on(Duration::ZERO, input("b#7"));
        assert_eq!(describe(differed), ["data? a", "data? b"]);
        assert_eq!(read.command().omitted_rows_max, 936);
        assert!(read.on(Duration::ZERO, omitting('a', 7, 936, 2)).is_empty());
        read
    };
    let same = after_mismatch().on(Duration::ZERO, omitting('b', 8, 936, 2));
    assert_eq!(describe(same), ["repair a x1"]);

    let mut read = after_mismatch();
    let different = read.on(Duration::ZERO, omitting('b', 8, 936, 3));
    assert_eq!(describe(different), ["data? a", "data? b"]);
    assert_eq!(read.command().omitted_rows_max, 0);
    let late = omitting('a', 7, 936, 2);
    assert!(read.on(Duration::ZERO, late).is_empty());
    assert_eq!(
        run_script((read, Vec::new()), "b=8 a=7 b=8 a~"),
        "data? a; data? b; repair a x1; rows 8"
    );
}

#[test]
fn a_digest_that_comes_first_waits_for_the_data() {
    assert_eq!(
        play(ConsistencyLevel::Quorum, "b#7 a=7"),
        "data? a; digest? b; rows 7"
    );
}

#[test]
fn a_repeated_reply_is_not_a_second_replica() {
    assert_eq!(
        play(ConsistencyLevel::Quorum, "a=7 a=7"),
        "data? a; digest? b"
    );
}

#[test]
fn read_at_one_contacts_one_replica_without_digests() {
    assert_eq!(play(ConsistencyLevel::One, "a=7"), "data? a; rows 7");
}

/// **CR4**.
#[test]
fn read_repair_completes_before_client_is_answered() {
    assert_eq!(
        play(ConsistencyLevel::Quorum, "a=0 b#7 b=7 a~"),
        "data? a; digest? b; data? b; repair a x1; rows 7"
    );
}

#[test]
#[should_panic(expected = "data? b; rows 7")]
fn injected_omission_of_read_repair_is_caught() {
    ProtocolBug::inject(Some(ProtocolBug::SkipReadRepair));
    read_repair_completes_before_client_is_answered();
}

#[test]
fn unacknowledged_read_repair_times_out() {
    assert_eq!(
        play(ConsistencyLevel::Quorum, "a=0 b#7 b=7 @"),
        "data? a; digest? b; data? b; repair a x1; \
         ReadTimeout: Operation timed out - received only 1 responses."
    );
}

#[test]
fn a_replica_lost_while_it_is_repaired_is_replaced_by_a_spare_one() {
    assert_eq!(
        play(ConsistencyLevel::Quorum, "a=0 b#7 b=7 a! b=7 c=7"),
        "data? a; digest? b; data? b; repair a x1; data? b; data? c; rows 7"
    );
}

#[test]
fn replica_failure_during_repair_fails_read_without_spare() {
    let output = play(ConsistencyLevel::All, "a=0 b#7 c#7 b=7 c=7 a!");
    assert!(output.contains("ReadFailure: Operation failed"), "{output}");
}

#[test]
fn without_read_repair_the_merged_rows_are_answered_at_once() {
    let read = Read::compared(
        plan(ConsistencyLevel::Quorum, "").unwrap(),
        command(),
        false,
    );
    assert_eq!(
        run_script(read, "a=0 b#7 b=7"),
        "data? a; digest? b; data? b; rows 7"
    );
}

#[test]
fn a_replica_that_fails_is_replaced_by_a_spare_one() {
    assert_eq!(
        play(ConsistencyLevel::Quorum, "a! b#7 c=7"),
        "data? a; digest? b; data? c; rows 7"
    );
    assert_eq!(
        play(ConsistencyLevel::Quorum, "a=7 b! c#7"),
        "data? a; digest? b; digest? c; rows 7"
    );
}

#[test]
fn stale_plan_is_planned_again() {
    let output = play(ConsistencyLevel::Quorum, "a=5 b* b#5 c=5");
    assert!(output.ends_with("plan again with b"), "{output}");
}

#[test]
fn replica_whose_digest_is_outstanding_at_a_mismatch_can_replace_a_lost_one() {
    for script in ["a=7 ? b#8 c#7 b! c=7", "a=7 ? b#8 b! c#7 c=7"] {
        assert_eq!(
            play(ConsistencyLevel::Quorum, script),
            "data? a; digest? b; digest? c; data? b; data? c; rows 7"
        );
    }
}

#[test]
fn a_slow_read_asks_one_more_replica() {
    assert_eq!(
        play(ConsistencyLevel::Quorum, "a=7 ? c#7"),
        "data? a; digest? b; digest? c; rows 7"
    );
    assert_eq!(
        play(ConsistencyLevel::One, "? b=7"),
        "data? a; data? b; rows 7"
    );
}

#[test]
fn too_many_failures_answer_before_the_deadline() {
    let output = play(ConsistencyLevel::All, "a=7 b!");
    assert!(
        output.contains("ReadFailure: Operation failed - received 1"),
        "{output}"
    );
}

#[test]
fn replicas_without_memory_fail_a_read_as_overloaded() {
    assert!(play(ConsistencyLevel::Quorum, "a% b#7 c=7").ends_with("rows 7"));
    let output = play(ConsistencyLevel::Quorum, "a% b% c%");
    assert!(output.contains("The replicas are overloaded"), "{output}");
    let output = play(ConsistencyLevel::Quorum, "a% b! c!");
    assert!(output.contains("ReadFailure"), "{output}");
}

#[test]
fn timeout_reports_whether_data_was_present() {
    let timeout = |script: &str| {
        let plan = plan(ConsistencyLevel::Quorum, "").unwrap();
        let (mut read, _) = Read::compared(plan, command(), true);
        let effects = script
            .split_whitespace()
            .flat_map(|word| read.on(Duration::ZERO, input(word)))
            .collect::<Vec<_>>();
        match effects.last() {
            Some(Effect::Answer(Err(RequestError::ReadTimeout {
                received,
                data_present,
                ..
            }))) => (*received, *data_present),
            other => panic!("expected a timeout, got {other:?}"),
        }
    };
    assert_eq!(timeout("a=7 @"), (1, true));
    assert_eq!(timeout("b#7 @"), (1, false));
    assert_eq!(timeout("@"), (0, false));
}

#[test]
fn a_range_read_takes_data_from_all_contacts_and_repairs() {
    let read = Read::range(plan(ConsistencyLevel::Quorum, "").unwrap(), command(), true);
    assert_eq!(
        run_script(read, "a=7 b=0 b~"),
        "data? a; data? b; repair b x1; rows 7"
    );
}

#[test]
fn read_plan_is_unavailable_with_too_few_live_replicas() {
    assert_eq!(
        plan(ConsistencyLevel::Quorum, "bc").unwrap_err(),
        RequestError::Unavailable {
            level: ConsistencyLevel::Quorum,
            required: 2,
            alive: 1,
            datacenter: None
        }
    );
}

#[test]
fn finished_read_emits_no_effects() {
    assert_eq!(
        play(ConsistencyLevel::One, "a=7 b=9 @ ?"),
        "data? a; rows 7"
    );
}

/// Like [`rows`], but filtered by a replica whose candidates have the digest `candidates`.
fn filtered_rows(timestamp: i64, candidates: u128) -> DataReply {
    DataReply {
        chosen: Some(Box::new(Chosen {
            count: 0,
            candidates: RowDigest(candidates),
            rows_read: 1,
            read_to: None,
            is_whole: true,
            is_keys: false,
        })),
        ..rows(timestamp)
    }
}

fn filtering_command() -> ReadCommand {
    ReadCommand {
        choice: Some(ReplicaFilter {
            tests: Vec::new(),
            indexed: 0,
            wanted: ReadOutput::Rows,
            has_static_rows: false,
            is_compared: false,
            rows_read_max: 10,
        }),
        ..command()
    }
}

#[test]
fn filtered_read_answers_when_candidates_agree() {
    let plan = plan(ConsistencyLevel::Quorum, "").unwrap();
    let (mut read, effects) = Read::compared(plan, filtering_command(), true);
    assert!(read.command().choice.as_ref().unwrap().is_compared);
    assert_eq!(describe(effects), ["data? a", "digest? b"]);
    let data = Input::Data(host('a'), filtered_rows(7, 1));
    assert!(read.on(Duration::ZERO, data).is_empty());
    let digest = Input::Digest(host('b'), filtered_rows(0, 1).digest(&filtering_command()));
    assert_eq!(describe(read.on(Duration::ZERO, digest)), ["rows 7"]);
}

#[test]
fn filtered_read_falls_back_to_unfiltered_on_mismatch() {
    let plan = plan(ConsistencyLevel::Quorum, "").unwrap();
    let (mut read, _) = Read::compared(plan, filtering_command(), true);
    read.on(Duration::ZERO, Input::Data(host('a'), filtered_rows(7, 1)));
    // Another one is asked meanwhile, and answers when it is too late.
    assert_eq!(
        describe(read.on(Duration::ZERO, Input::SpeculationDue)),
        ["digest? c"]
    );
    let digest = Input::Digest(host('b'), filtered_rows(0, 2).digest(&filtering_command()));
    assert_eq!(
        describe(read.on(Duration::ZERO, digest)),
        ["data? a", "data? b", "data? c"]
    );
    assert!(read.command().choice.is_none());
    let late = Input::Data(host('c'), filtered_rows(9, 3));
    assert!(read.on(Duration::ZERO, late).is_empty());
    read.on(Duration::ZERO, Input::Data(host('a'), rows(7)));
    let output = describe(read.on(Duration::ZERO, Input::Data(host('b'), rows(8))));
    assert_eq!(output, ["repair a x1"]);
    assert_eq!(
        describe(read.on(Duration::ZERO, Input::Repaired(host('a')))),
        ["rows 8"]
    );
}
