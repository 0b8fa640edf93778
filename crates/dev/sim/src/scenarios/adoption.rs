//! A scenario that resolves a fork with `--adopt-metadata` while ranges move.

use super::{CLIENT_TIMEOUT, DELETE, INSERT, MOMENT, NODES, ROWS, SELECT, ScenarioRunner};
use crate::cluster::convergence::until;
use crate::cluster::{DiskCopy, index_of};
use crate::plan::{NodeIndex, replication};
use futures_util::future::join_all;
use quorate_cluster::MovementStep;
use quorate_internode::PeerRequest;
use quorate_types::ConsistencyLevel::{self, All, One};
use quorate_types::{Epoch, Token};

/// The placement of the rows before any movement.
struct Placement {
    /// The replicas of all `keys`. Their history is kept.
    owners: [NodeIndex; 2],
    /// The nodes that gain those keys in both histories, and then adopt that of the owners.
    adopters: [NodeIndex; 2],
    keys: Vec<i32>,
}

impl ScenarioRunner {
    /// Both histories raise the replication factor at the same epoch. The kept one has first deleted half of the rows and
    /// purged their tombstones. One adopter stops during its own movement, and the other after a later repair. Returns the
    /// number of lost or resurrected rows, summed over the nodes.
    pub(super) async fn adoption_meets_movement(&self) -> Result<usize, String> {
        self.create_cluster(2).await?;
        let Placement {
            owners,
            adopters: [early, late],
            keys,
        } = self.placement().ok_or("a key does not have two replicas")?;
        let (deleted, live) = keys.split_at(ROWS / 2);
        self.query_keys(0, &keys, INSERT, All).await?;
        let before_fork: Vec<_> = (0..NODES).map(|node| self.0.snapshot_disk(node)).collect();

        self.query_keys(0, deleted, DELETE, All).await?;
        self.purge_tombstones().await?;
        let network = self.0.network();
        network.drop_if(|_, _, request| matches!(request, PeerRequest::Read(_)));
        let kept_movement = self.move_until(MovementStep::Copying).await?;
        let kept = owners.map(|node| self.0.snapshot_disk(node));

        self.restore_only(before_fork).await;
        network.drop_if(|_, _, _| false);
        self.start(0).await?;
        network.hold_back(|_, request| matches!(request, PeerRequest::Compare(_)));
        if self.move_until(MovementStep::Settling).await? != kept_movement {
            return Err("the movements have different ids".to_owned());
        }
        let during_movement = self.0.snapshot_disk(early);
        self.release()?;
        self.start(0).await?;
        // This watermark is newer than that of the owners, although its repair has not seen their deletions.
        self.repair(late).await?;
        self.sleep(MOMENT).await;

        self.restore_only(kept).await;
        let [source, _] = owners;
        self.0.restore_disk(during_movement);
        self.0.adopt_metadata(early, source);
        self.0.adopt_metadata(late, source);
        self.wait_for_one_history().await?;
        let mut wrong = 0;
        for node in 0..NODES {
            wrong += self.query_keys(node, deleted, SELECT, One).await?;
            wrong += live.len() - self.query_keys(node, live, SELECT, One).await?;
        }
        Ok(wrong)
    }

    /// Finds keys that have the same two replicas.
    fn placement(&self) -> Option<Placement> {
        let metadata = self.0.newest_metadata()?;
        let keyspace = metadata.keyspace("ks").ok()?;
        let replicas_of = |key: i32| {
            let set = metadata.replicas(keyspace, Token::of_key(&key.to_be_bytes()));
            let mut nodes: Vec<_> = set
                .natural
                .iter()
                .map(|replica| index_of(replica.host_id))
                .collect();
            nodes.sort_unstable();
            nodes
        };
        let owners = replicas_of(0);
        let adopters: Vec<_> = (0..NODES).filter(|node| !owners.contains(node)).collect();
        let keys = (0..)
            .filter(|key| replicas_of(*key) == owners)
            .take(ROWS)
            .collect();
        Some(Placement {
            owners: owners.try_into().ok()?,
            adopters: adopters.try_into().ok()?,
            keys,
        })
    }

    /// Starts to make every node a replica, and returns the id of the movement once it is stuck in `step`.
    async fn move_until(&self, step: MovementStep) -> Result<Epoch, String> {
        let alter = format!("ALTER KEYSPACE ks WITH {}", replication(NODES as u64));
        self.query(0, alter, One).await?;
        let movement_id = || {
            let metadata = self.0.newest_metadata().ok_or("no node is running")?;
            match &metadata.movement {
                Some(movement) if movement.step == step => Ok(movement.id),
                other => Err(format!("the movement is {other:?}")),
            }
        };
        until(&self.0, CLIENT_TIMEOUT, "the step does not begin", |_| {
            movement_id().map(drop)
        })
        .await?;
        self.sleep(MOMENT).await;
        movement_id()
    }

    /// Kills all nodes, and starts those that have a copy.
    async fn restore_only(&self, copies: impl IntoIterator<Item = DiskCopy>) {
        (0..NODES).for_each(|node| self.0.crash(node));
        self.sleep(MOMENT).await;
        for copy in copies {
            self.0.restore_disk(copy);
        }
        self.sleep(MOMENT).await;
    }

    /// Like [`Self::query_each_key`], for some keys.
    async fn query_keys(
        &self,
        node: NodeIndex,
        keys: &[i32],
        text: &str,
        level: ConsistencyLevel,
    ) -> Result<usize, String> {
        let queries = keys
            .iter()
            .map(|key| self.query(node, text.replace('?', &key.to_string()), level));
        join_all(queries).await.into_iter().sum()
    }
}
