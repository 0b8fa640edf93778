//! Formats command results as text, in the style of nodetool.

use crate::report::{
    Cluster, GossipEndpoint, HintTarget, Movement, Node, NodePlan, RepairStatus, Report, RingToken,
    Table,
};
use quorate_cli::table::{Alignment, display_width};
use quorate_cli::terminal::{printable, table};
use quorate_cli::units::{Age, Percent, Size};
use std::fmt::Write;
use std::time::{SystemTime, UNIX_EPOCH};

/// Returns the text to print for a report.
pub(crate) fn of(report: &Report) -> String {
    match report {
        Report::Status {
            cluster,
            epoch,
            level,
            build_level,
            keyspace,
            nodes,
        } => {
            let head = format!("Cluster: {}   Epoch: {epoch}\n\n", printable(cluster));
            let upgrade = (level < build_level).then(|| format!(
                "\nAn upgrade is in progress: the cluster is at format level {level}, and this node supports level {build_level}. Once all nodes are upgraded, run `quorate admin finalize`\n"
            ));
            head + &status(nodes, keyspace.is_some()) + &upgrade.unwrap_or_default()
        }
        Report::Ring { tokens } => ring(tokens),
        Report::Cluster(cluster) => describe(cluster),
        Report::Gossip { endpoints } => gossip(endpoints),
        Report::Endpoints { token, endpoints } => {
            let head = [("Address", Alignment::Left), ("Host ID", Alignment::Left)];
            let rows = endpoints
                .iter()
                .map(|endpoint| [endpoint.address.clone(), endpoint.host_id.to_string()]);
            format!("Token: {token}\n{}", table(head, rows))
        }
        Report::Tables { tables } => stats(tables),
        Report::Flushed { tables } => format!("Flushed {}", counted(*tables, "table")),
        Report::Compacted {
            tables,
            entries_read,
            entries_purged,
            bytes_before,
            bytes_after,
        } => format!(
            "Compacted {}: {entries_purged} of {entries_read} entries purged, {} before, {} after",
            counted(*tables, "table"),
            Size(*bytes_before),
            Size(*bytes_after)
        ),
        Report::Finalized { level, is_raised } => finalized(*level, *is_raised),
        Report::Restarted { restarted } => format!("Restarted {}", restarted.join(", ")),
        Report::Drained { .. } => "Drained: the node can be stopped".to_owned(),
        Report::Repaired {
            tables,
            ranges,
            incomplete,
            failed,
            partitions,
        } => repaired(*tables, *ranges, *incomplete, *failed, *partitions),
        Report::RepairStatus { tables } => repair_status(tables),
        Report::Plan {
            epoch,
            ranges,
            moving,
            nodes,
            partial_snapshots,
            next,
        } => format!(
            "Epoch {epoch}: {moving} of {ranges} ranges would change replicas\n{}\n{}{}",
            plan(nodes),
            snapshot_warnings(partial_snapshots),
            printable(next)
        ),
        Report::Removed { removed } => format!(
            "Removed {}; any data that had no other replica is lost",
            counted(removed.len() as u64, "node")
        ),
        Report::Movement(movement) => movement_summary(movement) + &progress(movement),
        Report::Hints { targets } => hints(targets, now_millis()),
    }
}

fn finalized(level: u32, is_raised: bool) -> String {
    if is_raised {
        format!("Finalized the upgrade: the cluster is now at format level {level}")
    } else {
        format!("No upgrade was in progress: the cluster is already at format level {level}")
    }
}

fn repaired(tables: u32, ranges: u64, incomplete: u64, failed: u64, partitions: u64) -> String {
    let mut output = format!(
        "Repaired {} ({ranges} ranges): {partitions} {} out of sync",
        counted(tables, "table"),
        if partitions == 1 {
            "partition was"
        } else {
            "partitions were"
        }
    );
    if incomplete > 0 {
        let _ = write!(
            output,
            "\n{incomplete} ranges had a replica that was down; repair again when it is up"
        );
    }
    if failed > 0 {
        let _ = write!(
            output,
            "\n{failed} ranges could not be repaired; see the node's log for the cause"
        );
    }
    output
}

