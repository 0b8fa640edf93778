//! The acknowledgements of writes, each of which is delivered exactly once.

use super::completions::Inbox;
use crate::health::Health;
use quorate_data::EncodedMutation;
use quorate_engine::EngineError;
use quorate_types::sync::lock;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::AcqRel;
use std::sync::{Arc, Mutex};

/// The recipient of a write's acknowledgement.
pub(crate) enum Ack {
    One(Completion),
    Many(Arc<ManyAck>),
}

type Callback = Box<dyn FnOnce(Result<(), EngineError>, Option<Box<EncodedMutation>>) + Send>;

/// A write's completion callback. It is called exactly once: with an error if it is dropped without a result.
pub(crate) struct Completion {
    callback: Option<Callback>,
    /// The mutation, if it may have been superseded.
    pub(super) suspect: Option<Box<EncodedMutation>>,
    /// The inbox of the thread that submitted the write.
    pub(super) inbox: Option<Inbox>,
    health: Arc<Health>,
}

impl Completion {
    pub(crate) fn new(
        health: &Arc<Health>,
        callback: impl FnOnce(Result<(), EngineError>) + Send + 'static,
    ) -> Self {
        Self::with_suspect(health, |result, _| callback(result))
    }

    /// Like [`Completion::new`], but the callback also receives the mutation if it may have been superseded.
    pub(crate) fn with_suspect(
        health: &Arc<Health>,
        callback: impl FnOnce(Result<(), EngineError>, Option<Box<EncodedMutation>>) + Send + 'static,
    ) -> Self {
        Self {
            callback: Some(Box::new(callback)),
            suspect: None,
            inbox: Inbox::of_this_thread(),
            health: Arc::clone(health),
        }
    }

    fn complete(mut self, result: Result<(), EngineError>) {
        if let Some(callback) = self.callback.take() {
            callback(result, self.suspect.take());
        }
    }
}

impl Drop for Completion {
    fn drop(&mut self) {
        if let Some(callback) = self.callback.take() {
            callback(Err(self.health.dropped_write_error()), None);
        }
    }
}

/// One acknowledgement for several mutations: success if all are applied, otherwise the first error.
pub(crate) struct ManyAck {
    left: AtomicUsize,
    answer: Mutex<ManyAnswer>,
}

struct ManyAnswer {
    error: Option<EngineError>,
    done: Option<Completion>,
}

impl ManyAck {
    pub(crate) fn new(count: usize, done: Completion) -> Arc<Self> {
        Arc::new(Self {
            left: AtomicUsize::new(count),
            answer: Mutex::new(ManyAnswer {
                error: None,
                done: Some(done),
            }),
        })
    }
}

impl Ack {
    pub(crate) fn answer(self, result: Result<(), EngineError>) {
        match self {
            Self::One(completion) => completion.complete(result),
            Self::Many(many) => {
                let mut answer = lock(&many.answer);
                if let Err(error) = result {
                    answer.error.get_or_insert(error);
                }
                if many.left.fetch_sub(1, AcqRel) == 1
                    && let Some(completion) = answer.done.take()
                {
                    completion.complete(answer.error.take().map_or(Ok(()), Err));
                }
            }
        }
    }
}
