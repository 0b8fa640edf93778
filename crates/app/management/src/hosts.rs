//! Converts host ids to and from their form in messages.

use crate::AdminError;
use bytes::Bytes;
use quorate_types::HostId;
use std::collections::BTreeSet;
use uuid::Uuid;

pub(crate) fn id_bytes(host: HostId) -> Bytes {
    Bytes::copy_from_slice(host.0.as_bytes())
}

pub(crate) fn hosts_of(ids: &[Bytes]) -> Result<BTreeSet<HostId>, AdminError> {
    let hosts = ids.iter().map(|id| Uuid::from_slice(id).map(HostId));
    let hosts = hosts.collect::<Result<_, _>>();
    hosts.map_err(|_| AdminError::InvalidHostId)
}
