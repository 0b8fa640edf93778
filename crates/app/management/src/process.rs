//! Commands that affect the whole process. The task that owns the servers carries them out.

use crate::{AdminApi, AdminError};
use quorate_engine::EngineError;
use quorate_node::World;
use tokio::sync::oneshot;

/// An admin command that the main task must carry out.
pub enum ProcessCommand {
    /// Stops accepting requests, and replies once all data is durable.
    Drain(oneshot::Sender<Result<(), EngineError>>),
    /// Exits the process.
    End,
}

impl<W: World> AdminApi<W> {
    /// Stops serving clients and makes all data durable, so that the process can be stopped.
    pub async fn drain(&self) -> Result<(), AdminError> {
        let (done, reply) = oneshot::channel();
        self.send_command(ProcessCommand::Drain(done))?;
        let drained = reply.await.map_err(|_| AdminError::ShuttingDown)?;
        Ok(drained?)
    }

    /// Makes the process exit shortly, so that its supervisor restarts it.
    pub fn restart(&self) -> Result<(), AdminError> {
        // Announce first, so that readiness checks fail from now on.
        self.node.announce_shutdown();
        self.send_command(ProcessCommand::End)
    }

    fn send_command(&self, command: ProcessCommand) -> Result<(), AdminError> {
        self.commands
            .send(command)
            .map_err(|_| AdminError::ShuttingDown)
    }
}
