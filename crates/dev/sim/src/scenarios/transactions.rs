//! Scenarios for transactions across partitions. Their result is the number of violations that the checkers of the
//! transaction workloads find. This module has those that run the random workloads.

mod coordinators;
mod open_records;
mod unknown_outcomes;

use super::outages::Fault;
use super::{CLIENT_TIMEOUT, LAGGING_NODE, MOMENT, NODES, ROWS, Scenario, ScenarioRunner};
use crate::checkers::check_history;
use crate::cluster::Cluster;
use crate::cluster::convergence::until;
use crate::history::transactions::{RowKey, Transaction};
use crate::plan::{NodeIndex, Plan, TransactionPlan};
use crate::rng::Rng;
use crate::workload::backups::commands::{Admin, wait_for_jobs};
use crate::workload::restore_source::Source;
use crate::workload::transactions::{self, MODES, PAIRS, TABLES, TransactionClient, contents};
use bytes::Bytes;
use futures_util::future::{join, join_all};
use quorate_data::paxos_state::{Message, PaxosInstance};
use quorate_internode::PeerRequest;
use quorate_types::ConsistencyLevel::{One, Quorum};
use quorate_types::sync::lock;
use quorate_types::{Token, TokenRange};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// A light load on few partitions.
const LOAD: TransactionPlan = TransactionPlan {
    clients: 3,
    think_time: Duration::from_millis(100),
    partitions: 2,
    truncations: false,
    is_alone: true,
};
/// The longest time that a request may wait behind the others on a hot partition.
const FAIR_WAIT: Duration = Duration::from_millis(500);
/// The first partition key that the random workloads do not use.
const UNUSED_PARTITIONS: i64 = 1_000;

impl Scenario {
    /// Adapts the common plan to a scenario of this module.
    pub(super) fn with_transaction_timing(self, plan: Plan) -> Plan {
        let plan = Plan {
            hint_window: plan.hint_window,
            ..self.with_default_timing(plan)
        };
        if !matches!(self, Self::CommitOutlastsPurge | Self::ReplicasPurgeApart) {
            return plan;
        }
        // These idle for many minutes, and would consist mostly of periodic messages.
        Plan {
            request_timeout: Duration::from_secs(20),
            gossip_interval: Duration::from_secs(3),
            barrier_interval: Duration::from_mins(1),
            sweep_interval: Duration::from_secs(10),
            ..plan
        }
    }
}

fn lwt_message(request: &PeerRequest) -> Option<Message> {
    match request {
        PeerRequest::Lwt(bytes) => Message::decode(bytes).ok(),
        _ => None,
    }
}

fn partition_key(partition: i64) -> Bytes {
    Bytes::copy_from_slice(&(partition as i32).to_be_bytes())
}

fn token_of(partition: i64) -> Token {
    Token::of_key(&partition_key(partition))
}

impl ScenarioRunner {
    /// Twelve clients send requests of every kind to the same four partitions. None may fail or starve.
    pub(super) async fn partitions_are_hot(&self) -> Result<usize, String> {
        self.create_transactional_cluster().await?;
        let load = TransactionPlan {
            clients: 12,
            think_time: Duration::from_millis(1),
            ..LOAD
        };
        self.under_load(self.clients(load, 0..NODES), self.sleep(MOMENT * 2))
            .await;
        let is_unfair = |request: &&Transaction| {
            let wait = request
                .outcome
                .completed()
                .map(|at| Duration::from_micros(at - request.invoked));
            request.error.is_some() || wait > Some(FAIR_WAIT)
        };
        let unfair = lock(self.0.history())
            .transactions
            .transactions
            .iter()
            .find(is_unfair)
            .cloned();
        if let Some(request) = unfair {
            self.0
                .record_failure(format!("a request failed or starved: {request:?}"));
        }
        self.check_transactions().await
    }

    /// Any two faults hit one node at a time. Transactions through the other nodes must keep committing.
    pub(super) async fn transactions_meet_faults(&self) -> Result<usize, String> {
        self.create_transactional_cluster().await?;
        let mut rng = Rng::stream(self.0.plan().seed, "pairs", 0);
        let kinds = [&Fault::SILENT[..], &Fault::OTHER].concat();
        // The peers must have stored what they know, or they could not detect an old copy.
        self.sleep(10 * MOMENT).await;
        for _ in 0..2 {
            let node = rng.index(NODES);
            let peer = (node + 1 + rng.index(NODES - 1)) % NODES;
            let pair = [(); 2].map(|()| rng.pick(&kinds).copied().unwrap_or(Fault::Crash));
            let faults = pair.map(|fault| self.prepare_fault(node, fault, peer));
            let before_faults = MOMENT + Duration::from_millis(rng.below(1_000));
            let script = async {
                self.sleep(before_faults).await;
                for fault in faults {
                    fault.begin(&self.0);
                }
                self.sleep(MOMENT).await;
                let committed = self.committed();
                self.sleep(MOMENT).await;
                if self.committed() == committed {
                    self.0
                        .record_failure(format!("nothing commits while node {node} has {pair:?}"));
                }
            };
            // A node with a wrong clock would give its own transactions a wrong time.
            let has_wrong_clock = pair
                .iter()
                .any(|fault| matches!(fault, Fault::ClockAhead | Fault::ClockBehind));
            let mut clients = self.clients(LOAD, (0..NODES).filter(|other| *other != node));
            if !has_wrong_clock {
                clients.add_client(&self.0, vec![node]);
            }
            self.under_load(clients, script).await;
            self.end_faults(&[node]).await?;
        }
        self.check_transactions().await
    }

