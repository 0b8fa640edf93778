//! The context for binding a plan: the client's values, the request's time, and generators of unique ids.

use super::{Executor, Request};
use crate::World;
use crate::context::world::random_bytes;
use quorate_query::{BoundValue, Context};
use quorate_request::{PAGE_BYTES, RESULT_BYTES_MAX, Share};
use uuid::Uuid;

impl<W: World> Executor<W> {
    /// Calls `act` with the binding context of a request.
    pub(super) fn with_context<T>(
        &self,
        request: &Request<'_>,
        values: &[BoundValue],
        names: Option<&[String]>,
        act: impl FnOnce(&mut Context<'_>) -> T,
    ) -> T {
        let (world, share) = (self.world(), request.options.share.as_ref());
        // A retry with the same operation id must generate the same keys.
        let name = request.options.operation.map(|operation| operation.id);
        let mut uuids = || {
            let bytes = name.map_or_else(|| random_bytes(world), Uuid::into_bytes);
            uuid::Builder::from_random_bytes(bytes).into_uuid()
        };
        let mut time_uuids = || name.unwrap_or_else(|| self.time_uuid());
        act(&mut Context {
            values,
            names,
            actor: request.options.login.as_ref().map(|login| &*login.role),
            format_level: request.metadata.level,
            now: request.now,
            timestamp: request.timestamp,
            timestamps: request.timestamps,
            uuids: &mut uuids,
            time_uuids: &mut time_uuids,
            now_millis: request.now_millis,
            page_bytes_max: PAGE_BYTES,
            result_bytes_max: share.map_or(RESULT_BYTES_MAX, Share::result_bytes_max),
        })
    }
}
