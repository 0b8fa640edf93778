//! The admin commands of a node.
//!
//! Start with [`AdminService`], which implements the admin gRPC services of `proto/quorate/v1`. A method authorizes its
//! caller, validates the arguments and calls a service of the [`Node`].
//!
//! [`AdminApi`] builds the reports, some of which the console also serves, and runs the longer commands. It does not
//! authorize its caller.

mod backups;
mod cluster;
mod convert;
mod error;
mod hosts;
mod jobs;
mod restore;
mod service;
mod snapshots;
mod staleness;
mod tables;
mod topology;
mod verify;
mod what_if;

pub use error::AdminError;
pub use service::{AdminService, ProcessCommand};

use quorate_node::{Node, World};

/// The reports and the longer commands of one node.
pub struct AdminApi<W: World> {
    node: Node<W>,
}

impl<W: World> AdminApi<W> {
    /// Returns the API of `node`.
    pub fn new(node: Node<W>) -> Self {
        Self { node }
    }
}
