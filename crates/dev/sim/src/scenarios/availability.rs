//! Scenarios in which a minority of the nodes fails, and the others must keep serving. They use the default timeouts.

use super::outages::Fault;
use super::{
    CLIENT_TIMEOUT, INSERT, LAGGING_NODE, MOMENT, NODES, ROWS, SELECT, Scenario, ScenarioRunner,
};
use crate::checkers::availability::{self, Outage, Request};
use crate::cluster::Cluster;
use crate::cluster::convergence::until;
use crate::plan::{NodeIndex, Plan};
use crate::rng::Rng;
use crate::workload::execute;
use bytes::Bytes;
use futures_util::future::join_all;
use quorate_node::NodeConfig;
use quorate_request::{Options, Outcome};
use quorate_types::ConsistencyLevel::{self, All, One, Quorum, Serial};
use std::time::Duration;

const SCHEMA: [&str; 6] = [
    "CREATE TABLE ks.rounds (k int PRIMARY KEY, round int)",
    "CREATE TABLE ks.n (k int PRIMARY KEY, c counter)",
    "CREATE TABLE ks.b (k int PRIMARY KEY, v int, e vector<float, 2>)",
    "CREATE INDEX ON ks.b (v)",
    "CREATE INDEX ON ks.b (e) USING 'sai'",
    "CREATE MATERIALIZED VIEW ks.by_v AS SELECT k, v FROM ks.b WHERE v IS NOT NULL AND k IS NOT NULL PRIMARY KEY (v, k)",
];
const INCREMENT: &str = "UPDATE ks.n SET c = c + 1 WHERE k = ?";
const LWT: &str = "UPDATE ks.b SET v = ? WHERE k = -? IF v != -1";
const REQUESTS: [(&str, ConsistencyLevel); 11] = [
    (INSERT, Quorum),
    (SELECT, Quorum),
    (SELECT, Serial),
    (INCREMENT, Quorum),
    (LWT, Quorum),
    (
        "BEGIN BATCH DELETE FROM ks.t WHERE k = ?; DELETE FROM ks.t WHERE k = -?; APPLY BATCH",
        Quorum,
    ),
    ("INSERT INTO ks.b (k, v, e) VALUES (?, ?, [1, ?])", Quorum),
    ("SELECT k FROM ks.by_v WHERE v = ?", Quorum),
    ("SELECT k FROM ks.n LIMIT 3", Quorum),
    ("SELECT k FROM ks.b WHERE v = ? LIMIT 1", Quorum),
    (
        "SELECT k FROM ks.b ORDER BY e ANN OF [1, ?] LIMIT 1",
        Quorum,
    ),
];

impl Scenario {
    pub(super) fn with_default_timing(self, plan: Plan) -> Plan {
        let config = NodeConfig::default();
        Plan {
            request_timeout: config.write_timeout,
            gossip_interval: config.gossip_interval,
            barrier_interval: config.barrier_interval,
            barrier_interval_min: config.barrier_interval_min,
            sweep_interval: config.sweep_interval,
            hint_window: config.hints.window,
            datacenters: if self <= Self::FaultsComeInPairs && plan.seed % 3 == 2 {
                2
            } else {
                1
            },
            ..plan
        }
    }
}

impl ScenarioRunner {
    pub(super) async fn minority_fails(&self) -> Result<usize, String> {
        let mut rng = Rng::stream(self.0.plan().seed, "pairs", 0);
        let has_two_nodes = self.replicas() > 3;
        let pairs = Fault::SILENT.map(|first| {
            let second = rng.pick(&Fault::SILENT).filter(|_| has_two_nodes);
            [first, second.copied().unwrap_or(first)]
        });
        self.survive(&pairs).await
    }

    pub(super) async fn faults_come_in_pairs(&self) -> Result<usize, String> {
        let mut rng = Rng::stream(self.0.plan().seed, "pairs", 0);
        let faults = [&Fault::SILENT[..], &Fault::OTHER].concat();
        let pairs = [[(); 2]; 5]
            .map(|pair| pair.map(|()| rng.pick(&faults).copied().unwrap_or(Fault::Crash)));
        self.survive(&pairs).await
    }

