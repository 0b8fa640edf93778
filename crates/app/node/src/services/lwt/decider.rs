//! Runs the Paxos rounds with which a repair decides open proposals.

use super::{LwtService, SerialRequest};
use crate::World;
use crate::coordinator::recorder::Recorder;
use crate::services::repair::session::proposals::ProposalDecider;
use futures_util::future::BoxFuture;
use quorate_data::paxos_state::{PaxosInstance, RequestKind};
use quorate_types::{ConsistencyLevel, Deadline, RequestError};
use std::sync::Arc;
use std::time::Duration;

impl<W: World> ProposalDecider for Arc<LwtService<W>> {
    fn decide<'a>(
        &'a self,
        instance: &'a PaxosInstance,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            let context = &self.context;
            let started = context.now();
            let request = SerialRequest {
                metadata: context.current_metadata(),
                instance: instance.clone(),
                serial_level: match instance.datacenter {
                    Some(_) => ConsistencyLevel::LocalSerial,
                    None => ConsistencyLevel::Serial,
                },
                level: ConsistencyLevel::One,
                started,
                compiled_after: Duration::ZERO,
                deadline: Deadline(started.after(context.live.longer_write_timeout())),
                wants_receipt: false,
                recorder: Recorder::default(),
            };
            // Unlike a serial read, `SETTLE` with a new ID always proposes. It therefore also supersedes a proposal
            // that its majority has not seen.
            self.decide_serially(&request, None, RequestKind::Settle, &[])
                .await
                .map(drop)
        })
    }
}
