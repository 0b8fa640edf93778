//! The check for sustained errors. It starts from the errors that clients receive, so it needs no model of their cause.

use super::text::{period, sender, shortened};
use super::{ERROR_SHARE, Findings, measured};
use crate::Report;
use crate::logs::escape;
use crate::requests::ErrorStats;
use std::collections::BTreeMap;

/// Errors are sustained from this number and this duration.
const ERRORS_MIN: u64 = 20;
const SECS_MIN: u64 = 10;
/// The share of its calls from which a statement is reported, however rare it is among all requests.
const STATEMENT_SHARE: f64 = 0.5;
/// The same for errors that are the cluster's, which may affect only a few of its partitions.
const FAILURE_SHARE: f64 = 0.05;
const FAILURE_KINDS: [&str; 5] = [
    "ReadFailure",
    "WriteFailure",
    "ReadTimeout",
    "WriteTimeout",
    "Unavailable",
];
/// The share of all requests from which errors on a table are critical.
const CRITICAL_SHARE: f64 = 0.5;
/// The errors that drivers handle by themselves after each restart, and the share from which they are reported.
const RETRIED_KINDS: [&str; 2] = ["Unprepared", "IsBootstrappingErrorMessage"];
const RETRIED_SHARE: f64 = 0.25;
/// The pause after which those errors count as ended, so that a completed start is no finding.
const RETRIED_PAUSE_SECS: u64 = 3;
/// The time without errors from which the finding says that they may have ended.
const NOTABLE_PAUSE_SECS: u64 = 10;
/// Drivers detect the kind of server by reading tables of these keyspaces that may not exist.
const PROBED_KEYSPACES: [&str; 3] = ["system", "system_schema", "system_virtual_schema"];

/// The errors that one finding covers.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Scope<'a> {
    Table(&'a str, &'a str),
    /// The errors of one kind that do not concern a table.
    Kind(&'a str),
    /// The errors that are spread too thinly for any other scope.
    Rest,
}

pub(super) fn check(report: &Report, findings: &mut Findings) {
    let mut groups = BTreeMap::<Scope<'_>, Vec<&ErrorStats>>::new();
    for stats in &report.errors {
        let is_probe =
            stats.kind == "InvalidRequest" && PROBED_KEYSPACES.contains(&stats.keyspace.as_str());
        let has_ended =
            stats.ongoing == 0 || (is_retried(stats) && stats.last_secs_ago >= RETRIED_PAUSE_SECS);
        if has_ended || is_probe {
            continue;
        }
        let scope = if stats.table.is_empty() || is_retried(stats) {
            Scope::Kind(&stats.kind)
        } else {
            Scope::Table(&stats.keyspace, &stats.table)
        };
        groups.entry(scope).or_default().push(stats);
    }
    let mut rest = Vec::new();
    for (scope, group) in groups {
        if !report_group(&scope, &group, report, findings) {
            rest.extend(group.into_iter().filter(|stats| !is_retried(stats)));
        }
    }
    report_group(&Scope::Rest, &rest, report, findings);
}

fn is_retried(stats: &ErrorStats) -> bool {
    RETRIED_KINDS.contains(&stats.kind.as_str())
}

