//! Tests of argument parsing and formatting.

use super::outcome::{JobDetails, Outcome};
use super::restore::{restore_request, undrop_request};
use super::values::{ArgumentError, Replication, parse_seconds, selection};
use super::{BackupVerb, json, text};
use crate::Verb;
use crate::tests::parse;
use quorate_client::proto;
use quorate_client::proto::list_backups_response::{Backup, Manifest};
use quorate_client::proto::restore_request::{FromBackup, Source};
use serde_json::Value;

fn request(line: &str) -> Result<proto::RestoreRequest, ArgumentError> {
    match parse(line).unwrap().verb {
        Verb::Backup(BackupVerb::Restore(args)) => restore_request(args),
        Verb::Backup(BackupVerb::Undrop { tables, options }) => undrop_request(tables, options),
        other => panic!("not a restore: {other:?}"),
    }
}

fn parsed_json(outcome: &Outcome) -> Value {
    serde_json::from_str(&json::of(outcome)).unwrap()
}

#[test]
fn parser_accepts_only_options_that_apply() {
    for line in [
        "snapshot create nightly shop --ttl 7d",
        "backup init main --no-encryption --adopt",
        "backup run main shop.carts --detach",
        "backup run main --full",
        "backup schedule main",
        "backup schedule main --off",
        "backup schedule main shop --every 24h --keep 7d,4w --deep",
        "backup verify main/id --deep",
        "backup prune main --keep 7d --dry-run",
        "backup delete main/id --detach",
        "restore --snapshot nightly --allow-partial",
        "job wait 7 --output json",
    ] {
        assert!(parse(line).is_ok(), "{line}");
    }
    for line in [
        "backup schedule main shop",
        "backup schedule main --keep 7d",
        "backup schedule main --off --deep",
        "backup verify main/",
        "backup prune main",
        "backup delete main",
        "restore",
        "restore main --dry-run --detach",
        "restore --snapshot nightly --roles",
        "restore --snapshot nightly --shift-ttl",
        "undrop",
    ] {
        assert!(parse(line).is_err(), "{line}");
    }
}

#[test]
fn contradictory_restores_are_rejected() {
    for (line, error) in [
        ("restore main shop --snapshot s", ArgumentError::TwoSources),
        ("restore main/id --snapshot s", ArgumentError::TwoSources),
        ("restore main --as copy", ArgumentError::NothingToRename),
        ("undrop shop --as a.b", ArgumentError::KeyspaceAsTable),
    ] {
        assert_eq!(request(line), Err(error), "{line}");
    }
}

#[test]
fn new_name_depends_on_the_selection() {
    for (line, from, to) in [
        ("undrop shop --as Old", "shop", "Old"),
        ("restore --snapshot s shop.t --as old", "shop.t", "shop.old"),
        ("restore main shop.t --as a.b", "shop.t", "a.b"),
    ] {
        let request = request(line).unwrap();
        assert_eq!(request.selection, from.parse().ok().map(selection));
        assert_eq!(request.rename_to, to.parse().ok().map(selection));
    }
}

#[test]
fn backup_id_is_optional() {
    for (name, id) in [("main", None), ("main/b1", Some("b1"))] {
        let expected = FromBackup {
            at_millis: None,
            datacenters: Vec::new(),
            repository: "main".to_owned(),
            backup: id.map(str::to_owned),
            shift_ttl: false,
            allow_partial: false,
            roles: true,
        };
        let request = request(&format!("restore {name} --roles")).unwrap();
        assert_eq!(request.source, Some(Source::Backup(expected)));
    }
}

#[test]
fn durations_are_positive_and_have_a_unit() {
    assert_eq!(parse_seconds("90m"), Ok(5_400));
    assert_eq!(parse_seconds("7d"), Ok(604_800));
    assert_eq!(parse_seconds("9999w"), Err(ArgumentError::DurationOverflow));
    for text in ["", "7", "d", "0s", "-1h", "1.5h", "7é"] {
        assert_eq!(parse_seconds(text), Err(ArgumentError::Duration), "{text}");
    }
}