    fn replicas(&self) -> usize {
        if self.0.plan().seed % 3 == 1 { 5 } else { 3 }
    }

    /// Returns the number of stale rows and of violations of the availability rule. Depending on the seed, each pair
    /// of faults hits one of three replicas, in one or two datacenters, or two of five.
    async fn survive(&self, pairs: &[[Fault; 2]]) -> Result<usize, String> {
        let executor = self.0.executor();
        let mut rng = Rng::stream(self.0.plan().seed, "outages", 0);
        let replicas = self.replicas();
        if replicas > NODES {
            self.0.start(NODES, false);
        }
        self.create_cluster(replicas as u64).await?;
        for text in SCHEMA {
            self.query(0, text.to_owned(), One).await?;
        }
        self.sleep(10 * MOMENT).await;
        let mut outages = Vec::new();
        let mut requests = Vec::new();
        let mut stale = 0;
        for (round, pair) in pairs.iter().enumerate() {
            let mut healthy: Vec<NodeIndex> = (0..NODES.max(replicas)).collect();
            let faulty: Vec<_> = (0..replicas / 2)
                .map(|_| healthy.swap_remove(rng.index(healthy.len())))
                .collect();
            let peer = rng.pick(&healthy).copied().unwrap_or(0);
            let nodes = faulty.iter().cycle();
            let faults: Vec<_> = nodes
                .zip(pair)
                .map(|(node, fault)| self.prepare_fault(*node, *fault, peer))
                .collect();
            let write = format!("UPDATE ks.rounds SET round = {round} WHERE k = ?");
            self.query_each_key(peer, &write, Quorum).await?;
            self.sleep(MOMENT + Duration::from_millis(rng.below(1_000)))
                .await;
            let began_at = executor.now_micros();
            for fault in faults {
                fault.begin(&self.0);
            }
            if pair.contains(&Fault::StalledDisk) {
                // A stall begins with the first write.
                let connected = healthy.iter().copied().find(|node| *node != peer);
                self.query_each_key(connected.unwrap_or(peer), INSERT, Quorum)
                    .await?;
            }
            requests.extend(self.send_every_kind(&healthy, &mut rng).await);
            self.end_faults(&faulty).await?;
            let read = format!("SELECT k FROM ks.rounds WHERE round = {round} ALLOW FILTERING");
            for node in faulty {
                outages.push(Outage {
                    node,
                    time: began_at..executor.now_micros(),
                });
                stale += ROWS - self.query(node, read.clone(), Quorum).await?;
            }
        }
        let violations = availability::check(replicas, &outages, &requests);
        for violation in &violations {
            executor.note(format_args!("{violation}"));
        }
        Ok(stale + violations.len())
    }

    /// Sends each kind of request just after a fault, one second after it, and later.
    async fn send_every_kind(&self, coordinators: &[NodeIndex], rng: &mut Rng) -> Vec<Request> {
        let executor = self.0.executor();
        let mut requests = Vec::new();
        // Sometimes the cluster is idle during the first second, so that no earlier request reveals the fault.
        for millis in [
            rng.below(1_500),
            1_000,
            rng.between(1_000, 3_000),
            rng.between(3_000, 6_000),
        ] {
            for (template, level) in REQUESTS {
                let coordinator = rng.pick(coordinators).copied().unwrap_or(0);
                let text = template.replace('?', &rng.between(1, 8).to_string());
                requests.push(async move {
                    self.sleep(Duration::from_millis(millis)).await;
                    let sent_at = executor.now_micros();
                    let error = self.query(coordinator, text.clone(), level).await.err();
                    Request {
                        text,
                        coordinator,
                        time: sent_at..executor.now_micros(),
                        can_fail_over: template != INCREMENT,
                        error,
                    }
                });
            }
        }
        join_all(requests).await
    }

