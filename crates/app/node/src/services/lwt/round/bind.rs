//! Binds the statements of a round's requests to their values, and collects the reads that they need.

use super::{Item, Rounds};
use crate::World;
use crate::services::lwt::request::QueuedRequest;
use quorate_cluster::Setting;
use quorate_data::ReadCommand;
use quorate_data::paxos_state::RequestKind;
use quorate_lwt::batch::ReadSet;
use quorate_query::{BoundValue, Budget, Conditional, Context, Plan, TimestampLimits};
use quorate_types::{
    ConsistencyLevel, Deadline, Epoch, NowInSeconds, RequestError, WriteTimestamp, WriteType,
};
use std::sync::{Arc, OnceLock};

impl<W: World> Rounds<W> {
    /// Binds as many requests as fit into a round, and rejects invalid ones. Also returns the round's reads.
    pub(super) fn bind<'r>(
        &self,
        requests: &'r [Arc<QueuedRequest>],
        epoch: Epoch,
    ) -> (Vec<Item<'r>>, Vec<ReadCommand>) {
        let (mut items, mut read_set) = (Vec::new(), ReadSet::default());
        let now = self.lwt.context.now();
        let deadline = OnceLock::new();
        let open = requests.iter().filter(|one| one.is_open(now));
        for queued in open.take(self.state.batch_max()) {
            if read_set.is_full() {
                break;
            }
            let bound = match &queued.request.kind {
                RequestKind::Settle => Ok((None, Vec::new())),
                RequestKind::Read(command) => read_set
                    .add_serial_read(command.clone())
                    .map(|reads| (None, reads)),
                RequestKind::Write { .. } => self
                    .bind_write(queued, &deadline)
                    .map(|(conditional, reads)| (Some(conditional), read_set.add(reads))),
            };
            match bound {
                Ok((conditional, reads)) => items.push(Item {
                    queued,
                    conditional,
                    reads,
                }),
                Err(error) => queued.answer(|state| state.on_bind_failed(&error)),
            }
        }
        (items, read_set.into_commands(epoch))
    }

    /// Binds the statements of a write, and returns the reads that they need.
    fn bind_write<'r>(
        &self,
        queued: &'r QueuedRequest,
        deadline: &OnceLock<Deadline>,
    ) -> Result<(Conditional<'r>, Vec<ReadCommand>), RequestError> {
        let is_batch = matches!(
            queued.request.kind,
            RequestKind::Write { is_batch: true, .. }
        );
        let statements = queued.statements.iter().map(|(plan, values)| {
            let (Plan::Rows(rows) | Plan::ExplainConsistency(rows)) = &plan.prepared.plan else {
                return Err(RequestError::Invalid(
                    "an LWT must be an INSERT, UPDATE or DELETE statement".to_owned(),
                ));
            };
            Ok((rows, values.as_slice(), None))
        });
        let statements = statements.collect::<Result<Vec<_>, _>>()?;
        self.with_context(queued, deadline, WriteTimestamp::MIN, |context| {
            let conditional = Conditional::bind(&statements, is_batch, context)?;
            let conditional = conditional.of_partition(self.instance.key.clone());
            let reads = conditional.reads(context);
            Ok((conditional, reads))
        })
    }

    /// Calls `act` with a binding context that has the coordinator's time for the request, and id generators.
    ///
    /// The requests of a round share `deadline`, so that slow ones do not add up their timeouts.
    pub(super) fn with_context<T>(
        &self,
        queued: &QueuedRequest,
        deadline: &OnceLock<Deadline>,
        timestamp: WriteTimestamp,
        act: impl FnOnce(&mut Context<'_>) -> T,
    ) -> T {
        let (now, now_millis) = match queued.request.kind {
            RequestKind::Write {
                now, now_millis, ..
            } => (now, now_millis),
            RequestKind::Read(_) | RequestKind::Settle => (NowInSeconds(0), 0),
        };
        let world = &self.lwt.context.world;
        let mut uuids = || {
            let bytes = crate::context::world::random_bytes(world);
            uuid::Builder::from_random_bytes(bytes).into_uuid()
        };
        // These order list elements, and must be later than any from the replicas that promised.
        let mut time_uuids = || self.lwt.context.clock.time_uuid();
        let lwt = &self.lwt;
        let open = || {
            queued.hold(None);
            let timeout = lwt.context.live.duration(Setting::WriteTimeout);
            // Only the kind of this error reaches the coordinator.
            let error = RequestError::WriteTimeout {
                level: ConsistencyLevel::Serial,
                received: 0,
                block_for: 1,
                write_type: WriteType::Simple,
            };
            let values = queued.statements.iter().flat_map(|(_, values)| values);
            lwt.context.leader_account(
                values.map(value_bytes).sum(),
                *deadline.get_or_init(|| Deadline(lwt.context.now().after(timeout))),
                error,
            )
        };
        let budget = Budget::new(&open);
        let result = act(&mut Context {
            budget: &budget,
            values: &[],
            names: None,
            actor: None,
            format_level: self.lwt.context.peek().level,
            now,
            timestamp,
            timestamps: TimestampLimits::NONE,
            uuids: &mut uuids,
            time_uuids: &mut time_uuids,
            now_millis,
            page_bytes_max: usize::MAX,
            result_bytes_max: usize::MAX,
        });
        if let Some(account) = budget.finish() {
            queued.hold(Some(account));
        }
        result
    }
}

/// Returns the approximate size of a value in its request.
fn value_bytes(value: &BoundValue) -> usize {
    match value {
        BoundValue::Wire(wire) => wire.len(),
        BoundValue::Text(text) => text.len(),
        BoundValue::Parts(parts) => parts.iter().map(value_bytes).sum(),
        _ => size_of::<i64>(),
    }
}
