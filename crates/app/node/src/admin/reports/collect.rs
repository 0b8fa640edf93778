//! Sends a request to the report services of several nodes, and merges their replies.

use super::ReportService;
use crate::World;
use crate::services::reports::PEER_TIMEOUT;
use bytes::Bytes;
use futures_util::future::{join, join_all};
use quorate_cluster::Level;
use quorate_diagnostics::{MissingNode, PartRequest, PeerCall, Report, ReportQuery, Section};
use quorate_internode::{PeerReply, PeerRequest};
use quorate_types::{Deadline, FailureReason, HostId, RequestError};
use std::sync::Arc;
use std::time::Duration;

/// The timeout for commands, for large replies, and for this node's own part.
pub(super) const LONG_TIMEOUT: Duration = Duration::from_secs(5);

/// The timeout for the other parts, unless the peer is silent.
pub(super) const REPLY_TIMEOUT: Duration = Duration::from_secs(3);
/// The level of the first build that has events, locks, the history of tables, and copies of its peers' history.
const NEW_SECTIONS: Level = Level(5);
/// The level of the first build that has errors, slow steps, contention, links, and a week of history.
const CAUSE_SECTIONS: Level = Level(6);
/// The longest window of earlier builds. They would answer a longer one on another time axis.
const DAY_SECS: u32 = 86_400;

/// The reply of one node.
pub(super) struct NodeReply {
    host: HostId,
    /// A report as JSON, or the reason why there is none.
    pub(super) json: Result<Bytes, String>,
    /// The start of the call, in milliseconds since 1970.
    sent_millis: u64,
    round_trip: Duration,
}

impl<W: World> ReportService<W> {
    /// Fails if the peers may not understand the requests of this service.
    pub(super) fn check_level(&self) -> Result<(), RequestError> {
        if self.context.peek().level >= Level::REPORTS {
            return Ok(());
        }
        Err(RequestError::Invalid(format!(
            "asking other nodes needs format level {}: upgrade all nodes, then run `quorate admin finalize`",
            Level::REPORTS
        )))
    }

    /// Returns the node with this name or, without a name, all nodes that the format level allows this one to ask.
    pub(super) fn hosts(&self, name: Option<&str>) -> Result<Vec<HostId>, RequestError> {
        let (metadata, me) = (self.context.current_metadata(), self.context.me());
        let name = match name {
            None if self.check_level().is_ok() => {
                return Ok(metadata.present_nodes().map(|node| node.host_id).collect());
            }
            None | Some("local") => return Ok(vec![me]),
            Some(name) => name,
        };
        let named = metadata.present_nodes().filter(|node| {
            node.internode.host == name
                || self.reporter.shown_address(node.host_id) == name
                || node.host_id.to_string() == name
        });
        let hosts: Vec<_> = named.map(|node| node.host_id).collect();
        match hosts.as_slice() {
            [] => Err(RequestError::Invalid(format!(
                "no node has the address or host id {name:?}"
            ))),
            [host] if *host == me => Ok(hosts),
            [_] => self.check_level().map(|()| hosts),
            _ => Err(RequestError::Invalid(format!(
                "several nodes have the address {name:?}; give the port or the host id"
            ))),
        }
    }

    /// Returns whether a node's build has reached [`NEW_SECTIONS`].
    pub(super) fn has_new_sections(&self, host: HostId) -> bool {
        self.has_level(host, NEW_SECTIONS)
    }

    /// Returns whether a node's build keeps time series for the window of a query.
    pub(super) fn has_window(&self, host: HostId, query: &ReportQuery) -> bool {
        query.window_secs <= DAY_SECS || self.has_level(host, CAUSE_SECTIONS)
    }

    fn has_level(&self, host: HostId, level: Level) -> bool {
        let metadata = self.context.peek();
        let build = metadata
            .nodes
            .get(&host)
            .map(|node| Level::of_build(&node.build));
        host == self.context.me() || metadata.level >= level || build >= Some(level)
    }

