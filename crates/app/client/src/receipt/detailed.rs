//! A receipt with the fields that [`Receipt`] cannot gain without breaking programs.

use super::{Flag, Guarantee, GuaranteeKind, Outcome, Receipt, TransactionReceipt};
use crate::session::SessionPosition;
use crate::{ChangeId, convert, proto};
use quorate_types::{ConsistencyLevel, HostId};
use std::ops::Deref;
use std::{fmt, mem};

/// The receipt of a successful or failed request, from [`Client::send`](crate::Client::send). It
/// dereferences to a [`Receipt`], which lists the replicas and their responses.
///
/// Guarantees and flags that are newer than this driver are left out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DetailedReceipt {
    pub(crate) basic: Receipt,
    outcome: Outcome,
    guarantees: Vec<Guarantee>,
    flags: Vec<Flag>,
    minimum_consistency: Option<ConsistencyLevel>,
    ticket: String,
    rows_scanned: Option<u32>,
    tombstones_scanned: Option<u32>,
    transaction: Option<TransactionReceipt>,
    change_ids: Vec<ChangeId>,
    /// The node's host ID and address.
    pub(super) lagging_node: Option<(HostId, String)>,
    /// A JSON object for the offline checker, or empty.
    pub(super) history: String,
    pub(super) session: Option<SessionPosition>,
}

impl DetailedReceipt {
    /// Converts the receipt of one attempt. `outcome` covers all attempts.
    pub(crate) fn from_proto(
        mut receipt: proto::Receipt,
        outcome: Outcome,
        session: Option<SessionPosition>,
    ) -> Self {
        let guarantees = mem::take(&mut receipt.guarantees).into_iter();
        let flags = mem::take(&mut receipt.flags).into_iter();
        let lagging_node = receipt.lagging_node.take();
        let transaction = receipt.transaction.take();
        Self {
            outcome,
            transaction: transaction.map(|boxed| TransactionReceipt::from_proto(*boxed)),
            guarantees: guarantees.filter_map(Guarantee::from_proto).collect(),
            flags: flags.filter_map(|name| Flag::from_name(&name)).collect(),
            minimum_consistency: receipt.minimum_consistency().level(),
            ticket: mem::take(&mut receipt.ticket),
            lagging_node: lagging_node.map(|node| (convert::host_id(&node.host_id), node.address)),
            history: mem::take(&mut receipt.history),
            session,
            rows_scanned: receipt.rows_scanned,
            tombstones_scanned: receipt.tombstones_scanned,
            change_ids: receipt
                .change_ids
                .iter()
                .filter_map(|id| Some(ChangeId(id.as_ref().try_into().ok()?)))
                .collect(),
            basic: convert::receipt(receipt),
        }
    }

    /// Returns the outcome of the request, over all of its attempts.
    pub const fn outcome(&self) -> Outcome {
        self.outcome
    }

    /// Returns the guarantees. A kind appears once for each scope in which it holds. The list is empty
    /// after an error, and if the node runs release 0.3.0 or earlier.
    pub fn guarantees(&self) -> &[Guarantee] {
        &self.guarantees
    }

    /// Returns whether a guarantee of this kind holds in at least one scope.
    pub fn has(&self, kind: GuaranteeKind) -> bool {
        self.get(kind).is_some()
    }

    /// Returns a guarantee of this kind, preferring the one whose scope is the cluster.
    pub fn get(&self, kind: GuaranteeKind) -> Option<&Guarantee> {
        let matching = self.guarantees.iter().filter(|one| one.kind() == kind);
        matching.min_by_key(|one| one.datacenter().is_some())
    }

    /// Returns the live rows that a `SELECT` examined for this page, including those that a filter rejected.
    pub const fn rows_scanned(&self) -> Option<u32> {
        self.rows_scanned
    }

    /// Returns the tombstones that a `SELECT` read for this page.
    pub const fn tombstones_scanned(&self) -> Option<u32> {
        self.tombstones_scanned
    }

    /// Returns the flags that qualify the guarantees.
    pub fn flags(&self) -> &[Flag] {
        &self.flags
    }

    /// Returns the table's minimum consistency level, which applies in addition to the requested one.
    pub const fn minimum_consistency(&self) -> Option<ConsistencyLevel> {
        self.minimum_consistency
    }

    /// Returns the attempts and partitions of a request that ran as a transaction.
    pub const fn transaction(&self) -> Option<&TransactionReceipt> {
        self.transaction.as_ref()
    }

    /// Returns the IDs that a plain write or batch has in change feeds: one for each partition whose table has a feed,
    /// in no particular order. They cover only the last attempt. LWTs and transactions have none.
    pub fn change_ids(&self) -> &[ChangeId] {
        &self.change_ids
    }

    /// Returns the argument of `SETTLE` for an LWT or a transaction with an indeterminate outcome.
    pub fn ticket(&self) -> Option<&str> {
        (!self.ticket.is_empty()).then_some(self.ticket.as_str())
    }

    /// For a bounded read, returns the node whose writes the replicas could not confirm to have received.
    pub fn lagging_node(&self) -> Option<HostId> {
        self.lagging_node.as_ref().map(|(host_id, _)| *host_id)
    }

    /// Returns the outcome, guarantees and flags in one line, such as
    /// `ok: quorum_committed(cluster) [unsynced]`.
    pub fn summary(&self) -> String {
        let mut text = self.outcome.to_string();
        if !self.guarantees.is_empty() {
            text.extend([": ", list(&self.guarantees).as_str()]);
        }
        if !self.flags.is_empty() {
            text.extend([" [", list(&self.flags).as_str(), "]"]);
        }
        text
    }
}

impl Deref for DetailedReceipt {
    type Target = Receipt;

    fn deref(&self) -> &Receipt {
        &self.basic
    }
}

/// Formats the receipt as several lines, without a trailing newline.
impl fmt::Display for DetailedReceipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "outcome      {}", self.outcome)?;
        if self.outcome != Outcome::Ok && self.block_for == 0 && self.replicas.is_empty() {
            // The request failed before any replicas were chosen.
            write!(f, "guarantee    {}", self.guarantee)?;
        } else {
            write!(f, "{}", self.basic)?;
        }
        if !self.guarantees.is_empty() {
            write!(f, "\nguarantees   {}", list(&self.guarantees))?;
        }
        if !self.flags.is_empty() {
            write!(f, "\nflags        {}", list(&self.flags))?;
        }
        if let Some(transaction) = &self.transaction {
            write!(f, "\n{transaction}")?;
        }
        if let Some(level) = self.minimum_consistency {
            write!(f, "\nminimum      {level}, required by the table")?;
        }
        if let Some((host_id, address)) = &self.lagging_node {
            write!(
                f,
                "\nunconfirmed  writes coordinated by {address} ({host_id})"
            )?;
        }
        if !self.change_ids.is_empty() {
            write!(f, "\nchanges      {}", list(&self.change_ids))?;
        }
        if let Some(ticket) = self.ticket() {
            write!(f, "\nticket       {ticket}")?;
        }
        Ok(())
    }
}

fn list(items: &[impl fmt::Display]) -> String {
    let texts: Vec<String> = items.iter().map(ToString::to_string).collect();
    texts.join(", ")
}
