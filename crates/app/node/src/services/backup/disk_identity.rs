//! Adds the device-mapper UUID of the data directory's volume to the identity by which a node notices a copied disk.
//!
//! Release 0.5.0 recorded identities without the UUID, and an upgrade must not change them. The directory therefore
//! stores the first UUID that it was seen with, and only a difference from that one changes its identity.

use crate::World;
use crate::context::state_files;
use bytes::{Buf, Bytes};

/// Returns the identity for a new run.
pub(super) fn disk_identity(world: &impl World) -> Option<u32> {
    let disk = world.disk_id()?;
    let change = first_volume(world).map_or(0, |first| first ^ disk.volume);
    Some(disk.directory ^ change)
}

/// Stores the current UUID, unless the directory has one.
pub(super) async fn remember_volume(world: &impl World) {
    let Some(disk) = world.disk_id() else {
        return;
    };
    if first_volume(world).is_none() {
        let bytes = Bytes::copy_from_slice(&disk.volume.to_be_bytes());
        if let Err(error) = world.persist_blob(state_files::VOLUME.name, bytes).await {
            tracing::warn!(%error, "failed to store the identity of the volume; a block-level copy of it may look like a restart");
        }
    }
}

fn first_volume(world: &impl World) -> Option<u32> {
    let stored = state_files::VOLUME.load(world, |mut bytes| bytes.try_get_u32().ok());
    stored.ok().flatten()
}
