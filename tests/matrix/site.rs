//! The cluster of one run, with the faults that the conditions have applied to it.

use crate::cell::Cell;
use crate::condition::Plan;
use crate::flood::Flood;
use crate::queries::Memo;
use crate::topology::Topology;
use crate::watch::Watch;
use anyhow::{Context, ensure};
use quorate_client::Access;
use quorate_tests::proto::{Consistency, MovementRequest, MovementResponse};
use quorate_tests::{Cluster, Direct, SUPERUSER, SUPERUSER_PASSWORD, until};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};
use tempfile::TempDir;
use tokio::sync::{Mutex, MutexGuard, OnceCell};

/// The keyspace in which each of the first nodes is a replica of all rows.
pub(crate) const KEYSPACE: &str = "m";

/// The table that a condition creates before it isolates a node.
pub(crate) const ISOLATION_TABLE: &str = "isolation";

/// The time within which a cluster must reach a state that it reaches by itself.
pub(crate) const STATE_TIMEOUT: Duration = Duration::from_mins(3);

/// A delay that outlasts the run.
const HELD: Duration = Duration::from_hours(1);

pub(crate) struct Site {
    pub(crate) plan: Plan,
    pub(crate) memo: Memo,
    pub(crate) watch: Watch,
    pub(crate) flood: RefCell<Option<Flood>>,
    /// The cluster from which the importer reads, once a cell needs it.
    pub(crate) source: OnceCell<Cluster>,
    cluster: Mutex<Cluster>,
    /// The addresses of the cluster without their last number, such as `127.0.16.`.
    network: String,
    state: RefCell<State>,
    files: TempDir,
}

#[derive(Default)]
struct State {
    members: Vec<u8>,
    outages: BTreeMap<u8, Outage>,
    /// The callers and callees between which requests are held.
    cuts: BTreeSet<(u8, u8)>,
    clients: BTreeMap<(u8, Option<&'static str>), Direct>,
    last_micros: i64,
}

#[derive(Clone, Copy)]
enum Outage {
    Down,
    Hung,
    /// Hung, and marked down by the others.
    Noticed,
}

impl Site {
    pub(crate) fn new(cluster: Cluster, plan: Plan, files: TempDir) -> Self {
        let members = (1..).take(plan.datacenters.len()).collect();
        Self {
            files,
            source: OnceCell::new(),
            plan,
            memo: Memo::default(),
            watch: Watch::default(),
            flood: RefCell::default(),
            network: cluster.host(1).trim_end_matches('1').to_owned(),
            cluster: Mutex::new(cluster),
            state: RefCell::new(State {
                members,
                ..State::default()
            }),
        }
    }

    /// Locks the cluster. Stop and start nodes through the site instead, so that it knows which can answer.
    pub(crate) async fn cluster(&self) -> MutexGuard<'_, Cluster> {
        self.cluster.lock().await
    }

    /// Returns the directory for the files of a cell, which may not exist yet.
    pub(crate) fn directory(&self, cell: &Cell) -> PathBuf {
        self.files.path().join(cell.object())
    }

    pub(crate) fn host(&self, node: u8) -> String {
        format!("{}{node}", self.network)
    }

    /// Returns the number of the node that has an address, with or without a port.
    pub(crate) fn node_at(&self, address: &str) -> Option<u8> {
        address
            .strip_prefix(&self.network)?
            .split(':')
            .next()?
            .parse()
            .ok()
    }

    /// Returns the name and password of a role, or those of the superuser.
    pub(crate) fn login(role: Option<&'static str>) -> (&'static str, &'static str) {
        role.map_or((SUPERUSER, SUPERUSER_PASSWORD), |role| (role, role))
    }

    /// Returns a gRPC client of one node, which logs in as `role` or as the superuser.
    pub(crate) fn client(&self, node: u8, role: Option<&'static str>) -> anyhow::Result<Direct> {
        let clients = &mut self.state.borrow_mut().clients;
        if let Some(client) = clients.get(&(node, role)) {
            return Ok(client.clone());
        }
        let (name, password) = Self::login(role);
        let address = format!("{}:{}", self.host(node), quorate_harness::CLIENT_PORT);
        let client = Direct::new(&address, Access::default().credentials(name, password)?)?;
        clients.insert((node, role), client.clone());
        Ok(client)
    }

