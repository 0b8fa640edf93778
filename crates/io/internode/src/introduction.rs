//! Encodes the caller's identity in the gRPC metadata of the call that opens a stream.

use crate::message::Introduction;
use quorate_cluster::is_legacy_cluster;
use quorate_types::{ClusterId, Endpoint, HostId};
use tonic::Status;
use tonic::metadata::{MetadataMap, MetadataValue};
use uuid::Uuid;

const FROM_KEY: &str = "quorate-host-id";
const ADDRESS_KEY: &str = "quorate-address-bin";
const WANTED_KEY: &str = "quorate-wanted-host-id";
const CLUSTER_KEY: &str = "quorate-cluster-id";
const CLUSTER_NAME_KEY: &str = "quorate-cluster-bin";

pub(crate) fn write(introduction: &Introduction, metadata: &mut MetadataMap) {
    let mut put = |key: &'static str, id: Uuid| {
        if let Ok(text) = id.to_string().parse() {
            metadata.insert(key, text);
        }
    };
    put(FROM_KEY, introduction.from.0);
    put(CLUSTER_KEY, introduction.cluster.0);
    if let Some(host) = introduction.host {
        put(WANTED_KEY, host.0);
    }
    let mut put = |key: &'static str, text: &str| {
        metadata.insert_bin(key, MetadataValue::from_bytes(text.as_bytes()));
    };
    put(CLUSTER_NAME_KEY, &introduction.cluster_name);
    put(ADDRESS_KEY, &introduction.address.to_string());
}

/// Adds the server's advertised address to the response metadata.
pub(crate) fn write_server_address(address: &Endpoint, metadata: &mut MetadataMap) {
    metadata.insert_bin(
        ADDRESS_KEY,
        MetadataValue::from_bytes(address.to_string().as_bytes()),
    );
}

/// Returns whether the server reported an address other than `address`.
pub(crate) fn server_has_other_address(address: &Endpoint, metadata: &MetadataMap) -> bool {
    let reported = metadata
        .get_bin(ADDRESS_KEY)
        .and_then(|reported| reported.to_bytes().ok());
    reported.is_some_and(|reported| reported != address.to_string())
}

/// Returns whether the server runs a build that predates format versions.
///
/// Such a node admits any caller with the right cluster name, and would store metadata entries that it
/// cannot read. It does not state its address. Neither does release 0.1.0, but that release cannot be
/// in a cluster that was founded in the legacy format.
pub(crate) fn server_is_legacy(introduction: &Introduction, metadata: &MetadataMap) -> bool {
    is_legacy_cluster(introduction.cluster, &introduction.cluster_name)
        && metadata.get_bin(ADDRESS_KEY).is_none()
}

pub(crate) fn read(metadata: &MetadataMap) -> Result<Introduction, Status> {
    let id = |key: &str| {
        let value = metadata.get(key)?;
        Some(value.to_str().ok().and_then(|text| text.parse().ok()))
    };
    let expected = |what: &str| Status::invalid_argument(format!("expected {what}"));
    let text = |key: &str| {
        let value = metadata.get_bin(key)?.to_bytes().ok()?;
        String::from_utf8(value.to_vec()).ok()
    };
    let address = text(ADDRESS_KEY).and_then(|text| text.parse().ok());
    Ok(Introduction {
        from: id(FROM_KEY)
            .flatten()
            .map(HostId)
            .ok_or_else(|| expected("the caller's host id"))?,
        address: address.ok_or_else(|| expected("the caller's address"))?,
        cluster_name: text(CLUSTER_NAME_KEY).ok_or_else(|| expected("the cluster's name"))?,
        host: match id(WANTED_KEY) {
            None => None,
            Some(host) => Some(HostId(host.ok_or_else(|| expected("the target host id"))?)),
        },
        cluster: id(CLUSTER_KEY)
            .flatten()
            .map(ClusterId)
            .ok_or_else(|| expected("the cluster's id"))?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_types::Endpoint;

    #[test]
    fn introduction_round_trips_and_invalid_target_is_rejected() {
        for host in [None, Some(HostId(Uuid::from_u128(2)))] {
            let introduction = Introduction {
                from: HostId(Uuid::from_u128(1)),
                address: Endpoint {
                    host: "::1".to_owned(),
                    port: 7_000,
                },
                cluster_name: "größer".to_owned(),
                host,
                cluster: ClusterId(Uuid::from_u128(3)),
            };
            let mut metadata = MetadataMap::new();
            write(&introduction, &mut metadata);
            assert_eq!(read(&metadata).unwrap(), introduction);
            metadata.insert(WANTED_KEY, MetadataValue::from_static("anybody"));
            assert!(
                read(&metadata).is_err(),
                "an invalid target id must not mean any node"
            );
        }
    }
}