/// Returns one line for each snapshot that a topology change makes partial.
pub(crate) fn snapshot_warnings(names: &[String]) -> String {
    let mut output = String::new();
    for name in names {
        let name = printable(name);
        let _ = writeln!(
            output,
            "Warning: this change makes snapshot {name} partial, so a later restore from it may lack rows"
        );
    }
    output
}

fn plan(nodes: &[NodePlan]) -> String {
    let head = [
        ("Address", Alignment::Left),
        ("Gains (est.)", Alignment::Right),
        ("Loses (est.)", Alignment::Right),
        ("Free space", Alignment::Right),
    ];
    let rows = nodes.iter().map(|node| {
        let address = node.address.as_deref().unwrap_or("(new node)");
        let free = node.free.map(|free| Size(free).to_string());
        [
            address.to_owned(),
            Size(node.gained).to_string(),
            Size(node.lost).to_string(),
            free.unwrap_or_else(|| "unknown".to_owned()),
        ]
    });
    table(head, rows)
}

fn repair_status(tables: &[RepairStatus]) -> String {
    let head =
        ["Table", "Ranges", "Last full repair", "Blocked by"].map(|name| (name, Alignment::Left));
    let rows = tables.iter().map(|known| {
        let since = known.oldest_secs.map(|secs| {
            let secs = u64::from(secs);
            Age { secs }.to_string()
        });
        let equal = match (known.ranges, known.unproved, since) {
            (0, ..) => "not needed (no shared ranges)".to_owned(),
            (_, 0, Some(since)) => since,
            (ranges, unproved, _) => format!("never ({unproved} of {ranges} ranges)"),
        };
        [
            format!("{}.{}", known.keyspace, known.table),
            known.ranges.to_string(),
            equal,
            known.why.join("; "),
        ]
    });
    table(head, rows)
}

pub(crate) fn movement_summary(movement: &Movement) -> String {
    let modes = movement.pending_modes.iter().map(|mode| {
        let table = printable(&mode.table);
        match mode.repair {
            Some(repair) => format!("\nEnabling the transactional_mode of {table}: repair {repair} of 2"),
            None => format!(
                "\nThe transactional_mode of {table} is only partly enabled; repeat the ALTER TABLE, or set the mode to 'off'"
            ),
        }
    });
    let queued = movement.queued.iter().map(|change| {
        let line = format!("Queued: the {} of {}", change.option, change.subject);
        match &change.obstacle {
            Some(obstacle) => format!("\n{}; {}", printable(&line), printable(obstacle)),
            None => format!("\n{}", printable(&line)),
        }
    });
    let handovers = movement.handovers.iter().map(|owed| {
        let line = format!(
            "Handover owed by {} (host ID {}): {}",
            owed.address,
            owed.host_id,
            owed.tables.join(", ")
        );
        format!("\n{}", printable(&line))
    });
    std::iter::once(movement_state(movement))
        .chain(modes)
        .chain(queued)
        .chain(handovers)
        .collect()
}

fn movement_state(movement: &Movement) -> String {
    let list = |name: &str, list: &[String]| match list {
        [] => String::new(),
        some => format!("\n{name}: {}", printable(&some.join(", "))),
    };
    let (id, step) = match (movement.id, &movement.step) {
        (Some(id), Some(step)) => (id, step),
        _ if movement.state == "Left" => {
            return "The node has left the ring but is still delivering hints and batches: do not stop it yet"
                .to_owned();
        }
        _ if movement.state == "Retired" => {
            return "The node has left the cluster and can be stopped".to_owned();
        }
        _ => {
            if let Some(end) = &movement.end {
                return printable(end);
            }
            return format!(
                "No range movement is in progress{}",
                list("Waiting to join", &movement.joining)
            );
        }
    };
    let paused = if movement.is_paused { ", paused" } else { "" };
    format!(
        "Movement {id}: {step}{paused}{}{}{}{}{}{}{}",
        list("Joining", &movement.joining),
        list("Leaving", &movement.leaving),
        list("Changing rack or tokens", &movement.placed),
        list("Changing replication", &movement.keyspaces),
        list("Changing consistency options", &movement.tables),
        list("Waiting for", &movement.waits_for),
        list("Down", &movement.down),
    )
}

