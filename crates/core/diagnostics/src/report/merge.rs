//! Combines the parts of a report, and limits the result.

use super::{
    FeedReport, HeldPartition, History, LargePartition, NodeReport, Partition, Report, SILENT,
    Section, SettingValues, TableReport,
};
use crate::events;
use crate::history::MILLISECONDS;
use crate::requests::{ContendedPartition, ErrorStats, HotPartition, SlowStep, StatementStats};
use std::cmp::{Ordering, Reverse};
use std::collections::BTreeMap;

/// The size that a tombstone counts as when large partitions are ranked.
const TOMBSTONE_BYTES: u64 = 1 << 10;
/// The maximum number of tasks in a report.
const TASKS_MAX: usize = 2_000;

impl Report {
    /// Adds another node's part, or other sections. [`Self::consolidate`] combines the duplicates afterwards.
    pub fn append(&mut self, other: Self) {
        self.local_only |= other.local_only;
        for missing in other.missing {
            if self.missing.iter().all(|known| known.node != missing.node) {
                self.missing.push(missing);
            }
        }
        self.truncated.extend(other.truncated);
        self.cluster = self.cluster.take().or(other.cluster);
        self.ring.extend(other.ring);
        self.append_nodes(other.nodes);
        self.tables.extend(other.tables);
        self.hot_partitions.extend(other.hot_partitions);
        self.large_partitions.extend(other.large_partitions);
        self.statements.extend(other.statements);
        self.errors.extend(other.errors);
        self.slow_queries.extend(other.slow_queries);
        self.running_queries.extend(other.running_queries);
        self.slow_steps.extend(other.slow_steps);
        self.contention.extend(other.contention);
        self.links.extend(other.links);
        self.statement_history.extend(other.statement_history);
        self.locks.extend(other.locks);
        self.feeds.extend(other.feeds);
        self.clients.extend(other.clients);
        self.tasks.extend(other.tasks);
        self.settings.extend(other.settings);
        self.differing_settings.extend(other.differing_settings);
        append_history(&mut self.history, other.history);
        append_history(&mut self.table_history, other.table_history);
        self.events.extend(other.events);
        self.findings.extend(other.findings);
        self.log_filters.extend(other.log_filters);
        self.logs.extend(other.logs);
        self.metrics.extend(other.metrics);
        self.schema.extend(other.schema);
    }

    /// Sets the members, or adds their own measurements once they are set.
    fn append_nodes(&mut self, nodes: Vec<NodeReport>) {
        if self.nodes.is_empty() {
            self.nodes = nodes;
            return;
        }
        for node in nodes {
            if let Some(member) = self
                .nodes
                .iter_mut()
                .find(|member| member.host_id == node.host_id)
            {
                member.stats = node.stats;
                member.clock_offset_ms = node.clock_offset_ms;
                member.clock_error_ms = node.clock_error_ms;
            }
        }
    }

    /// Combines the entries that several nodes have sent for the same object. It needs the
    /// tokens of partitions, so keys must be hidden afterwards.
    pub fn consolidate(&mut self) {
        combine(
            &mut self.tables,
            |a, b| (&a.keyspace, &a.table).cmp(&(&b.keyspace, &b.table)),
            TableReport::merge,
        );
        combine(
            &mut self.hot_partitions,
            |a, b| compare(&a.partition, &b.partition),
            HotPartition::merge,
        );
        combine(
            &mut self.large_partitions,
            |a, b| compare(&a.partition, &b.partition),
            keep_larger,
        );
        combine(
            &mut self.locks,
            |a, b| compare(&a.partition, &b.partition),
            HeldPartition::keep_older,
        );
        combine(
            &mut self.feeds,
            |a, b| (&a.keyspace, &a.table).cmp(&(&b.keyspace, &b.table)),
            FeedReport::merge,
        );
        for statements in [&mut self.statements, &mut self.statement_history] {
            combine(
                statements,
                |a, b| {
                    (&a.keyspace, &a.table, &a.statement).cmp(&(
                        &b.keyspace,
                        &b.table,
                        &b.statement,
                    ))
                },
                StatementStats::merge,
            );
        }
        combine(
            &mut self.slow_steps,
            |a, b| a.key().cmp(&b.key()),
            SlowStep::merge,
        );
        combine(
            &mut self.contention,
            |a, b| compare(&a.partition, &b.partition),
            ContendedPartition::merge,
        );
        ErrorStats::consolidate(&mut self.errors);
        combine(
            &mut self.differing_settings,
            |a, b| a.name.cmp(&b.name),
            SettingValues::merge,
        );
        self.differing_settings
            .retain(|setting| setting.values.len() > 1);
        self.events = events::consolidate(std::mem::take(&mut self.events));
        self.center_clocks();
        self.mark_silent_nodes();
        self.extend_downtimes();
        self.missing.sort_by(|a, b| a.node.cmp(&b.node));
        self.log_filters.sort_by(|a, b| a.node.cmp(&b.node));
    }

