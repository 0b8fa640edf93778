//! Tells clients which node answers, and rejects calls that are meant for another. An address does not identify a
//! node: it may be a forwarded port, or mean another machine in the client's network.

use http::{HeaderMap, HeaderValue};
use quorate_proto::{CLUSTER_ID_HEADER, HOST_ID_HEADER};
use quorate_request::Frontend;
use tonic::Status;
use uuid::Uuid;

/// Rejects a call that names another cluster or node. This precedes the login, so that the password of another
/// cluster does not count as a failed login, and therefore the error reveals nothing about this node.
pub(crate) fn check(frontend: &impl Frontend, headers: &HeaderMap) -> Result<(), Status> {
    if let Some(expected) = headers.get(CLUSTER_ID_HEADER) {
        compare(expected, frontend.metadata().cluster_id.0, "cluster")?;
    }
    if let Some(expected) = headers.get(HOST_ID_HEADER) {
        compare(expected, frontend.host_id().0, "node")?;
    }
    Ok(())
}

fn compare(expected: &HeaderValue, own: Uuid, what: &str) -> Result<(), Status> {
    let expected = Uuid::try_parse_ascii(expected.as_bytes()).map_err(|_| {
        Status::invalid_argument(format!("the ID of the expected {what} is not a UUID"))
    })?;
    // A starting node may not know its cluster yet.
    if expected == own || own.is_nil() {
        return Ok(());
    }
    Err(Status::failed_precondition(format!(
        "another {what} answers at this address"
    )))
}

/// Adds the IDs of the cluster and of this node to a response.
pub(crate) fn report(frontend: &impl Frontend, headers: &mut HeaderMap) {
    for (name, id) in [
        (CLUSTER_ID_HEADER, frontend.metadata().cluster_id.0),
        (HOST_ID_HEADER, frontend.host_id().0),
    ] {
        if !id.is_nil()
            && let Ok(value) = HeaderValue::try_from(id.to_string())
        {
            headers.insert(name, value);
        }
    }
}