#[test]
fn replication_is_a_cql_map() {
    let Replication(map) = " { 'class' : 'N', 'it''s,:}':3 } ".parse().unwrap();
    assert_eq!(map["class"], "N");
    assert_eq!(map["it's,:}"], "3");
    for text in [
        "",
        "}",
        "{}",
        "{a:1}",
        "{'a':1",
        "{'a':1,}",
        "{'a':1}x",
        "{'a:1}",
        "{'a':1,'a':2}",
    ] {
        assert!(text.parse::<Replication>().is_err(), "{text}");
    }
}

#[test]
fn backup_list_shows_problems_without_control_characters() {
    let error = "bad\x1b[2J\u{9b}\n";
    let manifest = Manifest {
        tables: vec!["shop.a".to_owned()],
        omitted: vec!["shop.b".to_owned()],
        ..Default::default()
    };
    let outcome = Outcome::Backups(
        vec![
            Backup {
                id: "b1".to_owned(),
                manifest: None,
                error: Some(error.to_owned()),
                ..Default::default()
            },
            Backup {
                id: "b2".to_owned(),
                manifest: Some(manifest),
                damaged: vec!["shop.a".to_owned()],
                ..Default::default()
            },
        ],
        Vec::new(),
    );
    let text = text::of(&outcome, 0);
    for expected in [
        r"unreadable: bad\u001b[2J\u009b\u000a",
        "majority",
        "shop.a; omitted: shop.b; damaged: shop.a",
    ] {
        assert!(text.contains(expected), "{text}");
    }
    assert!(!json::of(&outcome).contains(char::is_control));
    assert_eq!(parsed_json(&outcome)["backups"][0]["error"], error);
}

#[test]
fn restore_prints_the_age_of_each_backup_and_the_lost_ranges() {
    let plan = proto::RestoreResponse {
        backups: vec![proto::restore_response::Backup {
            id: "b1".to_owned(),
            started_millis: 0,
            tables: vec!["k.t".to_owned()],
        }],
        lost: vec![proto::restore_response::LostRange {
            table: "k.t".to_owned(),
            start: -5,
            end: 7,
        }],
        ..Default::default()
    };
    assert_eq!(
        text::provenance(&plan, 7_200_000),
        [
            "Backup b1, started 2 h ago: k.t",
            "Lost: k.t, token > -5 and <= 7"
        ]
    );
}

#[test]
fn progress_shows_rate_time_left_and_obstacles() {
    let job = proto::Job {
        id: 7,
        state: "running".to_owned(),
        progress: Some(proto::job::Progress {
            step: "loading".to_owned(),
            fraction: 0.5,
            bytes_per_second: 2_048,
            secs_left: Some(90),
            obstacles: vec!["node a is down".to_owned()],
        }),
        ..Default::default()
    };
    assert_eq!(
        text::job_summary(&job),
        "Job 7 running: loading, 50.0%, 2.0 KiB/s, 1 min 30 s left; node a is down"
    );
}

#[test]
fn detached_backup_prints_both_ids() {
    let outcome = Outcome::running(7, JobDetails::Backup("b1".to_owned()), false);
    assert!(text::of(&outcome, 0).starts_with("Job 7 is running: backup b1\n"));
    assert_eq!(
        parsed_json(&outcome),
        serde_json::json!({ "job": 7, "state": "running", "message": "", "backup": "b1" })
    );
}

#[test]
fn new_snapshot_warns_unless_it_is_restorable() {
    for state in ["restorable", "unknown", "partial"] {
        let outcome = Outcome::SnapshotCreated(proto::Snapshot {
            state: state.to_owned(),
            ..Default::default()
        });
        assert_eq!(text::warning(&outcome).is_none(), state == "restorable");
    }
}
