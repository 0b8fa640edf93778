//! Copies of the peers' time series, from which a report takes the past of a node that is down.

use super::{HistoryStore, SAMPLE_INTERVAL, SERIES, Sample, millis_of};
use crate::{History, ReportQuery};
use quorate_types::{HostId, Monotonic};
use std::collections::BTreeMap;
use std::time::Duration;

/// The interval at which a copy is extended.
pub const COPY_INTERVAL: Duration = SAMPLE_INTERVAL;
/// The number of peers that copy a node's series.
const KEEPERS: usize = 2;

/// Returns the members that copy the series of `host`: those that follow it in the list.
pub fn keepers(members: &[HostId], host: HostId) -> Vec<HostId> {
    let Some(position) = members.iter().position(|member| *member == host) else {
        return Vec::new();
    };
    let following = members.iter().cycle().skip(position + 1);
    following
        .take(KEEPERS.min(members.len() - 1))
        .copied()
        .collect()
}

/// The copies that one node keeps.
#[derive(Debug, Default)]
pub struct HistoryCopies(BTreeMap<HostId, HistoryStore>);

impl HistoryCopies {
    /// Drops the copies of all other nodes.
    pub fn retain(&mut self, hosts: &[HostId]) {
        self.0.retain(|host, _| hosts.contains(host));
    }

    /// Adds the points that the copy lacks. The history was requested at `now`, with the wall clock time `now_millis`.
    pub fn extend(&mut self, host: HostId, history: &History, now: Monotonic, now_millis: u64) {
        let store = self.0.entry(host).or_default();
        let step = history.step_millis as i64;
        let first = millis_of(now) - now_millis.saturating_sub(history.start_millis) as i64;
        // A peer of another release may have other series.
        let columns =
            SERIES.map(|own| history.series.iter().find(|series| series.name == own.name));
        let points = history
            .series
            .first()
            .map_or(0, |series| series.values.len());
        for point in 0..points {
            let start = first + point as i64 * step;
            let copied_until = store.fine.back().map_or(i64::MIN, |sample| sample.end);
            let values = columns.map(|series| *series?.values.get(point)?);
            if start + step / 2 > copied_until && values.iter().any(Option::is_some) {
                store.add(Sample {
                    start: start.max(copied_until),
                    end: start + step,
                    values: values.into(),
                });
            }
        }
    }

    /// Like [`HistoryStore::query`], for the copy of the node with this host id. `address` names a node.
    pub fn query(
        &self,
        host_id: &str,
        address: impl Fn(HostId) -> String,
        query: &ReportQuery,
        now: Monotonic,
        now_millis: u64,
    ) -> Option<History> {
        let (host, store) = self
            .0
            .iter()
            .find(|(host, _)| host.to_string() == host_id)?;
        let address = address(*host);
        let history = store.query(query, &address, now, now_millis);
        Some(History {
            copied: vec![address],
            ..history
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Measurements;
    use uuid::Uuid;

    fn host(number: u128) -> HostId {
        HostId(Uuid::from_u128(number))
    }

    #[test]
    fn node_is_copied_by_two_others_and_never_by_itself() {
        let members = [1, 2, 3, 4].map(host);
        assert_eq!(keepers(&members, host(3)), [host(4), host(1)]);
        assert_eq!(keepers(&members[..2], host(2)), [host(1)]);
        assert_eq!(keepers(&members[..1], host(1)), []);
        assert_eq!(keepers(&members, host(9)), []);
    }

    #[test]
    fn overlapping_requests_make_an_exact_copy_on_another_clock() {
        let at = |secs: u64| Monotonic(secs * 1_000_000);
        let query = |window| ReportQuery::parse("history", [("window", window)]).unwrap();
        let mut original = HistoryStore::default();
        let mut copies = HistoryCopies::default();
        for secs in (5..=100).step_by(5) {
            let measurements = Measurements {
                connections: secs,
                ..Measurements::default()
            };
            original.record(at(secs - 5), at(secs), &measurements);
            let now_millis = (9_000 + secs) * 1_000;
            let recent = original.query(&query("30"), "a", at(secs), now_millis);
            copies.extend(host(1), &recent, at(700 + secs), now_millis);
        }
        let name = |_| "a".to_owned();
        let copy = copies
            .query(
                &host(1).to_string(),
                name,
                &query("300"),
                at(800),
                9_100_000,
            )
            .unwrap();
        assert_eq!(
            copy.series,
            original
                .query(&query("300"), "a", at(100), 9_100_000)
                .series
        );
        assert_eq!(copy.copied, ["a"]);
        assert_eq!(copies.0[&host(1)].fine.len(), 19);
    }
}
