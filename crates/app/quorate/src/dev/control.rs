//! The socket through which `quorate dev stop` and `quorate dev start` reach the process that runs a local cluster.
//!
//! It lies in Linux's abstract namespace and is named after the inode of the data directory, so it leaves no file
//! behind and does not limit the length of the directory's path. A request is two bytes: the action and the node.
//! The reply is any number of progress lines, and then the result.

use super::messages::{WAITING, say};
use crate::FAILURE;
use anyhow::{Context, anyhow, bail};
use clap::Subcommand;
use std::convert::Infallible;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::mpsc;

const STOP: u8 = b'-';
const START: u8 = b'+';
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// An action on one node of a running local cluster.
#[derive(Clone, Copy, Subcommand)]
pub(super) enum Action {
    /// Stop one node of a running local cluster
    Stop {
        /// Number of the node, starting at 1
        node: u8,
    },
    /// Start a stopped node of the local cluster again
    Start {
        /// Number of the node, starting at 1
        node: u8,
    },
}

/// An action whose client is waiting for the result.
pub(super) struct Request {
    pub(super) action: Action,
    client: UnixStream,
}

impl Request {
    pub(super) fn report_progress(&self, line: &str) {
        // A client that does not read must not block the cluster.
        let _ = self.client.try_write(format!("{line}\n").as_bytes());
    }

    pub(super) async fn reply(mut self, outcome: anyhow::Result<String>) {
        let text = outcome.unwrap_or_else(|error| format!("{FAILURE}{error:#}"));
        // The client may have been interrupted.
        let _ = self.client.write_all(text.as_bytes()).await;
    }
}

fn socket_name(directory: &Path) -> io::Result<String> {
    let metadata = std::fs::metadata(directory)?;
    Ok(format!(
        "\0quorate-dev-{}-{}",
        metadata.dev(),
        metadata.ino()
    ))
}

/// The server side of the socket.
pub(super) struct Listener {
    socket: UnixListener,
    /// The user who runs the cluster. Abstract sockets have no permissions of their own.
    owner: u32,
    /// Keeps the inode from being reused if the directory is deleted.
    _directory: File,
}

impl Listener {
    /// Opens the socket. Returns `None` if a process runs a cluster in `directory`, even one whose nodes are stopped.
    pub(super) fn bind(directory: &Path) -> anyhow::Result<Option<Self>> {
        let socket = match socket_name(directory).and_then(UnixListener::bind) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => return Ok(None),
            result => result.context("cannot open the control socket of the local cluster")?,
        };
        Ok(Some(Self {
            socket,
            owner: UnixStream::pair()?.0.peer_cred()?.uid(),
            _directory: File::open(directory)
                .with_context(|| format!("cannot open {}", directory.display()))?,
        }))
    }

    /// Passes each request to the queue of its node. Returns only if the socket fails.
    pub(super) async fn dispatch(
        &self,
        queues: &[mpsc::Sender<Request>],
    ) -> anyhow::Result<Infallible> {
        loop {
            let (mut client, _) = self.socket.accept().await?;
            let mut bytes = [0; 2];
            let read = tokio::time::timeout(REQUEST_TIMEOUT, client.read_exact(&mut bytes));
            let (action, node) = match (read.await, bytes) {
                (Ok(Ok(_)), [STOP, node]) => (Action::Stop { node }, node),
                (Ok(Ok(_)), [START, node]) => (Action::Start { node }, node),
                _ => continue,
            };
            let user = client.peer_cred().map(|peer| peer.uid());
            let request = Request { action, client };
            let queue = usize::from(node)
                .checked_sub(1)
                .and_then(|index| queues.get(index));
            let refusal = match queue {
                _ if !user.is_ok_and(|user| user == self.owner || user == 0) => {
                    anyhow!("the local cluster belongs to another user")
                }
                None => anyhow!(
                    "there is no node {node}: the local cluster has nodes 1 to {}",
                    queues.len()
                ),
                Some(queue) => match queue.try_reserve() {
                    Ok(permit) => {
                        permit.send(request);
                        continue;
                    }
                    Err(_) => anyhow!("node {node} is still starting or stopping"),
                },
            };
            request.reply(Err(refusal)).await;
        }
    }
}

/// Has the cluster in `directory` carry out an action, and returns its report.
pub(super) async fn send(directory: &Path, action: Action) -> anyhow::Result<String> {
    let Ok(mut server) = connect(directory).await else {
        bail!(
            "no local cluster is running in {}: run this command in the directory where you started `quorate dev`, or set --data-directory",
            directory.display()
        );
    };
    let request = match action {
        Action::Stop { node } => [STOP, node],
        Action::Start { node } => [START, node],
    };
    server.write_all(&request).await?;
    let mut reply = String::new();
    let mut server = BufReader::new(server);
    while server.read_line(&mut reply).await? > 0 {
        if reply.starts_with(WAITING) {
            say(reply.trim_end());
            reply.clear();
        }
    }
    match reply.strip_prefix(FAILURE) {
        Some(error) => bail!("{error}"),
        None if reply.is_empty() => bail!("the local cluster has exited"),
        None => Ok(reply),
    }
}

async fn connect(directory: &Path) -> io::Result<UnixStream> {
    UnixStream::connect(socket_name(directory)?).await
}
