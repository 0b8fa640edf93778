//! Scenarios with wrong clocks, wrong write timestamps and unmarked retries. Each seed draws the faulty nodes, and the
//! direction and size of each error.

use super::{CLIENT_TIMEOUT, DELETE, INSERT, MOMENT, NODES, ROWS, SELECT, ScenarioRunner};
use crate::plan::NodeIndex;
use crate::rng::Rng;
use crate::workload::execute;
use crate::world::WALL_BEGIN_MICROS;
use futures_util::future::join_all;
use quorate_internode::PeerRequest;
use quorate_request::{Operation, Options};
use quorate_types::ConsistencyLevel::{All, One, Quorum};
use uuid::{NoContext, Timestamp, Uuid};

const CREATE_COUNTERS: &str = "CREATE TABLE ks.n (k int PRIMARY KEY, c counter)";
const INCREMENT: &str = "UPDATE ks.n SET c = c + 1 WHERE k = ?";

/// Draws from one to `most` different nodes.
fn draw_nodes(rng: &mut Rng, most: usize) -> Vec<NodeIndex> {
    let first = rng.index(NODES);
    (0..=rng.index(most))
        .map(|step| (first + step) % NODES)
        .collect()
}

/// Draws an error of two seconds to ten days in either direction, in microseconds.
fn draw_error(rng: &mut Rng) -> i64 {
    rng.log_uniform(2e6, 864e9) as i64 * if rng.chance(0.5) { 1 } else { -1 }
}

impl ScenarioRunner {
    fn true_micros(&self) -> i64 {
        WALL_BEGIN_MICROS + self.0.executor().now_micros().cast_signed()
    }

    async fn count_where(&self, table: &str, condition: &str) -> Result<usize, String> {
        self.query(
            0,
            format!("SELECT k FROM ks.{table} WHERE {condition} ALLOW FILTERING"),
            All,
        )
        .await
    }

    /// Returns the number of leases granted twice, lost increments, and lost writes or deletions.
    pub(super) async fn clocks_are_wrong(&self) -> Result<usize, String> {
        let mut rng = Rng::stream(self.0.plan().seed, "clocks", 0);
        self.create_cluster(3).await?;
        for create in [
            CREATE_COUNTERS,
            "CREATE TABLE ks.leases (k int PRIMARY KEY, owner int)",
        ] {
            self.query(0, create.to_owned(), One).await?;
        }
        let faulty = draw_nodes(&mut rng, NODES - 1);
        let common_error = rng.chance(0.5).then(|| draw_error(&mut rng));
        for node in &faulty {
            self.0
                .set_clock_error(*node, common_error.unwrap_or_else(|| draw_error(&mut rng)));
            if rng.chance(0.5) {
                self.0.crash(*node);
                self.start(*node).await?;
            }
        }
        let mut wrong = 0;
        for first in 0..NODES {
            wrong += self.misordered_writes(first, (first + 1) % NODES).await?;
        }
        for node in &faulty {
            self.0.set_clock_error(*node, 0);
        }
        Ok(wrong + self.misordered_writes(rng.index(NODES), 0).await?)
    }

    /// Sends requests through `first`, and then requests that must see them through `second`.
    async fn misordered_writes(
        &self,
        first: NodeIndex,
        second: NodeIndex,
    ) -> Result<usize, String> {
        let lease = |owner| {
            format!(
                "INSERT INTO ks.leases (k, owner) VALUES (?, {owner}) IF NOT EXISTS USING TTL 20"
            )
        };
        for text in [INSERT, "DELETE FROM ks.n WHERE k = ?", &lease(1)] {
            self.query_each_key(first, text, Quorum).await?;
        }
        self.sleep(MOMENT / 4).await;
        for text in [&lease(2), DELETE, INCREMENT] {
            self.query_each_key(second, text, Quorum).await?;
        }
        let held = self.count_where("leases", "owner = 1").await?;
        let counted = self.count_where("n", "c = 1").await?;
        let undeleted = self.query_each_key(0, SELECT, All).await?;
        self.sleep(11 * MOMENT).await;
        let unexpired = self.count_where("leases", "owner > 0").await?;
        Ok(ROWS - held + ROWS - counted + undeleted + unexpired)
    }