/// Formats each node's progress in the current step, one line per node.
pub(crate) fn progress(movement: &Movement) -> String {
    let done = match movement.step.as_deref() {
        Some("settling") => "repaired",
        _ => "streamed",
    };
    let lines = movement.progress.iter().map(|one| {
        if let Some(obstacle) = one.obstacle.as_deref().map(printable) {
            return format!("\n{} is retrying after an error: {obstacle}", one.address);
        }
        let left = one.bytes_total.saturating_sub(one.bytes);
        let rate = one.bytes_per_second.max(1);
        format!(
            "\n{} has {done} {} of about {} at {}/s, {} s remaining",
            one.address,
            Size(one.bytes),
            Size(one.bytes_total),
            Size(one.bytes_per_second),
            left / rate
        )
    });
    lines.collect()
}

pub(crate) fn counted(count: impl Into<u64>, noun: &str) -> String {
    let count: u64 = count.into();
    let plural = if count == 1 { "" } else { "s" };
    format!("{count} {noun}{plural}")
}

pub(crate) fn now_millis() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| since.as_millis() as u64)
}

/// Returns a status code such as `UN`: Up or Down, then the state, with `X` for nodes that have left.
fn letters(node: &Node) -> String {
    let is_silent = node
        .conditions
        .iter()
        .any(|condition| condition == quorate_diagnostics::SILENT);
    let status = match (node.up, is_silent) {
        (false, _) => 'D',
        (true, true) => '?',
        (true, false) => 'U',
    };
    let state = match node.state.as_str() {
        "Normal" => 'N',
        "Leaving" => 'L',
        "Joining" => 'J',
        "Left" => 'X',
        _ => '?',
    };
    format!("{status}{state}")
}

fn up_or_down(up: bool) -> String {
    if up { "Up" } else { "Down" }.to_owned()
}

fn datacenter_head(out: &mut String, name: &str) {
    let title = format!("Datacenter: {}", printable(name));
    // Writing to a string cannot fail.
    let _ = writeln!(out, "{title}\n{}", "=".repeat(display_width(&title)));
}

fn status(nodes: &[Node], is_effective: bool) -> String {
    let owns = if is_effective {
        "Owns (effective)"
    } else {
        "Owns"
    };
    let head = [
        ("--", Alignment::Left),
        ("Address", Alignment::Left),
        ("gRPC address", Alignment::Left),
        ("Load", Alignment::Right),
        ("Tokens", Alignment::Right),
        (owns, Alignment::Right),
        ("Host ID", Alignment::Left),
        ("Rack", Alignment::Left),
    ];
    let mut out = String::new();
    for members in nodes.chunk_by(|a, b| a.datacenter == b.datacenter) {
        let Some(first) = members.first() else {
            continue;
        };
        if !out.is_empty() {
            out.push('\n');
        }
        datacenter_head(&mut out, &first.datacenter);
        out.push_str("Status=Up/Down\n|/ State=Normal/Leaving/Joining/Left (X)\n");
        let rows = members.iter().map(|node| {
            [
                letters(node),
                node.address.clone(),
                node.client_address.clone(),
                Size(node.load_bytes).to_string(),
                node.tokens.to_string(),
                Percent(node.owns).to_string(),
                node.host_id.to_string(),
                node.rack.clone(),
            ]
        });
        out.push_str(&table(head, rows));
    }
    for node in nodes.iter().filter(|node| node.full) {
        out.extend([
            "\n",
            &node.address,
            " is out of disk space and is rejecting writes\n",
        ]);
    }
    for node in nodes {
        for condition in &node.conditions {
            out.extend(["\n", &node.address, " ", explain(condition), "\n"]);
        }
    }
    out + &mixed_builds(nodes)
}