    /// Marks the members that are up but did not reply. For one that was not asked, the verdict of the probes stays.
    fn mark_silent_nodes(&mut self) {
        for node in &mut self.nodes {
            let is_missing = self
                .missing
                .iter()
                .any(|missing| missing.node == node.address);
            if is_missing || node.stats.is_some() {
                node.conditions.retain(|condition| condition != SILENT);
            }
            if is_missing && node.up {
                node.conditions.push(SILENT.to_owned());
            }
        }
    }

    /// Takes each downtime from the node that has seen the most of it, as the others may have restarted since.
    fn extend_downtimes(&mut self) {
        let mut longest = BTreeMap::<String, u64>::new();
        for stats in self.nodes.iter().filter_map(|node| node.stats.as_ref()) {
            for (address, secs) in &stats.peers_down_secs {
                let entry = longest.entry(address.clone()).or_default();
                *entry = (*entry).max(*secs);
            }
        }
        for node in self.nodes.iter_mut().filter(|node| !node.up) {
            node.down_secs = node.down_secs.max(longest.get(&node.address).copied());
        }
    }

    /// Makes the clock offsets relative to the median clock instead of the reporting node's.
    fn center_clocks(&mut self) {
        let mut clocks: Vec<_> = self
            .nodes
            .iter()
            .filter_map(|node| Some((node.clock_offset_ms?, node.clock_error_ms)))
            .collect();
        clocks.sort_by(|a, b| a.0.total_cmp(&b.0));
        // Of two middle clocks, the one nearer to the reporting node's is the reference.
        let middle = [clocks.len().saturating_sub(1) / 2, clocks.len() / 2]
            .map(|index| clocks.get(index).copied());
        let (median, error) = middle
            .into_iter()
            .flatten()
            .min_by(|a, b| a.0.abs().total_cmp(&b.0.abs()))
            .unwrap_or_default();
        for node in &mut self.nodes {
            // A single clock would only be compared with itself.
            node.clock_offset_ms.take_if(|_| clocks.len() == 1);
            if let Some(offset) = &mut node.clock_offset_ms {
                *offset -= median;
                node.clock_error_ms += error;
            }
        }
    }

    /// Ranks the partitions, locks, feeds, statements, queries, clients and events, and keeps the first `limit` of each.
    pub fn keep_top(&mut self, limit: usize) {
        self.hot_partitions
            .sort_by(|a, b| b.per_second().total_cmp(&a.per_second()));
        self.large_partitions
            .sort_by_key(|one| Reverse(weight(one)));
        // Statements that have only waited must not displace the one that they waited for.
        self.statements
            .sort_by_key(|one| Reverse(one.work_micros()));
        self.errors
            .sort_by_key(|stats| (Reverse(stats.ongoing), stats.last_secs_ago));
        self.slow_queries
            .sort_by_key(|one| Reverse(one.started_millis));
        self.running_queries
            .sort_by_key(|one| Reverse(one.running_micros));
        self.slow_steps.sort_by_key(|sum| Reverse(sum.micros));
        self.contention
            .sort_by_key(|waits| Reverse(waits.wait_micros()));
        self.links.sort_by_key(|link| Reverse(link.excess_micros()));
        self.statement_history
            .sort_by_key(|stats| Reverse(stats.total_micros));
        self.locks.sort_by_key(|held| Reverse(held.rank()));
        self.feeds.sort_by_key(|feed| Reverse(feed.rank()));
        self.clients.sort_by_key(|one| Reverse(one.requests));
        self.events.sort_by_key(|event| Reverse(event.time_millis));
        self.tasks.sort_by_key(|one| one.ended_millis.is_some());
        let lists = [
            (Section::HotPartitions, cut(&mut self.hot_partitions, limit)),
            (
                Section::LargePartitions,
                cut(&mut self.large_partitions, limit),
            ),
            (Section::Statements, cut(&mut self.statements, limit)),
            (Section::Errors, cut(&mut self.errors, limit)),
            (Section::SlowQueries, cut(&mut self.slow_queries, limit)),
            (
                Section::RunningQueries,
                cut(&mut self.running_queries, limit),
            ),
            (Section::SlowSteps, cut(&mut self.slow_steps, limit)),
            (Section::Contention, cut(&mut self.contention, limit)),
            (Section::Links, cut(&mut self.links, limit)),
            (
                Section::StatementHistory,
                cut(&mut self.statement_history, limit),
            ),
            (Section::Locks, cut(&mut self.locks, limit)),
            (Section::Feeds, cut(&mut self.feeds, limit)),
            (Section::Clients, cut(&mut self.clients, limit)),
            (Section::Events, cut(&mut self.events, limit)),
            (Section::Tasks, cut(&mut self.tasks, TASKS_MAX)),
        ];
        self.statements.sort_by_key(|one| Reverse(one.total_micros));
        for (section, was_cut) in lists {
            if was_cut {
                self.mark_truncated(section);
            }
        }
        self.truncated.sort_unstable();
        self.truncated.dedup();
    }

