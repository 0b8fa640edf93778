//! Tests of the arguments and the text of the diagnostic commands.

use super::args::TopArgs;
use super::{
    DiagnosticsVerb, doctor, events, format, nodes, requests, settings, tables, tasks, top,
};
use crate::tests::parse;
use crate::{Output, Verb};
use quorate_diagnostics::{NodeReport, NodeStats, Report};
use serde_json::json;

fn top_args(arguments: &str) -> TopArgs {
    match parse(&format!("top {arguments}")).unwrap().verb {
        Verb::Diagnostics(DiagnosticsVerb::Top(args)) => args,
        other => panic!("{other:?}"),
    }
}

/// Returns a report that has `text` in every section.
fn report(text: &str) -> Report {
    let partition = json!({"keyspace": "shop", "table": "orders", "key": text});
    let slow = json!({
        "node": "a:7000", "started_millis": 61_000, "duration_micros": 812_000, "waiting_micros": 764_800, "outcome": "ok",
        "consistency": "ALL", "statement": text, "keyspace": "shop", "role": "app",
        "rows_scanned": 900, "rows_returned": 3, "tombstones": 40,
        "steps": [{"name": "plan", "micros": 100}, {"name": "read", "micros": 811_900}],
        "replicas": [{"node": "c:7000", "answer": "digest", "micros": 811_000, "service_micros": 809_000}],
    });
    let report = json!({
        "node": text,
        "nodes": [{"address": text, "rack": text, "stats": {"total": {"dropped": {text: 1}}}}],
        "tables": [{"table": text, "total_reads": {"count": 100, "buckets": [[500, 96], [8_000, 4]]}}],
        "hot_partitions": [{"partition": partition}],
        "large_partitions": [{"partition": partition}],
        "statements": [{"statement": text}],
        "slow_queries": [slow],
        "running_queries": [{"statement": text}],
        "clients": [{"role": text, "driver": text}],
        "tasks": [{"subject": text, "message": text}],
        "settings": [{"live": true, "value": text, "author": text}],
        "differing_settings": [{"values": {text: ["a"]}}],
        "findings": [{"subject": text, "message": text, "command": text}],
        "events": [{"kind": text, "subject": text, "message": text, "role": text}],
        "log_filters": [{"filter": {"filter": text}}],
    });
    serde_json::from_value(report).unwrap()
}

#[test]
fn contradictory_or_incomplete_arguments_are_rejected() {
    for line in [
        "log-level",
        "log-level --reset --all",
        "log-level debug --for 5m",
        "settings set a -1",
        "compactionstats",
    ] {
        assert!(parse(line).is_ok(), "{line}");
    }
    for line in [
        "log-level debug --reset",
        "log-level --for 1h",
        "log-level debug --for 0s",
        "settings set a",
        "tasks cancel",
        "top --limit 0",
        "top keys",
        "events --limit 0",
    ] {
        assert!(parse(line).is_err(), "{line}");
    }
}

#[test]
fn every_view_escapes_names_keys_and_statements() {
    let report = report("<\u{1b}[2J\n\u{9b}\u{202e}>");
    let others: [fn(&Report) -> String; 9] = [
        events::list,
        doctor::findings,
        nodes::info,
        nodes::threads,
        settings::live,
        settings::all,
        settings::log_filters,
        tables::histograms,
        tasks::list,
    ];
    let views = "nodes tables statements partitions slow running clients".split(' ');
    let views = views.map(|view| top::text(&report, &top_args(view), None));
    for text in views.chain(others.map(|view| view(&report))) {
        let escaped = text.matches(r"<\u001b[2J\u000a\u009b\u202e>").count();
        assert!(
            escaped > 0 && escaped == text.matches("[2J").count(),
            "{text:?}"
        );
    }
}

#[test]
fn info_shows_whether_the_node_is_encrypted() {
    for (state, ending) in [("on", " on"), ("off", " off"), ("pending", "without a key")] {
        let node = json!({"address": "a", "stats": {"process": {"encryption": state}}});
        let report = json!({"node": "a", "nodes": [node]});
        let text = nodes::info(&serde_json::from_value(report).unwrap());
        let line = text
            .lines()
            .find(|line| line.contains("Encryption at rest"));
        assert!(line.unwrap().trim_end().ends_with(ending), "{text}");
    }
}

