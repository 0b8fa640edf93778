//! The context for binding a plan: the client's values, the request's time, and generators of unique ids.

use super::Request;
use crate::World;
use crate::context::NodeContext;
use crate::context::world::random_bytes;
use quorate_cluster::Setting;
use quorate_query::{BoundValue, Budget, Context};
use quorate_request::{PAGE_BYTES, RESULT_BYTES_MAX, Reservation, Share};
use quorate_types::sync::lock;
use quorate_types::{RequestError, WriteType};
use std::sync::Arc;
use uuid::Uuid;

impl Request<'_> {
    /// Calls `act` with the binding context of a write.
    #[inline]
    pub(super) fn with_context<W: World, T>(
        &self,
        node: &Arc<NodeContext<W>>,
        values: &[BoundValue],
        names: Option<&[String]>,
        act: impl FnOnce(&mut Context<'_>) -> T,
    ) -> T {
        self.with_timed_context(node, Setting::WriteTimeout, values, names, act)
    }

    /// Calls `act` with the binding context of a request to which the setting `timeout` applies.
    pub(super) fn with_timed_context<W: World, T>(
        &self,
        node: &Arc<NodeContext<W>>,
        timeout: Setting,
        values: &[BoundValue],
        names: Option<&[String]>,
        act: impl FnOnce(&mut Context<'_>) -> T,
    ) -> T {
        let (world, share) = (&node.world, self.options.share.as_ref());
        // A retry with the same operation id must generate the same keys.
        let name = self.options.operation.map(|operation| operation.id);
        let mut uuids = || {
            let bytes = name.map_or_else(|| random_bytes(world), Uuid::into_bytes);
            uuid::Builder::from_random_bytes(bytes).into_uuid()
        };
        let mut time_uuids = || name.unwrap_or_else(|| node.clock.time_uuid());
        let open = || {
            let deadline = self.deadline(node.live.duration(timeout));
            node.accounts
                .evaluation_account(share, deadline, timeout_error(self, timeout))
        };
        let budget = Budget::new(&open);
        let result = act(&mut Context {
            budget: &budget,
            values,
            names,
            actor: self.options.login.as_ref().map(|login| &*login.role),
            format_level: self.metadata.level,
            now: self.now,
            timestamp: self.timestamp,
            timestamps: self.timestamps,
            uuids: &mut uuids,
            time_uuids: &mut time_uuids,
            now_millis: self.now_millis,
            page_bytes_max: PAGE_BYTES,
            result_bytes_max: share.map_or(RESULT_BYTES_MAX, Share::result_bytes_max),
        });
        self.keep(budget);
        result
    }

    /// Returns an empty reservation in the memory share of the request's connection.
    #[inline]
    pub(super) fn empty_reservation(&self) -> Reservation {
        let share = self.options.share.as_ref();
        share.map_or_default(Share::nothing)
    }

    /// Keeps the memory that is still charged to `budget` reserved until the request ends.
    #[inline]
    pub(super) fn keep(&self, budget: Budget<'_>) {
        if let Some(account) = budget.finish() {
            lock(&self.accounts).push(account);
        }
    }
}

/// Returns the error for an evaluation that has reached its deadline. Drivers do not retry a timeout without responses.
fn timeout_error(request: &Request<'_>, timeout: Setting) -> RequestError {
    if timeout == Setting::WriteTimeout {
        RequestError::WriteTimeout {
            level: request.level,
            received: 0,
            block_for: 1,
            write_type: WriteType::Simple,
        }
    } else {
        RequestError::ReadTimeout {
            level: request.level,
            received: 0,
            block_for: 1,
            data_present: false,
        }
    }
}