    /// Returns the number of reads that fail or miss their row. Depending on the seed, the tokens first outlast a
    /// restart of the whole cluster, or the crash of a node.
    pub(super) async fn sessions_outlast_restarts(&self) -> Result<usize, String> {
        self.create_cluster(3).await?;
        self.query_each_key(0, INSERT, All).await?;
        let mut tokens = Vec::new();
        for key in 0..NODES {
            let token = self.read_in_session(key, key, One, Bytes::new()).await;
            tokens.push(token.ok_or("a new session cannot read")?);
        }
        self.sleep(MOMENT).await;
        match self.0.plan().seed % 3 {
            1 => drop(join_all((0..NODES).map(|node| self.0.stop(node))).await),
            2 => self.0.crash(LAGGING_NODE),
            _ => {}
        }
        (0..NODES).for_each(|node| self.0.start(node, false));
        self.start(0).await?;
        self.repair(0).await?;
        let mut failures = 0;
        for (stopped, level) in [One, Quorum]
            .into_iter()
            .flat_map(|level| (0..NODES).map(move |node| (node, level)))
        {
            self.0.stop(stopped).await;
            for node in (0..NODES).filter(|node| *node != stopped) {
                for (key, token) in tokens.iter().enumerate() {
                    let read = self.read_in_session(node, key, level, token.clone()).await;
                    failures += usize::from(read.is_none());
                }
            }
            self.start(stopped).await?;
        }
        Ok(failures)
    }

    /// Returns the new token if the read finds its row.
    async fn read_in_session(
        &self,
        node: NodeIndex,
        key: usize,
        level: ConsistencyLevel,
        token: Bytes,
    ) -> Option<Bytes> {
        let options = Options {
            consistency: Some(level),
            session_token: Some(token),
            ..Options::default()
        };
        let text = SELECT.replace('?', &key.to_string());
        let read = |node| execute(node, false, text, Vec::new(), options);
        let response = self
            .0
            .request(node, CLIENT_TIMEOUT, read)
            .await
            .ok()?
            .ok()?;
        match response.outcome {
            Outcome::Rows(rows) if rows.rows.len() == 1 => response.session_token,
            _ => None,
        }
    }

    /// Returns the number of lost rows, or all of them if the join does not finish. Depending on the seed, the stalled
    /// node is stopped late, soon, or after it hung without reporting its disk. Below format level 6, the join must wait
    /// until then. From that level on, it must not.
    pub(super) async fn join_beside_stalled_disk(&self) -> Result<usize, String> {
        let variant = self.0.plan().seed % 3;
        self.create_cluster(3).await?;
        self.query_each_key(0, INSERT, All).await?;
        self.0.start(NODES, false);
        while self
            .0
            .newest_metadata()
            .is_none_or(|metadata| metadata.movement.is_none())
        {
            self.sleep(Duration::from_millis(1)).await;
        }
        let fault = if variant == 2 {
            Fault::Pause
        } else {
            Fault::StalledDisk
        };
        self.prepare_fault(LAGGING_NODE, fault, 0).begin(&self.0);
        self.query_each_key(0, INSERT, Quorum).await?;
        self.sleep(5 * MOMENT).await;
        if variant == 0 {
            self.sleep(Duration::from_mins(1)).await;
            let has_joined = self.0.node(NODES).is_some_and(|node| node.is_serving());
            let can_excuse = self
                .0
                .newest_metadata()
                .is_some_and(|metadata| metadata.level >= quorate_cluster::Level::ABSENCES);
            if has_joined && !can_excuse {
                return Err("the join gave up a node that is still running".to_owned());
            }
            if can_excuse && !has_joined {
                return Err("the join waits for a stalled node".to_owned());
            }
        }
        self.0.crash(LAGGING_NODE);
        let has_joined = |cluster: &Cluster| match cluster.node(NODES) {
            Some(node) if node.is_serving() => Ok(()),
            _ => Err("the new node does not serve".to_owned()),
        };
        if until(
            &self.0,
            Duration::from_mins(1),
            "the join does not end",
            has_joined,
        )
        .await
        .is_err()
        {
            return Ok(ROWS);
        }
        Ok(ROWS - self.query_each_key(NODES, SELECT, Quorum).await?)
    }
}
