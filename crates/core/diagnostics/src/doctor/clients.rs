//! Checks for a client that harms others: by taking their connections, or by hiding their writes.

use super::text::{period, sender};
use super::{Findings, measured, setting};
use crate::Report;
use crate::logs::escape;
use crate::requests::ClientClock;
use std::collections::BTreeMap;

/// The share of a limit on connections from which it is reported.
const CONNECTIONS_PERCENT: u64 = 90;

pub(super) fn check(report: &Report, findings: &mut Findings) {
    connections(report, findings);
    let all = measured(report).flat_map(|(_, stats)| &stats.client_clocks);
    clocks(all, findings);
}

fn connections(report: &Report, findings: &mut Findings) {
    for (node, stats) in measured(report) {
        for used in &stats.connection_use {
            let name = match used.protocol.as_str() {
                "cql" => "native_connections_max",
                _ => "client_connections_max",
            };
            let Some(Ok(limit)) = setting(report, name).map(str::parse::<u64>) else {
                continue;
            };
            if used.open.saturating_mul(100) < limit.saturating_mul(CONNECTIONS_PERCENT) {
                continue;
            }
            let message = format!(
                "The node has {} connections, and refuses clients at {name} ({limit}). {} holds {} of them.",
                used.open,
                sender(used.role.as_deref(), Some(&used.client)),
                used.held
            );
            let advice = "Restart a client that leaks connections, and limit its role with the max_connections of a service level. Otherwise, raise the setting. To list the connections:";
            findings
                .warning("connections", &node.address, escape(&message))
                .fix(
                    advice,
                    "quorate shell -e 'SELECT * FROM system_views.clients'",
                );
        }
    }
}

fn clocks<'a>(clocks: impl Iterator<Item = &'a ClientClock>, findings: &mut Findings) {
    let by_client: BTreeMap<_, _> = clocks.map(|clock| (&clock.client, clock)).collect();
    for (client, clock) in by_client {
        let effect = if clock.offset_ms > 0 {
            "ahead of the cluster. Until then, later writes to the same columns succeed but have no effect"
        } else {
            "behind the cluster. They succeed, but have no effect on columns that others have written since"
        };
        let message = format!(
            "{} writes to {} with timestamps that are {} {effect}.",
            sender(clock.role.as_deref(), Some(client)),
            clock.table,
            period(clock.offset_ms.unsigned_abs() / 1_000)
        );
        let advice = "Correct the clock of that machine, or the timestamps of the application. Then rewrite the affected rows. To check the clock, run there:";
        findings
            .warning("client_clock", client, escape(&message))
            .fix(advice, "chronyc tracking");
    }
}
