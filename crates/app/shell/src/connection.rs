//! The connection to the cluster. It is opened on first use, and shared with tab completion.

use crate::args::ShellArgs;
use arc_swap::ArcSwapOption;
use quorate_client::{Access, Client, ClientError, ClusterView, HostId};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;

/// A lazily opened connection and its settings.
pub(crate) struct Connection {
    contact_points: Vec<String>,
    keyspace: Option<String>,
    connect_timeout: Duration,
    request_timeout: Duration,
    /// Held while connecting.
    access: Mutex<Access>,
    /// The role to log in as.
    role: ArcSwapOption<String>,
    connected: ArcSwapOption<Connected>,
}

/// A connected client and the coordinator that it must use.
struct Connected {
    client: Client,
    /// The contact point's node, or `None` if several contact points were given.
    node: Option<HostId>,
    /// The contact point that answered. Its node may advertise another address.
    address: Option<String>,
}

impl Connection {
    pub(crate) fn new(args: &ShellArgs, access: Access) -> Self {
        Self {
            contact_points: args.contact_points(),
            keyspace: args.keyspace.clone(),
            connect_timeout: args.connect_timeout,
            request_timeout: args.request_timeout,
            access: Mutex::new(access),
            role: ArcSwapOption::new(args.access.username.clone().map(Arc::new)),
            connected: ArcSwapOption::empty(),
        }
    }

    /// Returns the client, connecting first if necessary.
    pub(crate) async fn client(&self) -> Result<Client, ClientError> {
        if let Some(client) = self.current() {
            return Ok(client);
        }
        let access = self.access.lock().await;
        match self.current() {
            Some(client) => Ok(client),
            None => self.connect(&access).await,
        }
    }

    /// Reconnects as another role. On failure, the existing connection and role stay in use.
    pub(crate) async fn log_in(&self, role: &str, password: &str) -> Result<(), ClientError> {
        let mut access = self.access.lock().await;
        let other = access.clone().credentials(role, password)?;
        self.connect(&other).await?;
        *access = other;
        self.role.store(Some(Arc::new(role.to_owned())));
        Ok(())
    }

    /// Returns the client if it is already connected.
    pub(crate) fn current(&self) -> Option<Client> {
        let connected = self.connected.load();
        connected.as_ref().map(|connected| connected.client.clone())
    }

    /// Returns the current role, or `None` if the shell has not logged in.
    pub(crate) fn role(&self) -> Option<Arc<String>> {
        self.role.load_full()
    }

    /// Returns the node that coordinates all statements, if exactly one contact point was given.
    pub(crate) fn node(&self) -> Option<HostId> {
        self.connected.load().as_ref()?.node
    }

    /// Returns the address of the connected node, or an empty string if it is unknown.
    pub(crate) fn address(&self) -> String {
        let Some(connected) = self.connected.load_full() else {
            return String::new();
        };
        match connected.node {
            Some(_) => connected.address.clone(),
            // With several contact points, use the node that supplies the cluster view.
            None => connected.client.contact_address(),
        }
        .unwrap_or_default()
    }

    /// Returns the current cluster view, if connected.
    pub(crate) fn view(&self) -> Option<Arc<ClusterView>> {
        self.current().map(|client| client.cluster())
    }

    /// Returns the keyspace for unqualified names.
    pub(crate) fn keyspace(&self) -> Option<String> {
        match self.current() {
            Some(client) => client.keyspace(),
            None => self.keyspace.clone(),
        }
    }

    /// Moves to the node that the only contact point leads to now, as a load balancer's does after a failure. Returns
    /// that node's address if it is another one.
    pub(crate) async fn follow_contact_point(&self) -> Option<String> {
        let access = self.access.lock().await;
        let connected = self.connected.load_full()?;
        let previous = connected.node?;
        let view = self.open(&access).await.ok()?.cluster();
        let node = view.node(view.host_id.filter(|node| *node != previous)?)?;
        self.connected.store(Some(Arc::new(Connected {
            client: connected.client.clone(),
            node: Some(node.host_id),
            address: connected.address.clone(),
        })));
        Some(node.address.clone())
    }

    /// Opens a client, and checks that it has reached the same cluster as the earlier ones.
    async fn open(&self, access: &Access) -> Result<Client, ClientError> {
        let client = Client::builder()
            .contact_points(self.contact_points.iter().cloned())
            .access(access.clone())
            .connect_timeout(self.connect_timeout)
            .request_timeout(self.request_timeout)
            .build()
            .await?;
        // Host IDs are random, so different clusters have none in common.
        let view = client.cluster();
        if let Some(known) = self.view()
            && !view
                .nodes
                .iter()
                .any(|node| known.node(node.host_id).is_some())
        {
            let address = client.contact_address().unwrap_or_default();
            let reason = "another cluster answers at this address".to_owned();
            return Err(ClientError::NoHostAvailable {
                tried: vec![(address, reason)],
            });
        }
        Ok(client)
    }

    async fn connect(&self, access: &Access) -> Result<Client, ClientError> {
        let client = self.open(access).await?;
        if let Some(keyspace) = self.keyspace() {
            client.use_keyspace(&keyspace).await?;
        }
        let is_one = self.contact_points.len() == 1;
        let node = client.cluster().host_id.filter(|_| is_one);
        let connected = Connected {
            client: client.clone(),
            node,
            address: client.contact_address(),
        };
        self.connected.store(Some(Arc::new(connected)));
        Ok(client)
    }
}