    /// Collects the one section of a query from `hosts`.
    pub(super) async fn collect_section(
        self: &Arc<Self>,
        query: ReportQuery,
        mut hosts: Vec<HostId>,
    ) -> Result<Arc<Report>, RequestError> {
        let section = query.sections.first().copied();
        let mut timeout = REPLY_TIMEOUT;
        let mut outdated = Vec::new();
        match section {
            // These have only a common part. So has the summary, but a peer must reply to count towards its margins.
            Some(Section::Ring | Section::Schema) => hosts.clear(),
            Some(Section::Cluster) => hosts.retain(|host| *host != self.context.me()),
            Some(Section::Logs | Section::Metrics) => timeout = LONG_TIMEOUT,
            Some(Section::Events | Section::TableHistory) => {
                (hosts, outdated) = hosts.into_iter().partition(|host| {
                    self.has_new_sections(*host) && self.has_window(*host, &query)
                });
            }
            Some(Section::History) => {
                (hosts, outdated) = hosts
                    .into_iter()
                    .partition(|host| self.has_window(*host, &query));
            }
            Some(Section::StatementHistory) => {
                (hosts, outdated) = hosts
                    .into_iter()
                    .partition(|host| self.has_level(*host, CAUSE_SECTIONS));
            }
            // `doctor` reads these, and would take a missing node for a fault.
            Some(Section::Errors | Section::SlowSteps | Section::Contention | Section::Links) => {
                hosts.retain(|host| self.has_level(*host, CAUSE_SECTIONS));
            }
            // A feed can exist only when no node runs a release that lacks this section.
            Some(Section::Feeds) if self.context.peek().feeds.by_table.is_empty() => hosts.clear(),
            // An older release has no transactions, so nothing is missing without it.
            Some(Section::Locks) => hosts.retain(|host| self.has_new_sections(*host)),
            _ => {}
        }
        // A reply has room for fewer entries in a larger cluster, and all nodes have nearly the same newest events.
        let me = self.context.me();
        let has_own_events = section == Some(Section::Events) && hosts.contains(&me);
        hosts.retain(|host| !has_own_events || *host != me);
        let request = PartRequest {
            query: query.clone(),
            nodes: hosts.len(),
            now_millis: self.context.clock.unix_millis(),
            copy_of: None,
        };
        let call = PeerCall::Collect(request.clone());
        let (replies, jobs) = join(
            self.call_all(&hosts, &call, timeout),
            self.reporter.running_jobs(&query),
        )
        .await;
        let mut absent: Vec<_> = replies
            .iter()
            .filter(|reply| reply.json.is_err())
            .map(|reply| reply.host)
            .collect();
        let copies = match section {
            Some(Section::History) => self.fetch_copies(&absent, &request).await,
            _ => Vec::new(),
        };
        absent.extend(
            self.reporter
                .silent_nodes()
                .into_iter()
                .filter(|host| !hosts.contains(host)),
        );
        let service = self.clone();
        let merge = move || {
            let mut report = service.reporter.common_part(&query, &jobs, &absent);
            let has_peers = service.context.peek().present_nodes().count() > 1;
            report.local_only = has_peers && query.node.is_none() && service.check_level().is_err();
            report
                .missing
                .extend(outdated.into_iter().map(|host| MissingNode {
                    node: service.reporter.shown_address(host),
                    reason: "its release does not have this section".to_owned(),
                }));
            if has_own_events {
                report.append(Report {
                    events: service.events().report(&report.node),
                    ..Report::default()
                });
            }
            for copy in copies {
                report.append(Report {
                    history: Some(copy),
                    ..Report::default()
                });
            }
            service.merge_replies(&mut report, replies);
            report.keep_top(query.limit as usize);
            Arc::new(report)
        };
        self.merge_queue.run(merge).await
    }

    /// Calls several nodes at once. A silent one gets less time, so that it does not delay every report by all of it.
    pub(super) async fn call_all(
        self: &Arc<Self>,
        hosts: &[HostId],
        call: &PeerCall,
        timeout: Duration,
    ) -> Vec<NodeReply> {
        let request = Bytes::from(call.to_json());
        let calls: Vec<_> = hosts
            .iter()
            .map(|host| {
                let timeout = if self.is_silent(*host) {
                    PEER_TIMEOUT
                } else {
                    timeout
                };
                self.call(*host, request.clone(), timeout)
            })
            .collect();
        join_all(calls).await
    }

    pub(super) async fn call(
        self: &Arc<Self>,
        host: HostId,
        request: Bytes,
        timeout: Duration,
    ) -> NodeReply {
        let local = &self.reporter;
        let (sent, sent_millis) = (self.context.now(), self.context.clock.wall_millis());
        let json = if host == self.context.me() {
            self.answer(request, LONG_TIMEOUT)
                .await
                .map_err(|failure| failure.message)
        } else if local.is_running(host) {
            match self
                .context
                .calls
                .ask_peer(
                    host,
                    PeerRequest::Report(request),
                    Deadline(sent.after(timeout)),
                )
                .await
            {
                Ok(PeerReply::Report(json)) => Ok(json),
                Ok(_) => Err("the reply is not a report".to_owned()),
                Err(failure) if failure.reason == FailureReason::Timeout => {
                    Err(format!("no reply within {} ms", timeout.as_millis()))
                }
                Err(failure) => Err(failure.message),
            }
        } else {
            Err("the node is down".to_owned())
        };
        NodeReply {
            host,
            json,
            sent_millis,
            round_trip: self.context.now().since(sent),
        }
    }

    pub(super) fn merge_replies(&self, report: &mut Report, replies: Vec<NodeReply>) {
        for reply in replies {
            let host = reply.host;
            match reply.into_part(self.context.me()) {
                Ok(part) => report.append(part),
                Err(reason) => report.missing.push(MissingNode {
                    node: self.reporter.shown_address(host),
                    reason,
                }),
            }
        }
        report.consolidate();
    }
}

impl NodeReply {
    /// Parses the reply, and adds the offset of the sender's clock from that of `me`.
    fn into_part(self, me: HostId) -> Result<Report, String> {
        // The parser's error is left out, because it can quote a key.
        let mut part =
            Report::from_json(&self.json?).map_err(|_| "the reply is malformed".to_owned())?;
        // The peer read its clock at some time during the round trip.
        let half_trip = self.round_trip.as_secs_f64() * 500.0;
        let offset = part.collected_millis as f64 - self.sent_millis as f64 - half_trip;
        for node in &mut part.nodes {
            (node.clock_offset_ms, node.clock_error_ms) = if self.host == me {
                (Some(0.0), 0.0)
            } else {
                (Some(offset), half_trip + 1.0)
            };
        }
        Ok(part)
    }
}