    /// Returns a new idempotency key.
    pub(crate) fn idempotency_key(&self) -> [u8; 16] {
        /// The 100-nanosecond intervals between the epochs of time UUIDs and of Unix.
        const UUID_EPOCH_TICKS: u64 = 0x01b2_1dd2_1381_4000;
        let ticks = self.now_micros() as u64 * 10 + UUID_EPOCH_TICKS;
        uuid::Builder::from_gregorian_timestamp(ticks, 0, &[1; 6])
            .into_uuid()
            .into_bytes()
    }

    /// Returns the time in microseconds, which is higher with each call.
    pub(crate) fn now_micros(&self) -> i64 {
        let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as i64;
        let mut state = self.state.borrow_mut();
        state.last_micros = now.max(state.last_micros + 1);
        state.last_micros
    }

    /// Returns the timestamp of a client's next write.
    pub(crate) fn timestamp(&self) -> i64 {
        (self.plan.client_clock)(self.now_micros())
    }

    /// Returns the members that are neither down nor hung.
    pub(crate) fn live_nodes(&self) -> Vec<u8> {
        let state = self.state.borrow();
        let members = state.members.iter().copied();
        members
            .filter(|node| !state.outages.contains_key(node))
            .collect()
    }

    /// Returns which nodes can talk now. It assumes that the others have noticed the nodes that are down.
    pub(crate) fn topology(&self) -> Topology {
        let state = self.state.borrow();
        let mut topology = Topology {
            datacenters: (1..).zip(self.plan.datacenters.iter().copied()).collect(),
            cuts: state.cuts.clone(),
            has_local_feeds: self.plan.feed_datacenter.is_some(),
            ..Topology::default()
        };
        for (&node, outage) in &state.outages {
            if matches!(outage, Outage::Hung) {
                topology.hung.insert(node);
            } else {
                topology.down.insert(node, self.host(node));
            }
        }
        topology
    }

    pub(crate) fn any_live_node(&self) -> anyhow::Result<u8> {
        self.live_nodes()
            .first()
            .copied()
            .context("no node is live")
    }

    /// Records that nodes have joined or left.
    pub(crate) fn set_members(&self, members: Vec<u8>) {
        self.state.borrow_mut().members = members;
    }

    /// Stops a node cleanly. Call [`Self::wait_for_live_nodes`] to have the others notice.
    pub(crate) async fn stop(&self, node: u8) -> anyhow::Result<()> {
        self.state.borrow_mut().outages.insert(node, Outage::Down);
        self.cluster().await.stop(node).await
    }

    pub(crate) async fn kill(&self, node: u8) -> anyhow::Result<()> {
        self.state.borrow_mut().outages.insert(node, Outage::Down);
        self.cluster().await.kill(node)
    }

    /// Suspends a node, which the others still consider up.
    pub(crate) async fn hang(&self, node: u8) -> anyhow::Result<()> {
        self.state.borrow_mut().outages.insert(node, Outage::Hung);
        self.cluster().await.pause(node)
    }

    /// Suspends a node, and waits until the others have marked it down.
    pub(crate) async fn hang_until_noticed(&self, node: u8) -> anyhow::Result<()> {
        self.hang(node).await?;
        for observer in self.live_nodes() {
            until("the hung node is marked down", STATE_TIMEOUT, async || {
                let members = self.client(observer, None)?.status().await?.nodes;
                let mut up = members.iter().filter(|member| member.up);
                ensure!(up.all(|member| self.node_at(&member.address) != Some(node)));
                Ok(())
            })
            .await?;
        }
        self.state
            .borrow_mut()
            .outages
            .insert(node, Outage::Noticed);
        Ok(())
    }

    /// Holds the reads, writes and LWT messages from each caller to its callee. Each callee needs a proxy, which can
    /// hold those of one caller.
    pub(crate) async fn cut(&self, links: &[(u8, u8)]) -> anyhow::Result<()> {
        let cluster = self.cluster().await;
        for &(caller, callee) in links {
            let address = cluster.internode_address(caller)?;
            cluster.delay_of(callee)?.set_for_caller(address, HELD);
        }
        self.state.borrow_mut().cuts.extend(links);
        Ok(())
    }

