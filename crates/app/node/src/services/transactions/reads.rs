//! Sends the steps of a transaction so that their reads share one budget.
//!
//! Steps that are in flight together each get an equal share of the budget, which the replicas enforce. A step that
//! needs more is repeated alone with the whole budget. It then returns more than a share, so few steps are repeated
//! before the transaction has reached its limit.

use super::{Run, Sent};
use crate::World;
use futures_util::{StreamExt, stream};
use quorate_cluster::Level;
use quorate_data::paxos_state::Step;
use quorate_transaction::{Call, Failure};
use quorate_types::RequestError;

/// The number of a transaction's reads that are in flight together.
const READS_AT_ONCE: usize = 32;
/// Up to this number of steps each get the whole budget, which spares the usual transaction the work of dividing it.
const UNDIVIDED_STEPS_MAX: usize = 2;

/// Returns the error for a page of a plain SELECT whose snapshot exceeds the memory of one request. The SELECT then
/// reads fewer partitions at once.
pub(crate) fn snapshot_too_large() -> RequestError {
    let message =
        "The SELECT is too large to be read as one snapshot; select fewer partitions or rows";
    RequestError::Invalid(message.to_owned())
}

impl<W: World> Run<'_, W> {
    /// Sends steps concurrently, and returns their results in the same order.
    pub(super) async fn send_within_budget(&self, calls: Vec<Call>) -> Vec<Sent> {
        if calls.len() > UNDIVIDED_STEPS_MAX && calls.iter().any(returns_rows) {
            return Box::pin(self.send_with_shares(calls)).await;
        }
        let at_once = calls.len().max(1);
        let steps: Vec<_> = calls.into_iter().map(|call| self.send(call)).collect();
        stream::iter(steps).buffered(at_once).collect().await
    }

    async fn send_with_shares(&self, calls: Vec<Call>) -> Vec<Sent> {
        let can_divide = self.serial.metadata.level >= Level::READ_BUDGETS;
        let parts = calls.len().min(READS_AT_ONCE) as u32;
        let mut steps = Vec::with_capacity(calls.len());
        for mut call in calls.iter().cloned() {
            if can_divide
                && let Step::Read { reads, .. } | Step::Lock { reads, .. } = &mut call.request.step
            {
                reads.divide_budget(parts);
            }
            steps.push(self.send(call));
        }
        let mut results: Vec<Sent> = stream::iter(steps).buffered(READS_AT_ONCE).collect().await;
        // Once a step is refused although it ran alone, the transaction fails.
        let mut refusal: Option<RequestError> = None;
        for (call, result) in calls.into_iter().zip(&mut results) {
            if size_refusal(result).is_none() {
                continue;
            }
            if let Some(error) = &refusal {
                result.step.reply = Err(Failure::Refused(error.clone()));
            } else {
                *result = self.send(call).await;
                refusal = size_refusal(result).cloned();
            }
        }
        results
    }
}

fn returns_rows(call: &Call) -> bool {
    match &call.request.step {
        Step::Read { reads, .. } | Step::Lock { reads, .. } => !reads.commands.is_empty(),
        _ => false,
    }
}

/// Returns the error of a step that may have exceeded its share, or found the memory taken by the other steps.
fn size_refusal(sent: &Sent) -> Option<&RequestError> {
    match &sent.step.reply {
        Err(Failure::Refused(error @ (RequestError::Invalid(_) | RequestError::Overloaded(_)))) => {
            Some(error)
        }
        _ => None,
    }
}