    pub(super) async fn copies_have_wrong_timestamps(&self) -> Result<usize, String> {
        let mut rng = Rng::stream(self.0.plan().seed, "timestamps", 0);
        self.create_cluster(3).await?;
        let mut deletions = Vec::new();
        for key in 0..ROWS {
            let now = self.true_micros();
            let timestamp = if key % 8 == 0 {
                now * 1_000
            } else {
                now + draw_error(&mut rng)
            };
            self.query(
                0,
                format!("INSERT INTO ks.t (k) VALUES ({key}) USING TIMESTAMP {timestamp}"),
                All,
            )
            .await?;
            // The odd rows must survive.
            if key % 2 == 0 {
                deletions.push(format!(
                    "DELETE FROM ks.t USING TIMESTAMP {timestamp} WHERE k = {key}"
                ));
            }
        }
        let mut copies = Vec::new();
        for node in draw_nodes(&mut rng, 2) {
            copies.push((node, self.0.copy_disk(node).await?));
        }
        for deletion in deletions {
            self.query(0, deletion, All).await?;
        }
        self.purge_tombstones().await?;
        for (node, copy) in copies {
            if rng.chance(0.5) {
                self.0.set_clock_error(node, draw_error(&mut rng));
            }
            self.0.restore_disk(copy);
        }
        self.start(0).await?;
        let mut wrong = 0;
        for key in 0..ROWS {
            wrong += self
                .query(0, SELECT.replace('?', &key.to_string()), All)
                .await?
                .abs_diff(key % 2);
        }
        Ok(wrong)
    }

    /// Returns the number of counters that were incremented twice, or not at all although an attempt succeeded.
    pub(super) async fn retries_are_unmarked(&self) -> Result<usize, String> {
        let mut rng = Rng::stream(self.0.plan().seed, "retries", 0);
        self.create_cluster(3).await?;
        self.query(0, CREATE_COUNTERS.to_owned(), One).await?;
        let time =
            Timestamp::from_unix(NoContext, self.true_micros().cast_unsigned() / 1_000_000, 0);
        let attempts =
            |node| join_all((0..ROWS).map(move |key| self.keyed_increment(node, key, time)));
        // The leaders count, but replicate nothing.
        self.0.network().drop_if(|_, _, request| {
            matches!(
                request,
                PeerRequest::Mutate(_) | PeerRequest::MutateChecked(_)
            )
        });
        let racing = draw_nodes(&mut rng, 2).into_iter().map(attempts);
        join_all(racing).await;
        let crashed = draw_nodes(&mut rng, NODES - 1);
        for node in &crashed {
            self.0.crash(*node);
        }
        self.0.network().drop_if(|_, _, _| false);
        self.sleep(MOMENT).await;
        let mut outcomes = join_all((0..NODES).map(attempts)).await;
        for node in crashed {
            self.0.start(node, false);
        }
        self.start(0).await?;
        outcomes.push(attempts(rng.index(NODES)).await);
        let mut wrong = self.count_where("n", "c > 1").await?;
        for key in
            (0..ROWS).filter(|key| outcomes.iter().any(|round| round.get(*key) == Some(&true)))
        {
            wrong += 1 - self.count_where("n", &format!("k = {key}")).await?;
        }
        Ok(wrong)
    }

    /// Returns whether the increment was acknowledged.
    async fn keyed_increment(&self, node: NodeIndex, key: usize, time: Timestamp) -> bool {
        let options = Options {
            consistency: Some(Quorum),
            operation: Some(Operation {
                id: Uuid::new_v1(time, &[key as u8; 6]),
                is_repeated: false,
                may_repeat_silently: true,
                is_first: false,
            }),
            ..Options::default()
        };
        let text = INCREMENT.replace('?', &key.to_string());
        let request = |node| execute(node, false, text, Vec::new(), options);
        matches!(
            self.0.request(node, CLIENT_TIMEOUT, request).await,
            Ok(Ok(_))
        )
    }
}
