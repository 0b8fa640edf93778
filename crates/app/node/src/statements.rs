//! The statement layer: execution of client requests, access control, tracing and system tables.

pub(crate) mod access;
pub(crate) mod audit;
mod clients;
mod functions;
pub(crate) mod logins;
pub(crate) mod passwords;
pub(crate) mod requests;
mod size_estimates;
pub(crate) mod spans;
pub(crate) mod system_tables;
pub(crate) mod traces;

use quorate_cluster::Metadata;
use quorate_types::{Endpoint, HostId};

/// Returns a node's native protocol endpoint. It is an address even if peers know the node by a name.
fn native_of(metadata: &Metadata, host: HostId) -> Option<&Endpoint> {
    metadata.nodes.get(&host)?.native.as_ref()
}
