//! Starts, supervises and stops the nodes of a local cluster.
//!
//! No wait has a time limit, so a slow machine delays the cluster but does not make it fail. Each node has its own
//! queue of requests, because one node's start may have to wait for another's.

use super::control::{Action, Listener, Request};
use super::directory::check_first_node;
use super::messages::say;
use super::node::Node;
use super::plan::{NodePlan, Plan};
use super::report::{Description, NodeDescription, Progress};
use super::signals::Signals;
use anyhow::{Context, bail};
use futures_util::future::{join_all, try_join_all};
use quorate_server::status::ReadinessCheck;
use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::time::Duration;
use tokio::sync::{Notify, mpsc};

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The nodes of a local cluster.
pub(super) struct Cluster<'a> {
    plan: &'a Plan,
    members: Vec<Member<'a>>,
    all_exited: Notify,
}

/// A node across its restarts.
struct Member<'a> {
    plan: &'a NodePlan,
    /// `None` while the node does not run.
    node: RefCell<Option<Node>>,
    /// Whether the node has exited without a request.
    has_exited: Cell<bool>,
}

impl Member<'_> {
    /// Calls `action` if the node runs. The borrow ends with the call, so it is never held across a wait.
    fn with<T>(&self, action: impl FnOnce(&mut Node) -> T) -> Option<T> {
        self.node.borrow_mut().as_mut().map(action)
    }

    fn start(&self) -> anyhow::Result<()> {
        self.node.replace(Some(Node::start(self.plan)?));
        self.has_exited.set(false);
        Ok(())
    }

    /// Fails if the node has exited during its start.
    fn check_alive(&self) -> anyhow::Result<()> {
        if let Some(node) = self.node.borrow_mut().take_if(|node| node.has_exited()) {
            bail!("node {} did not start: {}", self.plan.number, node.reap());
        }
        Ok(())
    }

    /// Waits until the node has exited, and returns the reason. Returns `None` at once if it does not run.
    async fn exit(&self) -> Option<String> {
        self.with(|node| node.exit())?.await;
        self.node.take().map(Node::reap)
    }

    async fn stop(&self, client: Option<&Request>) {
        self.with(Node::terminate);
        let mut progress = Progress::new(client);
        while tokio::time::timeout(Duration::from_secs(1), self.exit())
            .await
            .is_err()
        {
            progress.report(&format!("node {} to stop", self.plan.number));
        }
    }

    fn describe(&self) -> Option<NodeDescription> {
        self.with(|node| node.describe(self.plan))
    }
}

impl<'a> Cluster<'a> {
    pub(super) fn new(plan: &'a Plan) -> Self {
        let members = plan.nodes.iter().map(|plan| Member {
            plan,
            node: RefCell::new(None),
            has_exited: Cell::new(false),
        });
        Self {
            plan,
            members: members.collect(),
            all_exited: Notify::new(),
        }
    }

    /// Starts all nodes, and waits until they are ready.
    pub(super) async fn start(&self) -> anyhow::Result<Description> {
        let (seed, others) = self
            .members
            .split_first()
            .context("the cluster has no nodes")?;
        seed.start()?;
        // Wait until the seed has bound its ports: the others join whichever cluster answers at its address.
        let mut progress = Progress::new(None);
        while seed.with(|node| node.is_listening()) == Some(false) {
            seed.check_alive()?;
            progress.report("node 1 to open its ports");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        others.iter().try_for_each(Member::start)?;
        self.wait_until_ready().await?;
        Ok(Description {
            datacenter: seed.plan.settings.datacenter.clone(),
            directory: std::path::absolute(&self.plan.directory)?,
            nodes: self.members.iter().filter_map(Member::describe).collect(),
        })
    }

    /// Waits until all nodes are ready. Fails if one exits.
    pub(super) async fn wait_until_ready(&self) -> anyhow::Result<()> {
        self.wait_for(&self.members, None).await
    }

    /// Waits until the `starting` nodes and all other running nodes are ready and see each other.
    async fn wait_for(
        &self,
        starting: &[Member<'_>],
        client: Option<&Request>,
    ) -> anyhow::Result<()> {
        let mut progress = Progress::new(client);
        let mut check = ReadinessCheck::default();
        loop {
            let requests = self.members.iter().filter_map(|member| {
                let number = member.plan.number;
                let is_starting = starting.iter().any(|other| other.plan.number == number);
                // A test may keep one node paused while it starts another.
                if !is_starting && member.with(|node| node.is_paused())? {
                    return None;
                }
                let status = member.with(Node::status)?;
                Some(async move { (number, status.await) })
            });
            let statuses = join_all(requests).await;
            starting.iter().try_for_each(Member::check_alive)?;
            match check.reason_to_wait(&statuses) {
                Some(reason) => progress.report(&reason),
                None => return Ok(()),
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Reports nodes that exit, and stops and starts nodes on request.
    pub(super) async fn supervise(&self, listener: &Listener) -> anyhow::Result<Infallible> {
        let (queues, supervisors): (Vec<_>, Vec<_>) = self
            .members
            .iter()
            .map(|member| {
                let (queue, requests) = mpsc::channel(16);
                (queue, self.supervise_member(member, requests))
            })
            .unzip();
        tokio::select! {
            failure = listener.dispatch(&queues) => failure,
            Err(error) = try_join_all(supervisors) => Err(error),
        }
    }

    async fn supervise_member(
        &self,
        member: &Member<'_>,
        mut requests: mpsc::Receiver<Request>,
    ) -> anyhow::Result<()> {
        loop {
            tokio::select! {
                biased;
                Some(reason) = member.exit() => {
                    say(format_args!("node {} exited: {reason}", member.plan.number));
                    member.has_exited.set(true);
                    if self.members.iter().all(|member| member.has_exited.get()) {
                        self.all_exited.notify_one();
                    }
                }
                request = requests.recv() => {
                    let request = request.context("the control socket is closed")?;
                    let outcome = self.execute(member, &request).await;
                    request.reply(outcome).await;
                }
            }
        }
    }

    async fn execute(&self, member: &Member<'_>, request: &Request) -> anyhow::Result<String> {
        let is_running = member.node.borrow().is_some();
        Ok(match request.action {
            Action::Stop { node } if is_running => {
                member.stop(Some(request)).await;
                say(format_args!("node {node} stopped"));
                format!("node {node} has stopped")
            }
            Action::Stop { node } => format!("node {node} is not running"),
            Action::Start { node } if is_running => format!("node {node} is already running"),
            Action::Start { node } => {
                check_first_node(&self.plan.directory)?;
                member.start()?;
                self.wait_for(std::slice::from_ref(member), Some(request))
                    .await?;
                if let Some(description) = member.describe() {
                    say(description);
                }
                format!("node {node} has started")
            }
        })
    }

    /// Completes when every node has exited without a request.
    pub(super) async fn all_exited(&self) {
        self.all_exited.notified().await;
    }

    /// Stops all nodes. Each further signal is passed on, which makes them skip their waits for clients.
    pub(super) async fn stop(&self, signals: &Signals) {
        loop {
            tokio::select! {
                _ = join_all(self.members.iter().map(|member| member.stop(None))) => return,
                Ok(_) = signals.next() => {}
            }
        }
    }
}
