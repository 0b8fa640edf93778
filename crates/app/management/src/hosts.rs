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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_ids_round_trip_without_duplicates() {
        let [one, two] = [1, 2].map(|number| HostId(Uuid::from_u128(number)));
        let hosts = hosts_of(&[two, one, two].map(id_bytes)).unwrap();
        assert_eq!(hosts, BTreeSet::from([one, two]));
    }

    #[test]
    fn host_id_of_the_wrong_length_is_rejected() {
        for length in [0, 15, 17, 36] {
            let ids = [id_bytes(HostId(Uuid::max())), vec![b'0'; length].into()];
            assert!(matches!(hosts_of(&ids), Err(AdminError::InvalidHostId)));
        }
    }
}
