//! `accept-data-loss`: tells every recovering node to stop waiting for lost data.

use crate::connection::Service;
use crate::member::Member;
use crate::report::Report;
use crate::rpc;
use quorate_cli::terminal;
use quorate_client::{Access, proto};
use tonic::Status;
use uuid::Uuid;

/// Sends the request to the nodes that are fenced or have a corrupt file, and returns the cluster's status.
pub(crate) async fn accept(
    service: &mut Service,
    host: &str,
    access: &Access,
    lost: &[Uuid],
    corrupt_rows: bool,
) -> Result<Report, Status> {
    let request = proto::AcceptDataLossRequest {
        host_ids: rpc::bytes_of(lost),
        corrupt_rows,
    };
    let status = service
        .status(proto::StatusRequest::default())
        .await?
        .into_inner();
    let is_recovering = |condition: &String| condition == "fenced" || condition == "corrupt_file";
    let members: Vec<Member> = status
        .nodes
        .iter()
        .filter(|node| node.up && node.conditions.iter().any(is_recovering))
        .map(Member::of)
        .collect();
    if members.is_empty() {
        return Err(Status::failed_precondition(
            "no running node is fenced or has a corrupt file",
        ));
    }
    // The connected node comes first, because its advertised address may be unreachable from here.
    service.accept_data_loss(request.clone()).await?;
    // Fenced nodes wait for each other, so one failure must not keep the request from the rest.
    let mut failures = Vec::new();
    for member in members {
        let address = &member.address;
        match member.connect(host, access).await {
            Ok(mut node) => match node.accept_data_loss(request.clone()).await {
                Ok(_) => terminal::note(&format!(
                    "{address} no longer waits for the lost data; acknowledged writes may be missing"
                )),
                Err(refusal) => failures.push(format!("{address}: {}", refusal.message())),
            },
            Err(error) => failures.push(format!(
                "cannot reach {address}: {error}; repeat the command on that node"
            )),
        }
    }
    if !failures.is_empty() {
        return Err(Status::failed_precondition(failures.join("\n")));
    }
    Ok(Report::status(status, None))
}
