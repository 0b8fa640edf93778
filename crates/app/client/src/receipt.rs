//! Receipts: the server's report of how a request was executed and which guarantee it provides.

mod detailed;
mod guarantee;
mod json;
mod transaction;

pub use detailed::DetailedReceipt;
pub use guarantee::{Flag, Guarantee, GuaranteeKind, Outcome};
pub use transaction::{PartitionReceipt, PartitionRole, TransactionReceipt};

use quorate_types::{ConsistencyLevel, HostId};
use std::fmt;

/// One request's receipt. [`DetailedReceipt`] adds the outcome and the typed guarantees.
///
/// ```no_run
/// # async fn run(client: quorate_client::Client) -> Result<(), quorate_client::ClientError> {
/// let select = client.cql("SELECT * FROM shop.carts WHERE user = 'ada'");
/// if let Some(receipt) = &select.with_receipt().execute().await?.receipt {
///     eprintln!("{receipt}");
///     assert!(receipt.answered >= receipt.block_for);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Receipt {
    /// The metadata epoch at which the request was planned.
    pub epoch: u64,
    /// The requested consistency level, or `None` if the server did not report one.
    pub consistency: Option<ConsistencyLevel>,
    /// The number of replicas of the partition.
    pub replication_factor: u32,
    /// The number of responses that the coordinator waited for.
    pub block_for: u32,
    /// The number of responses received.
    pub answered: u32,
    /// The replicas, in the order in which they were chosen.
    pub replicas: Vec<ReplicaReceipt>,
    /// The result of the digest comparison; empty for writes.
    pub digests: String,
    /// The write timestamp in microseconds; `None` for reads.
    pub timestamp: Option<i64>,
    /// The guarantee that the client may rely on, in one sentence.
    pub guarantee: String,
    /// The steps that were done, each with the time since the request's start.
    pub steps: Vec<StepReceipt>,
    /// The number of reads (token ranges or pages) that this receipt covers. `replicas` describes the
    /// weakest.
    pub reads: u32,
    /// The Paxos details of a lightweight transaction or serial read.
    pub decision: Option<Decision>,
}

/// The Paxos details of a lightweight transaction or serial read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision {
    /// SERIAL or LOCAL_SERIAL, or `None` if the server did not report a level.
    pub serial_consistency: Option<ConsistencyLevel>,
    /// The timestamp of the deciding ballot, in microseconds.
    pub micros: u64,
    /// The node that proposed the ballot.
    pub proposer: HostId,
    /// Round trips between the replicas.
    pub round_trips: u32,
    /// The number of conflicts with competing requests.
    pub contentions: u32,
}

impl fmt::Display for Decision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let level = self.serial_consistency;
        let level = level.map_or("default", ConsistencyLevel::name);
        write!(
            f,
            "{level}: ballot {} of node {}, round trips between replicas: {}, contentions: {}",
            self.micros, self.proposer, self.round_trips, self.contentions
        )
    }
}

/// One replica's part in a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaReceipt {
    /// The replica's host ID.
    pub host_id: HostId,
    /// The replica's address.
    pub address: String,
    /// The replica's datacenter.
    pub datacenter: String,
    /// Whether the coordinator contacted the replica.
    pub asked: bool,
    /// Whether the replica was considered alive.
    pub alive: bool,
    /// `acknowledged`, `data`, `digest`, `hinted`, `failed: …`; empty when it was not asked.
    pub answer: String,
    /// Microseconds from the request's start to its answer.
    pub micros: u64,
}

/// One step of a request (W1 to W8, R1 to R8, C1 to C8).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StepReceipt {
    /// The step's name.
    pub name: String,
    /// Microseconds from the request's start to its end.
    pub micros: u64,
}