/// Describes a node's condition. One that only a newer release knows is shown by its name.
fn explain(condition: &str) -> &str {
    match condition {
        "fenced" => {
            "is fenced: it may have lost writes, and does not count towards quorums until it has repaired itself"
        }
        "forked" => {
            "has forked metadata: nodes with different histories treat each other as down; see --adopt-metadata in `quorate serve --help`"
        }
        "silent" => "is silent: it is not marked down yet, but does not answer",
        "disk_stalled" => "has a stalled disk: requests avoid it",
        "corrupt_file" => {
            "has a corrupt table file: it rebuilds the damaged rows once enough other replicas are up; a table with one replica needs a restore"
        }
        "behind" => {
            "is behind: it missed a restore, a view's build or an option change, and serves no reads of those tables until it has caught up"
        }
        "clock_behind" => "has a clock that is behind the cluster: its tombstone GC is paused",
        "clock_ahead" => "has a clock that is ahead of the cluster: its tombstone GC is paused",
        other => other,
    }
}

/// Returns a note if nodes run different builds, as they do during an incomplete upgrade.
fn mixed_builds(nodes: &[Node]) -> String {
    let mut builds: Vec<&str> = nodes.iter().map(|node| node.build.as_str()).collect();
    builds.retain(|build| !build.is_empty());
    builds.sort_unstable();
    builds.dedup();
    if builds.len() < 2 {
        return String::new();
    }
    format!("\nNodes run different builds: {}\n", builds.join(", "))
}

fn ring(tokens: &[RingToken]) -> String {
    let head = [
        ("Address", Alignment::Left),
        ("Datacenter", Alignment::Left),
        ("Rack", Alignment::Left),
        ("Status", Alignment::Left),
        ("State", Alignment::Left),
        ("Owns", Alignment::Right),
        ("Token", Alignment::Right),
    ];
    let rows = tokens.iter().map(|token| {
        [
            token.address.clone(),
            token.datacenter.clone(),
            token.rack.clone(),
            up_or_down(token.up),
            token.state.clone(),
            Percent(token.owns).to_string(),
            token.token.clone(),
        ]
    });
    table(head, rows)
}

fn describe(cluster: &Cluster) -> String {
    let mut out = format!(
        "Name:               {}\nPartitioner:        {}\nEpoch:              {}\n\
         Schema version:     {}\nMetadata replicas:  {}\n",
        printable(&cluster.name),
        cluster.partitioner,
        cluster.epoch,
        cluster.schema_version,
        cluster.metadata_replicas.join(", ")
    );
    let _ = writeln!(out, "\nEpochs:");
    for entry in &cluster.epochs {
        let _ = writeln!(out, "  {}: {}", entry.epoch, entry.addresses.join(", "));
    }
    if !cluster.unreachable.is_empty() {
        let _ = writeln!(out, "  unreachable: {}", cluster.unreachable.join(", "));
    }
    let _ = writeln!(out, "\nKeyspaces:");
    for (name, replication) in &cluster.keyspaces {
        let _ = writeln!(out, "  {name}: {}", printable(replication));
    }
    out
}

fn gossip(endpoints: &[GossipEndpoint]) -> String {
    let mut out = String::new();
    for endpoint in endpoints {
        let _ = writeln!(
            out,
            "{}\n  status: {}\n  phi: {:.2}\n  generation: {}\n  heartbeat: {}",
            endpoint.host_id,
            up_or_down(endpoint.up),
            endpoint.phi,
            endpoint.generation,
            endpoint.heartbeat
        );
        for (name, value) in &endpoint.states {
            let _ = writeln!(out, "  {name}: {}", gossip_value(name, value));
        }
    }
    out
}

/// Gives sizes their unit, and marks empty values.
fn gossip_value(name: &str, value: &str) -> String {
    match (name, value.parse::<u64>()) {
        ("Load" | "Free", Ok(bytes)) => Size(bytes).to_string(),
        _ if value.is_empty() => "(none)".to_owned(),
        _ => printable(value),
    }
}