#[test]
fn slow_query_shows_its_steps_rows_and_replicas() {
    assert_eq!(
        requests::slow_queries(&report("SELECT * FROM orders"), 1),
        "\
1970-01-01T00:01:01Z  812 ms  ok  ALL on a:7000, role app
  SELECT * FROM orders -- in shop
  steps:   plan 0.10 ms, read 812 ms
  time:    about 765 ms of waiting and 47 ms of work
  rows:    900 scanned, 3 returned, 40 tombstones
  replica: c:7000 811 ms (digest, 809 ms on the replica)
"
    );
}

#[test]
fn statement_that_only_waited_ranks_below_the_one_that_worked() {
    let report = json!({"statements": [
        {"statement": "delayed", "total_micros": 9_000, "waiting_micros": 8_900},
        {"statement": "scan", "total_micros": 900},
    ]});
    let text = requests::statements(&serde_json::from_value(report).unwrap(), 1);
    assert!(text.contains("90.0%") && text.ends_with("scan\n"), "{text}");
}

#[test]
fn histograms_have_no_percentiles_without_requests() {
    let text = tables::histograms(&report("t"));
    let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let expected = "read 100 0.50 ms 0.50 ms 0.50 ms 8.0 ms 8.0 ms 8.0 ms .t write 0 - - - - - -";
    assert!(words.ends_with(expected), "{text}");
}

#[test]
fn screen_fits_the_terminal_and_keeps_the_down_node_of_a_hundred() {
    let mut report = report(&"東".repeat(100));
    let nodes = (1..=100).map(|number| NodeReport {
        address: format!("node{number}"),
        up: number != 77,
        stats: Some(NodeStats::default()),
        ..NodeReport::default()
    });
    report.nodes = nodes.collect();
    let screen =
        |height, width| top::screen(&report, &top_args(""), Some("timeout"), height, width);
    for (height, width) in [(24, 80), (5, 11), (1, 1)] {
        let text = ["\x1b[H", "\x1b[2K", "\x1b[J"]
            .iter()
            .fold(screen(height, width), |text, code| text.replace(code, ""));
        assert_eq!(text.lines().count(), height - 1, "{text}");
        assert!(
            text.lines()
                .all(|line| quorate_cli::table::display_width(line) <= width),
            "{text}"
        );
    }
    let text = screen(24, 80);
    for part in ["OUT OF DATE", "Nodes (first 6 of 100)", "node77", "Clients"] {
        assert!(text.contains(part), "{part}: {text:?}");
    }
}

#[test]
fn tasks_show_their_progress_and_the_compaction_backlog() {
    let report = json!({
        "tasks": [{"step": "copying", "fraction": 0.71, "secs_left": 40}],
        "nodes": [{"address": "a", "stats": {"storage": {"compaction_pending_bytes": 2_048}}}],
    });
    let text = tasks::list(&serde_json::from_value(report).unwrap());
    assert!(text.contains("copying, 71.0%, 40 s left\n"), "{text}");
    assert!(text.ends_with(" 2.0 KiB\n"), "{text}");
}

#[test]
fn low_limit_is_sent_to_the_node_only_for_json() {
    let parameters = |line, output| top::query(&top_args(line), output).0.parameters;
    assert!(parameters("--limit 3", Output::Text).is_empty());
    assert_eq!(parameters("--limit 3", Output::Json)["limit"], "3");
    assert_eq!(parameters("--limit 900", Output::Text)["limit"], "900");
}

#[test]
fn warnings_count_the_missing_nodes_and_name_finalize() {
    let missing = vec![json!({"node": "b", "reason": "down"}); 50];
    let report = json!({"missing": missing, "local_only": true});
    let warnings = format::warnings(&serde_json::from_value(report).unwrap());
    assert_eq!(warnings[0], "Warning: b is not included: down");
    assert_eq!(warnings[3], "Warning: 50 nodes in all are not included");
    assert!(warnings[4].contains("admin finalize"), "{warnings:?}");
}
