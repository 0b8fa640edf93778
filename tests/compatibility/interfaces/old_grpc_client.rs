//! Decodes today's errors with the message definitions of the first release, `d5e6002`.
//!
//! There, `Error.failures` was a `map<string, string>`, and `table` and `datacenter` were not
//! `optional`. On the wire a map is a repeated message with fields 1 and 2, as `Failure` is now.

use anyhow::{Context, ensure};
use prost::Message;
use quorate_client::{ConsistencyLevel, FailureReason, RequestError, WriteType};
use quorate_tests::{Setup, proto, until, with_cluster};
use std::collections::BTreeMap;
use std::time::Duration;

/// `quorate.v1.Error` of the first release.
#[derive(Clone, PartialEq, Message)]
struct OldError {
    #[prost(uint32, tag = "1")]
    code: u32,
    #[prost(string, tag = "2")]
    message: String,
    #[prost(int32, tag = "3")]
    consistency: i32,
    #[prost(uint32, tag = "4")]
    required: u32,
    #[prost(uint32, tag = "5")]
    received: u32,
    #[prost(string, tag = "6")]
    write_type: String,
    #[prost(bool, tag = "7")]
    data_present: bool,
    #[prost(btree_map = "string, string", tag = "8")]
    failures: BTreeMap<String, String>,
    #[prost(string, tag = "9")]
    keyspace: String,
    #[prost(string, tag = "10")]
    table: String,
    #[prost(string, tag = "11")]
    datacenter: String,
}

/// `quorate.v1.StatusDetails` of the first release.
#[derive(Clone, PartialEq, Message)]
struct OldStatusDetails {
    #[prost(int32, tag = "1")]
    code: i32,
    #[prost(string, tag = "2")]
    message: String,
    #[prost(message, repeated, tag = "3")]
    details: Vec<prost_types::Any>,
}

#[test]
fn old_client_decodes_every_field_that_it_knows() -> anyhow::Result<()> {
    let level = ConsistencyLevel::Quorum;
    let failures = vec![
        ("127.0.0.2:7000".to_owned(), FailureReason::NodeDown),
        ("127.0.0.1:7000".to_owned(), FailureReason::Timeout),
    ];
    let old_failures = [
        ("127.0.0.1:7000", "TIMEOUT"),
        ("127.0.0.2:7000", "NODE_DOWN"),
    ]
    .map(|(address, reason)| (address.to_owned(), reason.to_owned()));
    let counts = OldError {
        consistency: proto::Consistency::Quorum.into(),
        required: 2,
        received: 1,
        ..OldError::default()
    };
    let cases = [
        (
            RequestError::ReadFailure {
                level,
                received: 1,
                block_for: 2,
                data_present: true,
                failures: failures.clone(),
            },
            OldError {
                code: 0x1300,
                data_present: true,
                failures: old_failures.clone().into(),
                ..counts.clone()
            },
        ),
        (
            RequestError::WriteFailure {
                level,
                received: 1,
                block_for: 2,
                write_type: WriteType::Batch,
                failures,
            },
            OldError {
                code: 0x1500,
                write_type: "BATCH".to_owned(),
                failures: old_failures.into(),
                ..counts.clone()
            },
        ),
        (
            RequestError::Unavailable {
                level,
                required: 2,
                alive: 1,
                datacenter: Some("dc1".to_owned()),
            },
            OldError {
                code: 0x1000,
                datacenter: "dc1".to_owned(),
                ..counts.clone()
            },
        ),
        (
            RequestError::ConditionalTimeout {
                level,
                received: 1,
                block_for: 2,
                contentions: 3,
                is_applied: true,
            },
            OldError {
                code: 0x1100,
                write_type: "CAS".to_owned(),
                ..counts
            },
        ),
        (
            RequestError::AlreadyExists {
                keyspace: "shop".to_owned(),
                table: Some("items".to_owned()),
            },
            OldError {
                code: 0x2400,
                keyspace: "shop".to_owned(),
                table: "items".to_owned(),
                ..OldError::default()
            },
        ),
    ];
    for (error, mut expected) in cases {
        expected.message = error.to_string();
        let bytes = proto::Error::from(&error).encode_to_vec();
        assert_eq!(OldError::decode(bytes.as_slice())?, expected);
    }
    Ok(())
}

#[test]
fn old_client_decodes_a_write_failure_from_a_node() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let node = cluster.direct(1)?;
        for statement in [
            "CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 1}",
            "CREATE TABLE shop.items (id int PRIMARY KEY)",
        ] {
            node.execute(statement, Vec::new(), proto::Consistency::One)
                .await?;
        }
        // No disk has this much free space, so the replica fails every write.
        cluster.stop(1).await?;
        cluster.set(1, &format!("disk_free_bytes_min={}", 1_u64 << 60))?;
        cluster.start(1)?;

        let request = proto::ExecuteRequest {
            statement: Some(proto::execute_request::Statement::Cql(
                "INSERT INTO shop.items (id) VALUES (1)".to_owned(),
            )),
            ..proto::ExecuteRequest::default()
        };
        let error = until(
            "the write fails on the replica",
            Duration::from_mins(1),
            async || {
                let status = node
                    .service
                    .clone()
                    .execute(request.clone())
                    .await
                    .err()
                    .context("the write succeeded")?;
                let details = OldStatusDetails::decode(status.details())?.details;
                let detail = details
                    .first()
                    .with_context(|| format!("no details in {status}"))?;
                ensure!(detail.type_url == "type.googleapis.com/quorate.v1.Error");
                let error = OldError::decode(detail.value.as_slice())?;
                ensure!(error.code == 0x1500, "{error:?}");
                Ok(error)
            },
        )
        .await?;
        assert_eq!(
            error.failures,
            BTreeMap::from([(cluster.internode_address(1)?, "DISK_FULL".to_owned())])
        );
        assert_eq!((error.required, error.received), (1, 0));
        Ok(())
    })
}
