//! Generates the sentence of a receipt from its outcome, guarantees and flags.

use super::{Guarantee, Receipt, RequestOutcome, Scope};
use std::time::Duration;

impl Receipt {
    /// Returns one sentence that explains the outcome, the guarantees and the flags.
    pub fn guarantee(&self) -> String {
        let mut clauses = match self.outcome {
            RequestOutcome::Ok if self.parts == 0 && self.timestamp.is_none() => {
                vec!["no row can match, so no replica was read".to_owned()]
            }
            RequestOutcome::Ok if self.parts == 0 => vec!["there was nothing to write".to_owned()],
            RequestOutcome::Ok => self.success_clauses(),
            RequestOutcome::Failed => vec!["the request failed and had no effect".to_owned()],
            RequestOutcome::Applied => {
                vec!["the request has taken effect, and must not be repeated".to_owned()]
            }
            RequestOutcome::Indeterminate => {
                vec!["the request may have taken effect, or may take effect later".to_owned()]
            }
        };
        if let Some(ticket) = &self.settle_ticket {
            clauses.push(format!("to find out, run: SETTLE {ticket}"));
        }
        if let Some(node) = &self.lag_held_back_by {
            let consequence = if self.guarantees.iter().any(|one| {
                matches!(
                    one,
                    Guarantee::BoundedStaleness(_) | Guarantee::ReadYourWrites
                )
            }) {
                "more replicas were needed"
            } else {
                "freshness could not be proven"
            };
            clauses.push(format!(
                "{consequence} because node {} had not confirmed the delivery of its writes",
                node.address
            ));
        }
        clauses.join("; ")
    }

    fn success_clauses(&self) -> Vec<String> {
        let replicas = format!("{} of {} replicas", self.answered, self.replication_factor);
        let mut clauses = vec![match self.timestamp {
            None => format!("read from {replicas}"),
            Some(_) if self.flags.unsynced || self.answered == 0 => {
                format!("acknowledged by {replicas}")
            }
            Some(_) => format!("durable on {replicas}"),
        }];
        if let Some(transaction) = &self.transaction
            && let Some(condition) = &transaction.false_condition
        {
            clauses.push(format!(
                "nothing was written, because the condition {condition} did not hold"
            ));
        }
        let sees_every_write = self
            .guarantees
            .contains(&Guarantee::BoundedStaleness(Duration::ZERO));
        let is_serializable = self.guarantees.contains(&Guarantee::StrictlySerializable);
        let is_subsumed = |guarantee: &Guarantee| match guarantee {
            Guarantee::ReadAfterWrite(_) => sees_every_write,
            Guarantee::Linearizable(_) => is_serializable,
            _ => false,
        };
        // The scopes of a guarantee are adjacent, and share one clause.
        for group in self
            .guarantees
            .chunk_by(|one, next| one.name() == next.name())
        {
            clauses.extend(
                group
                    .first()
                    .filter(|first| !is_subsumed(first))
                    .map(|first| self.clause(first, group)),
            );
        }
        let flags = [
            self.flags.unsynced.then_some(
                "a power failure can lose the write, because a replica may not have synced it",
            ),
            self.flags
                .approximate
                .then_some("the search is approximate and may miss rows"),
            self.flags
                .superseded
                .then_some("data with a higher timestamp hides all or part of the write"),
        ];
        clauses.extend(flags.into_iter().flatten().map(str::to_owned));
        clauses
    }

    /// Explains a guarantee. `group` lists it once for each of its scopes.
    fn clause(&self, guarantee: &Guarantee, group: &[Guarantee]) -> String {
        let quorum = self.levels("QUORUM", group);
        match guarantee {
            Guarantee::StrictlySerializable => {
                "strictly serializable with the transactions, LWTs and serial reads of all transactional tables"
                    .to_owned()
            }
            Guarantee::Linearizable(_) => format!(
                "linearizable with the partition's LWTs and reads at {}",
                self.levels("SERIAL", group)
            ),
            Guarantee::QuorumCommitted(_) if self.flags.superseded => {
                format!("committed at {quorum}")
            }
            Guarantee::QuorumCommitted(_) => format!("visible to every later read at {quorum}"),
            Guarantee::ReadAfterWrite(_) => {
                format!("sees every earlier write acknowledged at {quorum}")
            }
            Guarantee::MonotonicQuorumReads(_) => {
                format!("no later read at {quorum} returns older data")
            }
            Guarantee::BoundedStaleness(bound) if bound.is_zero() => {
                "sees every earlier write acknowledged at ONE or above".to_owned()
            }
            Guarantee::BoundedStaleness(bound) => {
                format!("sees every write acknowledged at ONE or above more than {bound:?} earlier")
            }
            Guarantee::ReadYourWrites => "sees the session's writes".to_owned(),
            Guarantee::MonotonicReads => "is not older than the session's earlier reads".to_owned(),
            Guarantee::Eventual if self.timestamp.is_some() => {
                "a read may miss the write until it reaches more replicas".to_owned()
            }
            Guarantee::Eventual => "the result may be stale".to_owned(),
            Guarantee::Hinted => {
                "stored only as a hint, which reads do not see until it is delivered".to_owned()
            }
            Guarantee::AtomicBatch => "every part will be applied, but not in isolation".to_owned(),
        }
    }

    /// Names the consistency levels of the scopes in `group`, as in `QUORUM or at LOCAL_QUORUM in dc1`.
    fn levels(&self, level: &str, group: &[Guarantee]) -> String {
        let mut datacenters = self.replicas.iter().map(|entry| &entry.replica.datacenter);
        let has_one_datacenter = self.replicas.len() >= self.replication_factor as usize
            && datacenters
                .next()
                .is_some_and(|first| datacenters.all(|other| other == first));
        if has_one_datacenter && group.len() == 2 {
            return format!("{level} or LOCAL_{level}");
        }
        let scopes = group.iter().filter_map(Guarantee::scope);
        let levels = scopes.map(|scope| match scope {
            Scope::Cluster => level.to_owned(),
            Scope::Datacenter(name) => format!("LOCAL_{level} in {name}"),
        });
        levels.collect::<Vec<_>>().join(" or at ")
    }
}