    /// The tables get their modes, lose them and get them again, while clients send transactions. Plain writes at ONE
    /// from before and during the first change must survive the loss of their only replica.
    pub(super) async fn mode_changes_under_load(&self) -> Result<usize, String> {
        self.create_cluster(NODES as u64).await?;
        transactions::create(&self.0, ["off"; 2]).await?;
        let network = self.0.network();
        let insert = format!("INSERT INTO ks.{} (k, c) VALUES (-1, 100?)", TABLES[0]);
        network.drop_if(|_, _, request| {
            matches!(
                request,
                PeerRequest::Mutate(_) | PeerRequest::MutateChecked(_)
            )
        });
        self.query_each_key(LAGGING_NODE, &insert, One).await?;
        network.drop_if(|_, _, _| false);
        let mut load = self.clients(
            TransactionPlan {
                think_time: LOAD.think_time / 4,
                ..LOAD
            },
            0..LAGGING_NODE,
        );
        load.clients = load
            .clients
            .into_iter()
            .map(TransactionClient::expecting_mode_changes)
            .collect();
        let script = async {
            let inserts = (ROWS..2 * ROWS).map(async |row| {
                self.sleep(Duration::from_millis(10) * (row - ROWS) as u32)
                    .await;
                self.query(LAGGING_NODE, insert.replace('?', &row.to_string()), One)
                    .await
            });
            let (inserts, enabled) = join(join_all(inserts), self.set_modes(MODES)).await;
            enabled?;
            let acknowledged = ROWS + inserts.iter().flatten().count();
            self.0.crash(LAGGING_NODE);
            self.sleep(MOMENT).await;
            let read = format!(
                "BEGIN TRANSACTION SELECT c FROM ks.{} WHERE k = -1; COMMIT TRANSACTION",
                TABLES[0]
            );
            let lost = acknowledged.saturating_sub(self.query(0, read, Quorum).await?);
            self.set_modes(["off"; 2]).await?;
            // Without the mode, nothing would finish a transaction that is still open.
            contents::record_live(&self.0, 0, Quorum).await?;
            self.start(LAGGING_NODE).await?;
            self.set_modes(MODES).await?;
            self.sleep(MOMENT / 4).await;
            Ok::<_, String>(lost)
        };
        let lost = self.under_load(load, script).await?;
        Ok(lost + self.check_transactions().await?)
    }

    /// The backup must end, and must take the rows from the other replicas.
    pub(super) async fn backup_meets_bad_block(&self) -> Result<usize, String> {
        self.create_transactional_cluster().await?;
        let admin = Admin(&self.0, 0);
        admin.init_repository().await?;
        let mut tables = self.0.corruptible_tables().into_iter();
        let table = tables
            .position(|table| table.is_transactional())
            .ok_or("no table")?;
        self.0.corrupt_table(LAGGING_NODE, table, TokenRange::FULL);
        let now = self.0.executor().now_micros();
        let source = Source::Backup(admin.start_backup().await?.1);
        wait_for_jobs(&self.0).await?;
        self.start(LAGGING_NODE).await?;
        admin.start_restore(&source, "restored").await?;
        wait_for_jobs(&self.0).await?;
        contents::record_restored(&self.0, 0, "restored", &source, (now, now)).await?;
        self.check_transactions().await
    }

    /// Changes the mode of both tables, and waits until every running node knows it.
    async fn set_modes(&self, modes: [&str; 2]) -> Result<(), String> {
        for (table, mode) in TABLES.into_iter().zip(modes) {
            self.query(
                0,
                format!("ALTER TABLE ks.{table} WITH transactional_mode = '{mode}'"),
                One,
            )
            .await?;
            let has_mode = |cluster: &Cluster| {
                let mut nodes = cluster.indices().filter_map(|index| cluster.node(index));
                let has_mode = nodes.all(|node| {
                    let metadata = node.current_metadata();
                    metadata.table("ks", table).is_ok_and(|table| {
                        table.is_transactional() == (mode != "off")
                            && metadata.transactions.pending_mode(table.id).is_none()
                    })
                });
                has_mode.then_some(()).ok_or_else(|| table.to_owned())
            };
            until(
                &self.0,
                CLIENT_TIMEOUT,
                "the mode does not change",
                has_mode,
            )
            .await?;
        }
        Ok(())
    }

