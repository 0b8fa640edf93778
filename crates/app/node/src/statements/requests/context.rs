//! What a plan is bound with: the client's values, the request's time, identifiers that no other
//! request gets.

use super::Executor;
use super::Request;
use crate::World;
use crate::context::world::random_bytes;
use quorate_query::BoundValue;
use quorate_query::Context;
use quorate_request::PAGE_BYTES;
use quorate_request::RESULT_BYTES_MAX;
use quorate_request::Share;
use uuid::Uuid;

impl<W: World> Executor<W> {
    /// Lends what binding needs: the values, and what a statement may ask of the moment it runs in.
    pub(super) fn with_context<T>(
        &self,
        request: &Request<'_>,
        values: &[BoundValue],
        names: Option<&[String]>,
        act: impl FnOnce(&mut Context<'_>) -> T,
    ) -> T {
        let (world, share) = (self.world(), request.options.share.as_ref());
        // Whoever asks again under the same name means the same rows.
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
