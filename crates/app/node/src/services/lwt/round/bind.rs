//! Binds the statements of a round's requests to their values, and collects the reads that they need.

use super::{BoundStatements, Item, Rounds};
use crate::World;
use crate::services::lwt::request::QueuedRequest;
use quorate_cluster::{Level, Metadata, Setting};
use quorate_data::ReadCommand;
use quorate_data::paxos_state::{RequestKind, Step};
use quorate_data::read::RoundRead;
use quorate_lwt::batch::ReadSet;
use quorate_query::{
    BoundValue, Budget, Conditional, Context, StatementWithValues, TimestampLimits,
};
use quorate_types::{
    ConsistencyLevel, Deadline, NowInSeconds, RequestError, WriteTimestamp, WriteType,
};
use std::sync::{Arc, OnceLock};

impl<W: World> Rounds<W> {
    /// Binds as many requests as fit into a round, and rejects invalid ones. Also returns the round's reads.
    pub(super) fn bind<'r>(
        &self,
        requests: &'r [Arc<QueuedRequest>],
        metadata: &Metadata,
    ) -> (Vec<Item<'r>>, Vec<RoundRead>) {
        let (mut items, mut read_set) = (Vec::new(), ReadSet::default());
        let now = self.lwt.context.now();
        let deadline = OnceLock::new();
        let open = requests.iter().filter(|one| one.is_open(now));
        for queued in open.take(self.state.batch_max()) {
            if read_set.is_full() {
                break;
            }
            match self.bind_item(queued, metadata, &mut read_set, &deadline) {
                Ok(item) => items.push(item),
                Err(error) => queued.answer(|state| state.on_bind_failed(&error)),
            }
        }
        let has_extracts = metadata.level >= Level::EXTRACTS;
        (items, read_set.into_reads(metadata.epoch, has_extracts))
    }

    fn bind_item<'r>(
        &self,
        queued: &'r Arc<QueuedRequest>,
        metadata: &Metadata,
        read_set: &mut ReadSet,
        deadline: &OnceLock<Deadline>,
    ) -> Result<Item<'r>, RequestError> {
        let mut statements = BoundStatements::None;
        let stamping = queued.request.kind.stamping();
        let mut deletions = stamping.map_or_default(|one| one.deletions.clone());
        let reads = match &queued.request.kind {
            RequestKind::Settle => Vec::new(),
            RequestKind::Read(command) => read_set.add_serial_read(command.clone())?,
            RequestKind::Write { .. } => {
                let (bound, reads, deleted) = self.bind_write(queued, deadline)?;
                if metadata.level >= Level::OWN_TIMESTAMPS {
                    deletions.extend(deleted.iter().map(ReadCommand::encode));
                }
                statements = BoundStatements::Conditional(bound);
                read_set.add(reads)
            }
            RequestKind::Swap(swap) => {
                read_set.add(vec![RoundRead::whole(swap.read(&self.instance))])
            }
            RequestKind::Step(request) => match &request.step {
                Step::Read { reads, .. } | Step::Lock { reads, .. } => {
                    read_set.add_step_reads(reads)?
                }
                Step::Commit(commit) => {
                    statements = self.bind_commit(queued, commit, metadata, deadline)?;
                    read_set.add_step_reads(&commit.reads)?
                }
                _ => Vec::new(),
            },
        };
        Ok(Item {
            queued,
            statements,
            reads,
            deletions,
        })
    }

    /// Binds the statements of a write, and returns the reads that they need and the ranges that they delete.
    fn bind_write<'r>(
        &self,
        queued: &'r QueuedRequest,
        deadline: &OnceLock<Deadline>,
    ) -> Result<(Conditional<'r>, Vec<RoundRead>, Vec<ReadCommand>), RequestError> {
        let is_batch = matches!(
            queued.request.kind,
            RequestKind::Write { is_batch: true, .. }
        );
        let statements = plans_of(queued)?;
        let needs_first_row = queued.with_state(|state| state.needs_first_row());
        let tombstones_max = self.lwt.context.live.get(Setting::TombstoneFail) as u32;
        self.with_context(queued, deadline, WriteTimestamp::MIN, |context| {
            let conditional = Conditional::bind(&statements, is_batch, context)?
                .of_partition(self.instance.key.clone())
                .with_first_row(needs_first_row);
            let mut reads = conditional.reads(context);
            for read in &mut reads {
                let limits = &mut read.command.limits;
                limits.tombstones = limits.tombstones.max(tombstones_max);
            }
            let deletions = conditional.deletions(context)?;
            Ok((conditional, reads, deletions))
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
        let kind = &queued.request.kind;
        let (now, now_millis) = match (kind, kind.step()) {
            (
                RequestKind::Write {
                    now, now_millis, ..
                },
                _,
            ) => (*now, *now_millis),
            (_, Some(Step::Commit(commit))) => (commit.now, commit.now_millis),
            _ => (NowInSeconds(0), 0),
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
            lwt.context.accounts.leader_account(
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

/// Returns the plans and values of a request's statements.
pub(super) fn plans_of(
    queued: &QueuedRequest,
) -> Result<Vec<StatementWithValues<'_, '_>>, RequestError> {
    let statements = queued.statements.iter().map(|(cached, values)| {
        let rows = cached.prepared.plan.rows().ok_or_else(|| {
            RequestError::Invalid("an LWT must be an INSERT, UPDATE or DELETE statement".to_owned())
        })?;
        Ok((rows, values.as_slice(), None))
    });
    statements.collect()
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
