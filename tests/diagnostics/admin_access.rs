//! Every admin RPC checks the role of its caller. The RPCs come from the descriptors, so a new one is covered.

use crate::audit::{expect, json_lines};
use anyhow::{Context, ensure};
use prost::Message;
use prost_types::FileDescriptorSet;
use quorate_client::Access;
use quorate_tests::{Setup, with_cluster};
use serde_json::json;
use tonic::client::Grpc;
use tonic::service::interceptor::InterceptedService;
use tonic::{Code, Request};
use tonic_prost::ProstCodec;

/// The RPCs that the monitor role may call. All others require a superuser.
const READ_ONLY: &[&str] = &[
    "Status",
    "Ring",
    "DescribeCluster",
    "GossipInfo",
    "GetEndpoints",
    "TableStats",
    "ListPendingHints",
    "RepairStatus",
    "Movement",
    "Plan",
    "ListSnapshots",
    "ListBackups",
    "GetSchedule",
    "GetArchive",
    "ListJobs",
    "GetJob",
    "Staleness",
    "WhatIf",
    "GetReport",
];

#[test]
fn every_admin_rpc_refuses_and_audits_an_ordinary_role() -> anyhow::Result<()> {
    let setup = Setup::nodes(1)
        .with_roles()
        .set("monitor_role=monitors")
        .set("audit_log=audit.jsonl");
    with_cluster(setup, async |cluster| {
        let superuser = cluster.client().await?;
        for statement in [
            "CREATE ROLE monitors",
            "CREATE ROLE app WITH PASSWORD = 'secret' AND LOGIN = true",
            "GRANT ALL PERMISSIONS ON ALL KEYSPACES TO app",
        ] {
            superuser.execute(statement, ()).await.context(statement)?;
        }
        let access = Access::default().credentials("app", "secret")?;
        let mut client = Grpc::new(InterceptedService::new(cluster.direct(1)?.channel, access));

        let files = FileDescriptorSet::decode(quorate_proto::DESCRIPTORS)?.file;
        let services = files
            .iter()
            .flat_map(|file| &file.service)
            .filter(|service| service.name() != "Quorate");
        let mut refused = Vec::new();
        for service in services {
            for method in &service.method {
                let path = format!("/quorate.v1.{}/{}", service.name(), method.name());
                // An empty message decodes as any request type.
                let codec = ProstCodec::<(), ()>::default();
                client.ready().await?;
                let reply = client.unary(Request::new(()), path.parse()?, codec).await;
                let status = reply.err().with_context(|| format!("{path} succeeded"))?;
                let expected = if READ_ONLY.contains(&method.name()) {
                    "Only superusers and members of the role monitors are allowed to monitor nodes"
                } else {
                    "Only superusers are allowed to administer nodes"
                };
                ensure!(
                    status.code() == Code::PermissionDenied && status.message() == expected,
                    "{path}: {status}"
                );
                refused.push(method.name());
            }
        }
        ensure!(READ_ONLY.iter().all(|name| refused.contains(name)));
        cluster.stop(1).await?;

        let records = json_lines(&cluster.data_directory(1)?.join("audit.jsonl"))?;
        for name in refused {
            let fields = json!({"operation": name, "role": "app", "outcome": "denied"});
            expect(&records, 1, &fields)?;
        }
        Ok(())
    })
}
