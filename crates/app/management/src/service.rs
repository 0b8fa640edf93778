//! The admin gRPC services. Each method authorizes its caller first: with `admit_monitor` if it only reports, and with
//! `audited` otherwise.

mod admin;
mod backup;
mod consistency;
mod diagnostics;

use crate::{AdminApi, AdminError};
use futures_util::TryFutureExt;
use quorate_diagnostics::audit::AuditLog;
use quorate_engine::EngineError;
use quorate_grpc::AdminGuard;
use quorate_node::{Node, World};
use std::fmt::Debug;
use tokio::sync::{mpsc, oneshot};
use tonic::{Request, Response, Status};

type Reply<T> = Result<Response<T>, Status>;

/// An admin command that the main task must carry out.
pub enum ProcessCommand {
    /// Stops accepting requests, and replies once all data is durable.
    Drain(oneshot::Sender<Result<(), EngineError>>),
    /// Exits the process.
    End,
}

/// Implements all admin services, for [`quorate_grpc::serve`].
pub struct AdminService<W: World> {
    api: AdminApi<W>,
    guard: AdminGuard<Node<W>>,
    commands: mpsc::UnboundedSender<ProcessCommand>,
}

impl<W: World> AdminService<W> {
    /// Returns the services of `node`. Commands that affect the whole process are sent to `commands`.
    pub fn new(
        node: Node<W>,
        audit_log: Option<AuditLog>,
        commands: mpsc::UnboundedSender<ProcessCommand>,
    ) -> Self {
        let guard = AdminGuard {
            frontend: node.clone(),
            monitor_role: node.config().monitor_role.clone(),
            audit_log,
        };
        Self {
            api: AdminApi::new(node),
            guard,
            commands,
        }
    }

    fn node(&self) -> &Node<W> {
        &self.api.node
    }

    /// Calls [`AdminGuard::audited`] for a command that fails with [`AdminError`].
    fn audited<T: Debug, R, A: Future<Output = Result<R, AdminError>>>(
        &self,
        method: &'static str,
        request: Request<T>,
        run: impl FnOnce(T) -> A,
    ) -> impl Future<Output = Reply<R>> {
        self.guard
            .audited(method, request, |message| run(message).err_into())
    }

    fn send_command(&self, command: ProcessCommand) -> Result<(), AdminError> {
        self.commands
            .send(command)
            .map_err(|_| AdminError::ShuttingDown)
    }
}
