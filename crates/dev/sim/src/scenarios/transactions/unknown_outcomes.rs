//! Scenarios in which a write to one partition has timed out, and is still incomplete at a change of mode or a backup.

use super::{UNUSED_PARTITIONS, lwt_message};
use crate::scenarios::{MOMENT, ScenarioRunner};
use crate::workload::backups::commands::{Admin, wait_for_jobs};
use crate::workload::restore_source::Source;
use crate::workload::topology::remove_node;
use crate::workload::transactions::{self, MODES, TABLES};
use futures_util::future::join;
use quorate_cluster::batches_table_id;
use quorate_data::Mutation;
use quorate_data::paxos_state::Message;
use quorate_internode::PeerRequest;
use quorate_types::ConsistencyLevel::{All, Quorum};

impl ScenarioRunner {
    /// The first transaction must see the write. Otherwise its rows would change later, without a lock.
    pub(in crate::scenarios) async fn hint_precedes_mode(&self) -> Result<usize, String> {
        self.create_cluster(3).await?;
        transactions::create(&self.0, ["off"; 2]).await?;
        let [table, _] = TABLES;
        let [row, _] = self.list_pair(|replicas| !replicas.contains(&0))?;
        let partition = row.partition;
        let network = self.0.network();
        network.drop_if(|_, _, request| is_table_write(request));
        self.write_in_vain(format!(
            "INSERT INTO ks.{table} (k, c) VALUES ({partition}, 0)"
        ))
        .await?;
        let read = async {
            self.set_modes(MODES).await?;
            let text = format!("SELECT c FROM ks.{table} WHERE k = {partition}");
            self.query(0, text, Quorum).await
        };
        let deliver = async {
            self.sleep(2 * MOMENT).await;
            network.drop_if(|_, _, _| false);
        };
        Ok(1 - join(read, deliver).await.0?)
    }

    /// As above, for a write that begins after the table's repair has begun.
    pub(in crate::scenarios) async fn timeout_meets_mode(&self) -> Result<usize, String> {
        self.create_cluster(3).await?;
        transactions::create(&self.0, ["off"; 2]).await?;
        let [table, _] = TABLES;
        let [row, _] = self.list_pair(|replicas| !replicas.contains(&0))?;
        let partition = row.partition;
        let insert = |key| format!("INSERT INTO ks.{table} (k, c) VALUES ({key}, 0);");
        let is_batch = self.0.plan().seed % 2 == 1;
        let network = self.0.network();
        network.drop_if(|_, _, request| {
            is_table_write(request) || matches!(request, PeerRequest::Compare(_))
        });
        let read = async {
            self.set_modes(["full", "off"]).await?;
            let text = format!("SELECT c FROM ks.{table} WHERE k = {partition}");
            self.query(0, text, Quorum).await
        };
        let write = async {
            self.sleep(2 * MOMENT).await;
            if is_batch {
                let (first, second) = (insert(partition), insert(UNUSED_PARTITIONS));
                let batch = self.write_in_vain(format!("BEGIN BATCH {first} {second} APPLY BATCH"));
                // The coordinator stores no hint, so only the batch log has the write.
                let crash = async {
                    self.sleep(MOMENT / 10).await;
                    self.0.crash(0);
                };
                join(batch, crash).await.0?;
                self.0.start(0, false);
            } else {
                self.write_in_vain(insert(partition)).await?;
                network.drop_if(|_, _, request| is_table_write(request));
                self.sleep(15 * MOMENT).await;
            }
            network.drop_if(|_, _, _| false);
            Ok::<_, String>(())
        };
        let (rows, written) = join(read, write).await;
        written?;
        Ok(1 - rows?)
    }

    /// The restored partition must have both rows of the write. Odd seeds restore a snapshot instead of a backup.
    pub(in crate::scenarios) async fn backup_misses_decision(&self) -> Result<usize, String> {
        self.create_transactional_cluster().await?;
        let [_, table] = TABLES;
        let filter = format!("WHERE k = {UNUSED_PARTITIONS}");
        let network = self.0.network();
        let (leader_tx, leader_rx) = std::sync::mpsc::channel();
        // The leader's proposal is delayed until the leader has given up, and its later rounds get no promise.
        network.hold_back(move |from, request| {
            matches!(lwt_message(request), Some(Message::Propose(_)))
                && leader_tx.send(from).is_ok()
        });
        let write = self.write_in_vain(format!(
            "UPDATE ks.{table} SET shift = 1 {filter} AND c IN (1, 2)"
        ));
        let stop_rounds = async {
            self.sleep(MOMENT / 4).await;
            network.drop_if(|_, _, request| matches!(request, PeerRequest::Lwt(_)));
            self.sleep(8 * MOMENT).await;
        };
        join(write, stop_rounds).await.0?;
        let leader = leader_rx.try_recv().map_err(|_| "nothing was proposed")?;
        let mut replicas = self.replicas_of(UNUSED_PARTITIONS).into_iter();
        let acceptor = replicas
            .rfind(|node| *node != leader)
            .ok_or("no other replica")?;
        network.drop_if(move |_, to, request| {
            matches!(request, PeerRequest::Lwt(_)) && to != acceptor
        });
        self.release()?;
        network.drop_if(|_, _, _| false);
        self.sleep(MOMENT).await;
        self.query(
            0,
            format!("SELECT c FROM ks.{table} {filter} AND c = 1"),
            All,
        )
        .await?;
        self.0.crash(acceptor);
        self.sleep(MOMENT).await;
        let rows_in = |keyspace| {
            self.query(
                0,
                format!("SELECT c FROM {keyspace}.{table} {filter}"),
                Quorum,
            )
        };
        if rows_in("ks").await? != 1 {
            return Err("the read repair has not copied exactly one row".to_owned());
        }

        let admin = Admin(&self.0, 0);
        let source = if self.0.plan().seed % 2 == 1 {
            admin.create_snapshot("s".to_owned()).await?;
            self.sleep(30 * MOMENT).await;
            remove_node(&self.0, 0, acceptor, true).await;
            self.sleep(30 * MOMENT).await;
            Source::Snapshot("s".to_owned())
        } else {
            admin.init_repository().await?;
            let (_, backup) = admin.start_backup().await?;
            wait_for_jobs(&self.0).await?;
            self.start(acceptor).await?;
            Source::Backup(backup)
        };
        admin.start_restore(&source, "restored").await?;
        wait_for_jobs(&self.0).await?;
        Ok(2 - rows_in("restored").await?)
    }

    /// Sends a write that must not be acknowledged.
    async fn write_in_vain(&self, text: String) -> Result<(), String> {
        match self.query(0, text, Quorum).await {
            Ok(_) => Err("a write was acknowledged without its replicas".to_owned()),
            Err(_) => Ok(()),
        }
    }
}

/// Returns whether a request is a write or a hint, other than to the batch log.
fn is_table_write(request: &PeerRequest) -> bool {
    match request {
        PeerRequest::Mutate(bytes) => {
            Mutation::decode(bytes.clone()).is_ok_and(|one| one.table != batches_table_id())
        }
        _ => matches!(
            request,
            PeerRequest::MutateChecked(_) | PeerRequest::Hint { .. }
        ),
    }
}