    /// Records that a limit removed entries from a section.
    pub fn mark_truncated(&mut self, section: Section) {
        self.truncated.push(section.name().to_owned());
    }

    /// Removes the key and the token of every partition that is not visible.
    pub fn hide_keys_unless(&mut self, is_visible: impl Fn(&Partition) -> bool) {
        let hot = self.hot_partitions.iter_mut().map(|one| &mut one.partition);
        let large = self
            .large_partitions
            .iter_mut()
            .map(|one| &mut one.partition);
        let held = self.locks.iter_mut().flat_map(|held| {
            let primary = held.lock.as_mut().map(|lock| &mut lock.primary);
            std::iter::once(&mut held.partition).chain(primary)
        });
        let contended = self.contention.iter_mut().map(|waits| &mut waits.partition);
        let awaited = self
            .slow_queries
            .iter_mut()
            .filter_map(|query| query.contended.as_mut());
        for partition in hot.chain(large).chain(held).chain(contended).chain(awaited) {
            if !is_visible(partition) {
                (partition.key, partition.token) = (None, None);
            }
        }
    }
}

/// Sorts a list, and merges each run of equal entries into its first.
fn combine<T>(list: &mut Vec<T>, order: fn(&T, &T) -> Ordering, merge: fn(&mut T, &T)) {
    list.sort_by(order);
    list.dedup_by(|next, first| {
        let is_same = order(next, first).is_eq();
        if is_same {
            merge(first, next);
        }
        is_same
    });
}

/// Shortens a list, and returns whether it was too long.
fn cut<T>(list: &mut Vec<T>, limit: usize) -> bool {
    let is_too_long = list.len() > limit;
    list.truncate(limit);
    is_too_long
}

fn compare(left: &Partition, right: &Partition) -> Ordering {
    (&left.table_id, &left.token).cmp(&(&right.table_id, &right.token))
}

fn weight(partition: &LargePartition) -> u64 {
    partition
        .bytes
        .max(partition.tombstones.saturating_mul(TOMBSTONE_BYTES))
}

fn keep_larger(kept: &mut LargePartition, other: &LargePartition) {
    if weight(other) > weight(kept) {
        kept.clone_from(other);
    }
}

fn append_history(history: &mut Option<History>, other: Option<History>) {
    *history = history
        .take()
        .into_iter()
        .chain(other)
        .reduce(merge_histories);
}