    async fn create_transactional_cluster(&self) -> Result<(), String> {
        self.create_cluster(3).await?;
        transactions::create(&self.0, MODES).await
    }

    /// Returns a client that the script drives, and that uses one coordinator.
    fn client(&self, coordinator: NodeIndex) -> TransactionClient {
        TransactionClient::new(
            &self.0,
            LOAD,
            self.0.executor().now_micros(),
            Arc::default(),
        )
        .through(vec![coordinator])
    }

    fn clients(
        &self,
        plan: TransactionPlan,
        coordinators: impl Iterator<Item = NodeIndex>,
    ) -> Load {
        let mut load = Load {
            plan,
            clients: Vec::new(),
            stopped: Arc::default(),
        };
        let coordinators: Vec<_> = coordinators.collect();
        for _ in 0..plan.clients {
            load.add_client(&self.0, coordinators.clone());
        }
        load
    }

    /// Runs a script while clients send random requests.
    async fn under_load<T>(&self, load: Load, script: impl Future<Output = T>) -> T {
        let script = async {
            let result = script.await;
            *lock(&load.stopped) = true;
            result
        };
        join(
            join_all(load.clients.into_iter().map(TransactionClient::work)),
            script,
        )
        .await
        .1
    }

    fn committed(&self) -> usize {
        lock(self.0.history()).transactions.counts().committed
    }

    /// Returns the replicas of a partition, which are the same in every table.
    fn replicas_of(&self, partition: i64) -> Vec<NodeIndex> {
        let replicas = self.0.newest_metadata().and_then(|metadata| {
            let replicas = metadata.replicas(metadata.keyspace("ks").ok()?, token_of(partition));
            Some(
                self.0
                    .indices()
                    .filter(|node| replicas.is_natural(self.0.host(*node)))
                    .collect(),
            )
        });
        replicas.unwrap_or_default()
    }

    /// Returns `count` pairs of unused lists, whose partitions have replicas that `accepts`. The first list of a pair
    /// is the secondary of a transaction that has both, and the second is its primary.
    fn list_pairs(&self, count: usize, accepts: impl Fn(&[NodeIndex]) -> bool) -> Vec<[RowKey; 2]> {
        let first =
            UNUSED_PARTITIONS * (1 + lock(self.0.history()).transactions.transactions.len() as i64);
        let partitions = (first..first + UNUSED_PARTITIONS)
            .filter(|partition| accepts(&self.replicas_of(*partition)));
        let mut partitions: Vec<i64> = partitions.take(2 * count).collect();
        partitions.sort_by_key(|partition| token_of(*partition));
        let (secondaries, primaries) = partitions.split_at(partitions.len() / 2);
        let list = |table, partition: &i64| RowKey {
            table,
            partition: *partition,
            row: 0,
        };
        secondaries
            .iter()
            .zip(primaries)
            .map(|(secondary, primary)| [list(0, secondary), list(1, primary)])
            .collect()
    }

    fn list_pair(&self, accepts: impl Fn(&[NodeIndex]) -> bool) -> Result<[RowKey; 2], String> {
        self.list_pairs(1, accepts)
            .pop()
            .ok_or_else(|| "no partitions have such replicas".to_owned())
    }

    fn instance_of(&self, row: RowKey) -> Result<PaxosInstance, String> {
        let metadata = self.0.newest_metadata().ok_or("no node is running")?;
        let table = metadata
            .table("ks", TABLES.get(row.table).unwrap_or(&PAIRS))
            .map_err(|error| error.to_string())?;
        Ok(PaxosInstance {
            table: table.id,
            key: partition_key(row.partition),
            datacenter: None,
        })
    }

    /// Ends a scenario with the final reads, and returns the number of violations.
    async fn check_transactions(&self) -> Result<usize, String> {
        let finished = transactions::finish(&self.0, LOAD).await;
        let history = lock(self.0.history());
        let violations = check_history(&history);
        for violation in &violations {
            self.0.executor().note(format_args!("trouble: {violation}"));
        }
        match violations.len() + history.failures.len() {
            0 => finished.map(|()| 0),
            count => Ok(count),
        }
    }
}

/// Clients that have not started yet.
struct Load {
    plan: TransactionPlan,
    clients: Vec<TransactionClient>,
    stopped: Arc<Mutex<bool>>,
}

impl Load {
    fn add_client(&mut self, cluster: &Cluster, coordinators: Vec<NodeIndex>) {
        // The time keeps the clients of a later load from repeating the requests of an earlier one.
        let number = cluster.executor().now_micros() + self.clients.len() as u64;
        let client = TransactionClient::new(cluster, self.plan, number, self.stopped.clone());
        self.clients.push(client.through(coordinators));
    }
}