fn stats(tables: &[Table]) -> String {
    let head = [
        ("Keyspace", Alignment::Left),
        ("Table", Alignment::Left),
        ("Partitions (estimate)", Alignment::Right),
        ("Rows (estimate)", Alignment::Right),
        ("On disk", Alignment::Right),
        ("Memtables", Alignment::Right),
        ("Files", Alignment::Right),
        ("Reads", Alignment::Right),
        ("Writes", Alignment::Right),
        ("Tombstone GC runs", Alignment::Right),
        ("Entries purged", Alignment::Right),
    ];
    let rows = tables.iter().map(|table| {
        [
            table.keyspace.clone(),
            table.table.clone(),
            table.keys_estimated.to_string(),
            table.rows_estimated.to_string(),
            Size(table.bytes_on_disk).to_string(),
            Size(table.memtable_bytes).to_string(),
            table.files.to_string(),
            table.reads.to_string(),
            table.writes.to_string(),
            table.sweeps.to_string(),
            table.swept_entries.to_string(),
        ]
    });
    let text = table(head, rows);
    if tables.iter().all(|table| table.indexes.is_empty()) {
        return text;
    }
    format!("{text}\n\n{}", indexes(tables))
}

fn indexes(tables: &[Table]) -> String {
    let head = [
        ("Index", Alignment::Left),
        ("On", Alignment::Left),
        ("State", Alignment::Left),
        ("Entries written", Alignment::Right),
    ];
    let rows = tables.iter().flat_map(|table| {
        table.indexes.iter().map(move |index| {
            let state = match (index.is_built, index.building.map(|share| share * 100.0)) {
                (true, None) => "built".to_owned(),
                (true, Some(done)) => format!("built; rebuilding ({done:.0}%)"),
                (false, done) => format!(
                    "building ({:.0}%); queries scan the table",
                    done.unwrap_or(0.0)
                ),
            };
            [
                index.name.clone(),
                format!("{}.{} ({})", table.keyspace, table.table, index.column),
                state,
                index.entries_written.to_string(),
            ]
        })
    });
    table(head, rows)
}