/// Merges the histories of two nodes, which have answered the same request and so share their time axis.
fn merge_histories(mut merged: History, other: History) -> History {
    merged.copied.extend(other.copied);
    for series in other.series {
        let Some(sum) = merged.series.iter_mut().find(|sum| sum.name == series.name) else {
            continue;
        };
        let is_duration = series.unit == MILLISECONDS;
        for (sum, value) in sum.values.iter_mut().zip(series.values) {
            *sum = match (*sum, value) {
                (Some(sum), Some(value)) => Some(if is_duration {
                    sum.max(value)
                } else {
                    sum + value
                }),
                (sum, value) => sum.or(value),
            };
        }
        sum.nodes.extend(series.nodes);
    }
    merged
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    /// Merges parts that are given as JSON, and returns the result as JSON.
    fn merged(parts: &[Value], limit: usize) -> Value {
        let mut report = Report::default();
        for part in parts {
            report.append(Report::from_json(part.to_string().as_bytes()).unwrap());
        }
        report.consolidate();
        report.keep_top(limit);
        serde_json::to_value(report).unwrap()
    }

    #[test]
    fn partition_is_ranked_by_its_requests_on_all_coordinators() {
        let part = |token, rate| json!({"hot_partitions": [{"partition": {"token": token}, "reads_per_second": rate}]});
        let report = merged(&[part("1", 60), part("2", 100), part("1", 50)], 1);
        assert_eq!(
            report["hot_partitions"][0]["reads_per_second"],
            json!(110.0)
        );
        assert_eq!(report["hot_partitions"][1], Value::Null);
        assert_eq!(report["truncated"], json!(["hot_partitions"]));
    }

    #[test]
    fn feed_has_the_sum_of_its_outboxes_and_its_slowest_consumer() {
        let part = |node, age, lag| {
            json!({"feeds": [
                {"table": "idle"},
                {"table": "late", "outbox_bytes": 10, "outbox_age_secs": age, "consumers": 1, "consumer_lag_secs": lag, "consumer_node": node},
            ]})
        };
        let report = merged(&[part("a", 70, 1), part("b", 0, 9), part("c", 5, 2)], 1);
        let feed = &report["feeds"][0];
        assert_eq!(feed["outbox_bytes"], 30);
        assert_eq!(feed["outbox_age_secs"], 70);
        assert_eq!(feed["consumers"], 3);
        assert_eq!(feed["consumer_lag_secs"], 9);
        assert_eq!(feed["consumer_node"], "b");
        assert_eq!(report["truncated"], json!(["feeds"]));
    }

    #[test]
    fn lock_is_listed_once_with_its_greatest_age() {
        let part = |node, token, age| json!({"locks": [{"node": node, "partition": {"token": token}, "age_micros": age, "lock": {}}]});
        let records = json!({"locks": [{"node": "d", "age_micros": 99, "commit_records": 1}]});
        let parts = [
            part("a", "1", 5),
            part("b", "1", 9),
            part("c", "2", 7),
            records,
        ];
        let report = merged(&parts, 10);
        let locks = report["locks"].as_array().unwrap();
        let nodes: Vec<_> = locks.iter().map(|held| &held["node"]).collect();
        assert_eq!(nodes, ["b", "c", "d"]);
    }

    #[test]
    fn keys_of_a_lock_and_of_its_primary_are_hidden_separately() {
        let partition = |table| json!({"table": table, "key": "k = 1", "token": "5"});
        let part = json!({"locks": [{"partition": partition("open"), "lock": {"primary": partition("secret")}}]});
        let mut report: Report = serde_json::from_value(part).unwrap();
        report.hide_keys_unless(|partition| partition.table == "open");
        let held = &report.locks[0];
        assert_eq!(held.partition.key.as_deref(), Some("k = 1"));
        let primary = &held.lock.as_ref().unwrap().primary;
        assert_eq!((&primary.key, &primary.token), (&None, &None));
    }

    #[test]
    fn fields_of_a_newer_build_are_ignored() {
        let part = json!({"future": 1, "tables": [{"table": "t", "files": 2, "future": []}]});
        assert_eq!(merged(&[part.clone(), part], 10)["tables"][0]["files"], 4);
    }

    #[test]
    fn wrong_clock_of_the_reporting_node_is_attributed_to_that_node() {
        let node = |offset, error| json!({"clock_offset_ms": offset, "clock_error_ms": error});
        let report = merged(
            &[json!({"nodes": [node(0, 0), node(-1_300, 2), node(-1_301, 1)]})],
            10,
        );
        assert_eq!(report["nodes"][0]["clock_offset_ms"], json!(1_300.0));
        assert_eq!(report["nodes"][0]["clock_error_ms"], json!(2.0));
        assert_eq!(report["nodes"][2]["clock_offset_ms"], json!(-1.0));
        let alone = merged(&[json!({"nodes": [{}, node(1_300, 2)]})], 10);
        assert_eq!(alone["nodes"][1]["clock_offset_ms"], Value::Null);
    }

    #[test]
    fn reply_decides_whether_a_node_is_silent_and_the_longest_downtime_counts() {
        let nodes = json!([
            {"address": "replied", "up": true, "conditions": ["silent"], "stats": {"peers_down_secs": {"down": 90}}},
            {"address": "late", "up": true},
            {"address": "not asked", "up": true, "conditions": ["silent"]},
            {"address": "down", "down_secs": 5},
        ]);
        let report = merged(
            &[json!({"nodes": nodes, "missing": [{"node": "late"}, {"node": "down"}]})],
            10,
        );
        let conditions = [0, 1, 2, 3].map(|index| report["nodes"][index]["conditions"].clone());
        assert_eq!(json!(conditions), json!([[], ["silent"], ["silent"], []]));
        assert_eq!(report["nodes"][3]["down_secs"], 90);
    }

    #[test]
    fn only_settings_with_several_values_differ() {
        let part = |node, value: &str| {
            json!({"differing_settings": [
                {"name": "equal", "values": {"1": [node]}},
                {"name": "other", "values": {value: [node]}},
            ]})
        };
        let report = merged(&[part("a", "1"), part("b", "2"), part("c", "1")], 10);
        assert_eq!(
            report["differing_settings"],
            json!([{"name": "other", "values": {"1": ["a", "c"], "2": ["b"]}}])
        );
    }

    #[test]
    fn history_adds_rates_and_takes_the_highest_latency() {
        for (unit, expected) in [("per_second", 3.0), ("ms", 2.0)] {
            let part = |values| json!({"history": {"series": [{"unit": unit, "values": values}]}});
            let report = merged(
                &[part(json!([1, null, null])), part(json!([2, 5, null]))],
                10,
            );
            assert_eq!(
                report["history"]["series"][0]["values"],
                json!([expected, 5.0, null])
            );
        }
    }
}
