//! Submits the mutations of [`Rows::apply_group`](quorate_engine::Rows::apply_group) as one item of the commit log.

use super::DiskEngine;
use crate::apply::{Ack, Completion, Item, PreparedEntries, Write};
use crate::write_stall;
use quorate_data::EncodedMutation;
use quorate_engine::EngineError;
use std::sync::Arc;
use tokio::sync::oneshot;

/// Receives the result of one mutation.
type Answer = oneshot::Receiver<Result<bool, EngineError>>;

impl DiskEngine {
    /// Queues all mutations or none.
    pub(super) fn submit_group(&self, mutations: Vec<EncodedMutation>) -> Vec<Answer> {
        let state = &self.inner.state;
        let mut answers = Vec::with_capacity(mutations.len());
        let mut writes = Vec::with_capacity(mutations.len());
        let mut refusal = None;
        for mutation in mutations {
            let (done, answer) = oneshot::channel();
            answers.push(answer);
            let table = match self.writable_table(&mutation) {
                Ok(table) => table,
                Err(refused) => {
                    drop(done.send(Err(refused.clone())));
                    refusal = Some(refused);
                    continue;
                }
            };
            let completion = Completion::with_suspect(&state.health, move |applied, suspect| {
                drop(done.send(applied.map(|()| suspect.is_some())));
            });
            let mut ack = Ack::One(completion);
            if table.queue_share.is_limited() {
                ack = write_stall::charge(state, Arc::clone(&table), mutation.encoded_len(), ack);
            }
            writes.push(Box::new(Write {
                entries: PreparedEntries::new(&table, mutation),
                table,
                ack,
            }));
        }
        let item = Item::Group(writes.into_boxed_slice());
        if let Some(refused) = refusal {
            item.refuse(refused);
        } else if !answers.is_empty()
            && let Err(item) = self.inner.writer.submit(item)
        {
            let refused = state.health.check_writable().err();
            item.refuse(refused.unwrap_or(EngineError::LogQueueFull));
        }
        answers
    }
}

/// Waits for the results of [`DiskEngine::submit_group`].
pub(super) async fn results(answers: Vec<Answer>) -> Vec<Result<bool, EngineError>> {
    let mut results = Vec::with_capacity(answers.len());
    for answer in answers {
        results.push(answer.await.unwrap_or(Err(EngineError::Closed)));
    }
    results
}