fn hints(targets: &[HintTarget], now_millis: u64) -> String {
    if targets.is_empty() {
        return "This node has no pending hints".to_owned();
    }
    let head = [
        ("Host ID", Alignment::Left),
        ("Address", Alignment::Left),
        ("Status", Alignment::Left),
        ("Hints", Alignment::Right),
        ("Files", Alignment::Right),
        ("Size", Alignment::Right),
        ("Oldest", Alignment::Left),
    ];
    let rows = targets.iter().map(|target| {
        let age = target.oldest_millis.map(|oldest| Age {
            secs: now_millis.saturating_sub(oldest) / 1_000,
        });
        [
            target.host_id.to_string(),
            target.address.clone(),
            up_or_down(target.up),
            target.hints.to_string(),
            target.files.to_string(),
            Size(target.bytes).to_string(),
            age.map_or_default(|age| age.to_string()),
        ]
    });
    table(head, rows)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::Endpoint;
    use uuid::Uuid;

    fn node(n: u8, datacenter: &str, up: bool, state: &str) -> Node {
        Node {
            up,
            state: state.to_owned(),
            address: format!("127.0.0.{n}:7000"),
            client_address: format!("127.0.0.{n}:9160"),
            load_bytes: 106_803 * u64::from(n),
            tokens: 16,
            owns: 1.0 / 3.0,
            host_id: Uuid::from_u128(n.into()),
            datacenter: datacenter.to_owned(),
            rack: "r1".to_owned(),
            build: "0.1.0".to_owned(),
            full: false,
            conditions: Vec::new(),
        }
    }

    #[test]
    fn status_shows_each_datacenter_with_state_letters() {
        let report = Report::Status {
            cluster: "quorate".to_owned(),
            epoch: 12,
            level: 1,
            build_level: 1,
            keyspace: Some("shop".to_owned()),
            nodes: vec![
                node(1, "dc1", true, "Normal"),
                node(2, "dc1", false, "Leaving"),
                node(3, "dc2", true, "Joining"),
            ],
        };
        assert_eq!(
            of(&report),
            "\
Cluster: quorate   Epoch: 12

Datacenter: dc1
===============
Status=Up/Down
|/ State=Normal/Leaving/Joining/Left (X)
--  Address         gRPC address         Load  Tokens  Owns (effective)  Host ID                               Rack
UN  127.0.0.1:7000  127.0.0.1:9160  104.3 KiB      16             33.3%  00000000-0000-0000-0000-000000000001  r1
DL  127.0.0.2:7000  127.0.0.2:9160  208.6 KiB      16             33.3%  00000000-0000-0000-0000-000000000002  r1

Datacenter: dc2
===============
Status=Up/Down
|/ State=Normal/Leaving/Joining/Left (X)
--  Address         gRPC address         Load  Tokens  Owns (effective)  Host ID                               Rack
UJ  127.0.0.3:7000  127.0.0.3:9160  312.9 KiB      16             33.3%  00000000-0000-0000-0000-000000000003  r1
"
        );
    }

    #[test]
    fn status_escapes_the_names_of_cluster_datacenter_and_rack() {
        let name = "a\u{1b}[2J\nb\u{202e}";
        let output = of(&Report::Status {
            cluster: name.to_owned(),
            epoch: 1,
            level: 1,
            build_level: 1,
            keyspace: None,
            nodes: vec![Node {
                rack: name.to_owned(),
                ..node(1, name, true, "Normal")
            }],
        });
        let escaped = output.matches(r"a\u001b[2J\u000ab\u202e");
        assert_eq!(escaped.count(), 3, "{output:?}");
    }

    #[test]
    fn different_builds_are_named() {
        let mut newer = node(2, "dc1", true, "Normal");
        newer.build = "0.2.0".to_owned();
        let nodes = [node(1, "dc1", true, "Normal"), newer];
        assert!(status(&nodes, false).ends_with("\nNodes run different builds: 0.1.0, 0.2.0\n"));
    }

    #[test]
    fn hints_show_how_old_the_oldest_is() {
        let target = HintTarget {
            host_id: Uuid::from_u128(2),
            address: "127.0.0.2:7000".to_owned(),
            up: false,
            files: 1,
            hints: 10_000,
            bytes: 2_048,
            oldest_millis: Some(1_000),
        };
        assert_eq!(
            hints(&[target], 91_000),
            "\
Host ID                               Address         Status  Hints  Files     Size  Oldest
00000000-0000-0000-0000-000000000002  127.0.0.2:7000  Down    10000      1  2.0 KiB  1 min ago
"
        );
        assert_eq!(hints(&[], 0), "This node has no pending hints");
    }

    #[test]
    fn gossip_sizes_have_units_and_empty_values_are_marked() {
        assert_eq!(gossip_value("Free", "2048"), "2.0 KiB");
        assert_eq!(gossip_value("Epoch", "2048"), "2048");
        assert_eq!(gossip_value("Missed", ""), "(none)");
    }

    #[test]
    fn count_of_one_uses_singular_noun() {
        assert_eq!(of(&Report::Flushed { tables: 1 }), "Flushed 1 table");
        assert_eq!(of(&Report::Flushed { tables: 0 }), "Flushed 0 tables");
    }

    #[test]
    fn endpoints_stay_in_the_rings_order() {
        let endpoint = |n: u8| Endpoint {
            address: format!("127.0.0.{n}:7000"),
            host_id: Uuid::from_u128(n.into()),
        };
        let report = Report::Endpoints {
            token: "-5".to_owned(),
            endpoints: vec![endpoint(2), endpoint(1)],
        };
        assert_eq!(
            of(&report),
            "\
Token: -5
Address         Host ID
127.0.0.2:7000  00000000-0000-0000-0000-000000000002
127.0.0.1:7000  00000000-0000-0000-0000-000000000001
"
        );
    }
}
