//! Copies the time series of two peers, and fetches such copies for the nodes that do not reply to a report.

use super::ReportService;
use super::collect::REPLY_TIMEOUT;
use crate::World;
use crate::services::reports::PEER_TIMEOUT;
use futures_util::future::join_all;
use quorate_diagnostics::history::{COPY_INTERVAL, keepers};
use quorate_diagnostics::{History, PartRequest, PeerCall, Report, ReportQuery, Section};
use quorate_types::HostId;
use std::sync::Arc;
use std::time::Duration;

/// The period of one request, which also covers some missed rounds.
const WINDOW_SECS: u32 = 30;

impl<W: World> ReportService<W> {
    fn members(&self) -> Vec<HostId> {
        self.context
            .peek()
            .present_nodes()
            .map(|node| node.host_id)
            .collect()
    }

    pub(super) async fn copy_rounds(self: Arc<Self>) {
        loop {
            self.context.world.sleep(COPY_INTERVAL).await;
            if self.check_level().is_ok() {
                self.extend_copies().await;
            }
        }
    }

    pub(super) async fn extend_copies(self: &Arc<Self>) {
        let local = &self.reporter;
        let members = self.members();
        let mut copied = members.clone();
        copied.retain(|host| keepers(&members, *host).contains(&self.context.me()));
        local.history_copies().retain(&copied);
        for host in copied {
            let now = self.context.now();
            let request = PartRequest {
                query: ReportQuery {
                    window_secs: WINDOW_SECS,
                    ..ReportQuery::of(&[Section::History])
                },
                nodes: 1,
                now_millis: self.context.clock.unix_millis(),
                copy_of: None,
            };
            let now_millis = request.now_millis;
            if let Some(history) = self.ask_history(host, request, REPLY_TIMEOUT).await {
                local
                    .history_copies()
                    .extend(host, &history, now, now_millis);
            }
        }
    }

    /// Returns the copied histories of `absent` nodes, as far as a node that keeps one replies.
    pub(super) async fn fetch_copies(
        self: &Arc<Self>,
        absent: &[HostId],
        request: &PartRequest,
    ) -> Vec<History> {
        let fetches: Vec<_> = absent
            .iter()
            .map(|host| self.fetch_copy(*host, absent, request))
            .collect();
        join_all(fetches).await.into_iter().flatten().collect()
    }

    async fn fetch_copy(
        self: &Arc<Self>,
        host: HostId,
        absent: &[HostId],
        request: &PartRequest,
    ) -> Option<History> {
        for keeper in keepers(&self.members(), host) {
            // An older build would answer with its own history.
            if absent.contains(&keeper)
                || !self.has_new_sections(keeper)
                || !self.has_window(keeper, &request.query)
            {
                continue;
            }
            let request = PartRequest {
                copy_of: Some(host.to_string()),
                ..request.clone()
            };
            if let Some(history) = self.ask_history(keeper, request, PEER_TIMEOUT).await {
                return Some(history);
            }
        }
        None
    }

    async fn ask_history(
        self: &Arc<Self>,
        host: HostId,
        request: PartRequest,
        timeout: Duration,
    ) -> Option<History> {
        let call = PeerCall::Collect(request).to_json();
        let reply = self.call(host, call.into(), timeout).await;
        Report::from_json(&reply.json.ok()?).ok()?.history
    }
}