/// Adds a finding if the errors are sustained and frequent, and returns whether it did.
fn report_group(
    scope: &Scope<'_>,
    group: &[&ErrorStats],
    report: &Report,
    findings: &mut Findings,
) -> bool {
    let count: u64 = group.iter().map(|stats| stats.ongoing).sum();
    let secs = group.iter().map(|stats| stats.ongoing_secs).max();
    let secs = secs.unwrap_or(0);
    if count < ERRORS_MIN || secs < SECS_MIN {
        return false;
    }
    let share = share_of_requests(group, report);
    let broken = group
        .iter()
        .filter(|stats| fails_at_least(STATEMENT_SHARE, stats, report))
        .max_by_key(|stats| stats.ongoing);
    let failing = group.iter().find(|stats| {
        FAILURE_KINDS.contains(&stats.kind.as_str()) && fails_at_least(FAILURE_SHARE, stats, report)
    });
    let commonest = group.iter().max_by_key(|stats| stats.ongoing);
    let share_min = if group.iter().all(|stats| is_retried(stats)) {
        RETRIED_SHARE
    } else {
        ERROR_SHARE
    };
    let example = if share > share_min {
        commonest
    } else {
        broken.or(failing)
    };
    let Some(example) = example else {
        return false;
    };
    let amount = if share > ERROR_SHARE {
        format!("about {:.0}% of all requests", 100.0 * share)
    } else if broken.is_none() {
        "many calls of one statement".to_owned()
    } else {
        "most calls of one statement".to_owned()
    };
    let pause = group.iter().map(|stats| stats.last_secs_ago).min();
    let ending = match pause.filter(|secs| *secs >= NOTABLE_PAUSE_SECS) {
        Some(secs) => format!(" The last error was {} ago.", period(secs)),
        None => String::new(),
    };
    let message = format!(
        "{count} requests have failed in {}, {amount}. {}{ending}",
        period(secs),
        describe(example)
    );
    let message = escape(&message).into_owned();
    let subject = match scope {
        Scope::Table(keyspace, table) => escape(&format!("{keyspace}.{table}")).into_owned(),
        Scope::Kind(_) | Scope::Rest => "cluster".to_owned(),
    };
    // Anyone who can reach a port can fail to log in, which must not make the cluster critical.
    let is_critical =
        matches!(scope, Scope::Table(..)) && (broken.is_some() || share >= CRITICAL_SHARE);
    let fault = if is_critical {
        findings.critical("failing_statement", &subject, message)
    } else {
        findings.warning("failing_statement", &subject, message)
    };
    let (advice, command) = remedy(example);
    fault.fix(advice, command);
    true
}

fn share_of_requests(group: &[&ErrorStats], report: &Report) -> f64 {
    let errors: f64 = group.iter().map(|stats| stats.per_second).sum();
    let requests: f64 = measured(report)
        // The errors' rate covers only the time since they began, and so must the requests' if they began together.
        .map(|(_, stats)| {
            let minute = stats.last_minute.per_second(stats.last_minute.requests);
            minute.max(stats.recent.per_second(stats.recent.requests))
        })
        .sum();
    crate::ratio(errors, requests).min(1.0)
}

/// Returns whether this share of a statement's calls has failed for some time. An application can fail completely while others
/// send nearly all requests.
fn fails_at_least(share: f64, errors: &ErrorStats, report: &Report) -> bool {
    if errors.ongoing < ERRORS_MIN || errors.ongoing_secs < SECS_MIN || is_retried(errors) {
        return false;
    }
    let statistics = report.statements.iter().find(|stats| {
        stats.statement == errors.statement
            && stats.keyspace == errors.keyspace
            && stats.table == errors.table
    });
    statistics.map_or(errors.unplanned, |stats| {
        stats.errors > 0 && stats.errors as f64 >= stats.calls.count as f64 * share
    })
}

/// Returns sentences on who gets which error for which statement, and why.
fn describe(stats: &ErrorStats) -> String {
    let sender = sender(stats.role.as_deref(), stats.client.as_deref());
    let cause = match stats.cause.trim_end_matches('.') {
        "" => String::new(),
        cause => format!(" Cause: {cause}."),
    };
    format!(
        "{sender} gets {} for {}.{cause}",
        stats.kind,
        shortened(&stats.statement)
    )
}

fn remedy(stats: &ErrorStats) -> (&'static str, &'static str) {
    match stats.kind.as_str() {
        _ if stats.cause.contains(" of service level ") => (
            "Raise the limit of that service level, or detach the level. To see recent changes:",
            "quorate admin events",
        ),
        _ if stats.cause.starts_with("Too many clients") => (
            "Close the connections of the client that holds the most, or raise the limit. To see the remedies:",
            "quorate admin runbook cannot-connect",
        ),
        "Unauthorized" => (
            "Grant the permission, or correct the application's role. To see recent changes:",
            "quorate admin events",
        ),
        "AuthenticationFailed" | "ProtocolException" => (
            "Correct the client's credentials, certificate or port. To see recent changes:",
            "quorate admin events",
        ),
        "InvalidRequest"
        | "SyntaxException"
        | "ConfigurationException"
        | "AlreadyExists"
        | "FunctionFailure" => (
            "Correct the application or the schema; the client's error has the details. To see recent changes:",
            "quorate admin events",
        ),
        "Unavailable" | "IsBootstrappingErrorMessage" => (
            "Start the nodes that are down or drained, or check the consistency level. To list the nodes:",
            "quorate admin status",
        ),
        _ => (
            "Fix any other fault first. If there is none, reduce the load. To watch the statement:",
            "quorate admin top statements --once",
        ),
    }
}