/// Formats the receipt as several lines, without a trailing newline.
impl fmt::Display for Receipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let level = self.consistency.map_or("default", ConsistencyLevel::name);
        let (answered, required) = (self.answered, self.block_for);
        write!(f, "consistency  {level}: ")?;
        if answered <= required {
            write!(f, "{answered} of {required} answers")?;
        } else {
            write!(f, "{answered} answers ({required} required)")?;
        }
        write!(
            f,
            ", replication factor {}, epoch {}",
            self.replication_factor, self.epoch
        )?;
        if self.reads > 1 {
            write!(
                f,
                "\nreads        {} (replicas are shown for the weakest read)",
                self.reads
            )?;
        }
        self.write_replicas(f)?;
        if !self.digests.is_empty() {
            write!(f, "\ndigests      {}", self.digests)?;
        }
        if let Some(decision) = &self.decision {
            write!(f, "\ndecision     {decision}")?;
        }
        if let Some(timestamp) = self.timestamp {
            write!(f, "\ntimestamp    {timestamp}")?;
        }
        if !self.steps.is_empty() {
            let steps = self.steps.iter();
            let steps: Vec<String> = steps
                .map(|step| format!("{} {}", step.name, Micros(step.micros)))
                .collect();
            write!(f, "\nsteps        {}", steps.join(" · "))?;
        }
        write!(f, "\nguarantee    {}", self.guarantee)
    }
}

impl Receipt {
    fn write_replicas(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let width = |text: fn(&ReplicaReceipt) -> &str| {
            let widths = self.replicas.iter().map(|replica| text(replica).len());
            widths.max().unwrap_or(0)
        };
        let (addresses, datacenters) = (width(|r| &r.address), width(|r| &r.datacenter));
        for (index, replica) in self.replicas.iter().enumerate() {
            let label = if index == 0 { "replicas" } else { "" };
            let answer = match (replica.answer.as_str(), replica.asked, replica.alive) {
                ("", true, _) => "no answer",
                ("", false, true) => "not asked",
                ("", false, false) => "down",
                (answer, _, _) => answer,
            };
            write!(
                f,
                "\n{label:<12} {:<addresses$}  {:<datacenters$}  {answer}",
                replica.address, replica.datacenter
            )?;
            if replica.micros > 0 {
                write!(f, " after {}", Micros(replica.micros))?;
            }
        }
        Ok(())
    }
}

/// Displays microseconds as µs, ms or s, depending on their magnitude.
struct Micros(u64);

impl fmt::Display for Micros {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            micros @ ..1_000 => write!(f, "{micros} µs"),
            micros @ ..1_000_000 => write!(f, "{}.{:02} ms", micros / 1_000, micros % 1_000 / 10),
            micros => write!(
                f,
                "{}.{:02} s",
                micros / 1_000_000,
                micros % 1_000_000 / 10_000
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    #[test]
    fn receipt_displays_as_aligned_lines() {
        let replica = |n: u8, asked, answer: &str, micros| ReplicaReceipt {
            host_id: HostId(Uuid::from_u128(n.into())),
            address: format!("127.0.0.{n}:7000"),
            datacenter: "dc1".to_owned(),
            asked,
            alive: n != 3,
            answer: answer.to_owned(),
            micros,
        };
        let receipt = Receipt {
            epoch: 12,
            consistency: Some(ConsistencyLevel::Quorum),
            replication_factor: 3,
            block_for: 2,
            answered: 2,
            replicas: vec![
                replica(1, true, "data", 310),
                replica(2, true, "digest", 1_420),
                replica(3, false, "", 0),
            ],
            digests: "agreed".to_owned(),
            timestamp: None,
            guarantee: "every write acknowledged at QUORUM is seen".to_owned(),
            steps: vec![StepReceipt {
                name: "R8".to_owned(),
                micros: 2_500_000,
            }],
            reads: 1,
            decision: None,
        };
        assert_eq!(
            receipt.to_string(),
            "\
consistency  QUORUM: 2 of 2 answers, replication factor 3, epoch 12
replicas     127.0.0.1:7000  dc1  data after 310 µs
             127.0.0.2:7000  dc1  digest after 1.42 ms
             127.0.0.3:7000  dc1  down
digests      agreed
steps        R8 2.50 s
guarantee    every write acknowledged at QUORUM is seen"
        );
        let widened = Receipt {
            block_for: 1,
            ..receipt
        };
        assert!(widened.to_string().contains("2 answers (1 required), "));
    }
}