    /// Holds all requests of the other nodes to one that has a proxy.
    pub(crate) async fn cut_all_to(&self, callee: u8) -> anyhow::Result<()> {
        self.cluster().await.delay(callee, HELD)?;
        let callers = self.live_nodes().into_iter().filter(|node| *node != callee);
        let links = callers.map(|caller| (caller, callee));
        self.state.borrow_mut().cuts.extend(links);
        Ok(())
    }

    /// Waits until each node whose own requests reach no other node answers `Unavailable` for [`ISOLATION_TABLE`].
    pub(crate) async fn wait_for_isolated_nodes(&self) -> anyhow::Result<()> {
        let (cuts, live) = (self.topology().cuts, self.live_nodes());
        for &node in &live {
            let mut peers = live.iter().filter(|peer| **peer != node).peekable();
            if peers.peek().is_none() || !peers.all(|peer| cuts.contains(&(node, *peer))) {
                continue;
            }
            until("the node knows it is isolated", STATE_TIMEOUT, async || {
                let select = format!("SELECT k FROM {KEYSPACE}.{ISOLATION_TABLE} WHERE k = 0");
                let client = self.client(node, None)?;
                let read = client
                    .execute(&select, Vec::new(), Consistency::Quorum)
                    .await;
                let error = read.err().context("the read succeeded")?;
                ensure!(error.to_string().contains("Cannot achieve"), "{error}");
                Ok(())
            })
            .await?;
        }
        Ok(())
    }

    /// Returns the epoch of a node's metadata.
    pub(crate) async fn epoch(&self, node: u8) -> anyhow::Result<u64> {
        until("the node reports its epoch", STATE_TIMEOUT, async || {
            Ok(self.client(node, None)?.status().await?.epoch)
        })
        .await
    }

    /// Records that the outage of a node ends.
    pub(crate) fn mark_running(&self, node: u8) {
        let mut state = self.state.borrow_mut();
        state.outages.remove(&node);
        // A connection from before the outage would fail its next request.
        state.clients.retain(|(peer, _), _| *peer != node);
    }

    /// Starts a node that is down, or resumes one that is hung.
    pub(crate) async fn revive(&self, node: u8) -> anyhow::Result<()> {
        let outage = self.state.borrow().outages.get(&node).copied();
        self.mark_running(node);
        match outage {
            Some(Outage::Down) => self.cluster().await.start(node),
            Some(Outage::Hung | Outage::Noticed) => self.cluster().await.resume(node),
            None => Ok(()),
        }
    }

    /// Waits until the running nodes see exactly each other as up, and have the same metadata.
    pub(crate) async fn wait_for_live_nodes(&self) -> anyhow::Result<()> {
        self.cluster().await.wait_until_ready().await
    }

    /// Ends all outages and delays.
    pub(crate) async fn heal(&self) -> anyhow::Result<()> {
        self.plan.gate.open();
        self.state.borrow_mut().cuts.clear();
        let members = self.state.borrow().members.clone();
        for node in members {
            if let Ok(delay) = self.cluster().await.delay_of(node) {
                delay.set(Duration::ZERO);
            }
            self.revive(node).await?;
        }
        Ok(())
    }

    pub(crate) async fn movement(&self) -> anyhow::Result<MovementResponse> {
        let mut admin = self.client(self.any_live_node()?, None)?.admin;
        Ok(admin.movement(MovementRequest {}).await?.into_inner())
    }

    /// Returns whether a range movement is running, or the second one of a change of mode is about to.
    pub(crate) async fn is_moving(&self) -> anyhow::Result<bool> {
        let movement = self.movement().await?;
        Ok(movement.id != 0 || movement.pending_modes.iter().any(|mode| mode.repair != 0))
    }

    /// Waits until no movement runs, all hints are delivered and all nodes have the same metadata.
    pub(crate) async fn wait_until_quiet(&self) -> anyhow::Result<()> {
        self.wait_for_live_nodes().await?;
        until(
            "movements and hints have ended",
            STATE_TIMEOUT,
            async || {
                ensure!(!self.is_moving().await?, "{:?}", self.movement().await?);
                for node in self.live_nodes() {
                    let hints = self.client(node, None)?.pending_hints().await?;
                    ensure!(hints == 0, "node {node} has {hints} hints");
                }
                Ok(())
            },
        )
        .await?;
        self.wait_for_live_nodes().await
    }
}
