//! `quorate serve`: starts a node from its settings, runs its servers, and shuts it down
//! gracefully.

use crate::addresses::{own_address, own_aliases};
use crate::data_directory::{self, HOST_ID_BLOB};
use crate::keyring::{Keyring, disable_core_dumps};
use crate::limits::FileBudget;
use crate::logs::{LineWriter, Logs};
use crate::metadata_renewal::renew_metadata;
use crate::monitor::{Monitor, NodeGuard};
use crate::permissions::keep_new_files_private;
use crate::settings::{Identities, KeySource, LoginSettings, Settings};
use crate::signals::stop_signal;
use crate::status::{answer_status_requests, print_stage};
use crate::telemetry::ProcessLog;
use crate::threads::Threads;
use crate::token_keys::TokenKeys;
use crate::world::{RealWorld, load_blob};
use crate::{disk_advice, first_start, memory_guard, stalled_exit, systemd, telemetry, threads};
use anyhow::Context;
use clap::Args;
use quorate_cluster::Level;
use quorate_encryption::NodeKey;
use quorate_engine::{EngineError, LogFault};
use quorate_internode::{Peers, PeersConfig, Suspicion, TransportOptions};
use quorate_management::{AdminService, ProcessCommand};
use quorate_native::NativeConfig;
use quorate_node::{Identity, Node, NodeConfig, critical_job};
use quorate_request::Memory;
use quorate_storage::{BlobStore, DiskEngine, OpenReport};
use quorate_types::{Endpoint, HostId};
use quorate_wasm::Interpreter;
use std::fs::{File, TryLockError};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::pin::{Pin, pin};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use uuid::Uuid;

/// Prefix of the line on standard output that reports that all ports are bound.
pub const LISTENING: &str = "listening at ";
/// Prefix of the line on standard output that reports the URL of the web console.
pub const CONSOLE: &str = "console at ";
/// Prefix of the line on standard output that reports that the node serves clients.
pub const SERVING: &str = "serving ";
/// Interval between checks whether a seed resolves to this node.
const SEED_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Time limit for a pod's DNS name to resolve to it. The next constant is the lookup interval.
const DNS_TIMEOUT: Duration = Duration::from_mins(2);
const DNS_INTERVAL: Duration = Duration::from_millis(250);
/// Time limit for requests to finish, and for peers and clients to disconnect, at shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);
/// Time limit for driver connections to become idle and close at shutdown.
const DRIVER_DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// The arguments of `quorate serve`.
#[derive(Args)]
pub struct ServeArgs {
    /// Path of the configuration file (TOML)
    #[arg(long, env = "QUORATE_CONFIG")]
    config: Option<PathBuf>,
    /// Set a setting, such as `memory_bytes=4GiB`. Overrides the file and the environment; may be repeated
    #[arg(long = "set", value_name = "NAME=VALUE")]
    settings: Vec<String>,
    /// Create a new cluster without waiting for unreachable seeds. Use it once, on one node only: two
    /// nodes started with this flag create two separate clusters
    #[arg(long)]
    found_cluster: bool,
    /// Replace the dead node with this host ID, as shown by `quorate admin status`. Requires an empty
    /// data directory
    #[arg(long, value_name = "HOST_ID")]
    replace: Option<Uuid>,
    /// Fetch the metadata log from the other nodes before starting. Use it if the node reports that its
    /// own copy is corrupt or was rejected. Table data is not changed
    #[arg(long)]
    renew_metadata: bool,
    /// Resolve a fork of the cluster metadata: replace this node's history with that of the node at this
    /// internode address. Discards this node's rows of the tables that the two histories define differently
    #[arg(long, value_name = "HOST:PORT")]
    adopt_metadata: Option<Endpoint>,
    /// Declare a node permanently lost, so that this node can end its fence without waiting for it.
    /// Writes that only the lost node had are not recovered. May be repeated
    #[arg(long, value_name = "HOST_ID")]
    accept_data_loss: Vec<Uuid>,
    /// Answer the status requests of `quorate dev` on standard input
    #[arg(long, hide = true)]
    report_status: bool,
}

/// Runs a node until it receives a signal or an admin command to stop.
pub fn run(args: &ServeArgs) -> anyhow::Result<ExitCode> {
    let started = Instant::now();
    let settings = Settings::load(args.config.as_deref(), std::env::vars(), &args.settings)?;
    anyhow::ensure!(
        !(settings.audit_stdout && args.report_status),
        "audit_stdout cannot be used with `quorate dev`, which reads the standard output of its nodes; set audit_log instead"
    );
    let log = telemetry::start(&settings.log_format, &settings.log_filter)?;
    keep_new_files_private();
    let files = FileBudget::allocate(
        settings.native_connections_max,
        settings.client_connections_max,
    );
    let runtime = threads::runtime()?;
    let threads = Threads::start(&runtime, settings.worker_threads())?;
    let served = runtime.block_on(serve(&settings, files, args, &threads, log, started));
    threads.stop(runtime);
    served
        .map(|()| ExitCode::SUCCESS)
        .map_err(disk_advice::add_to)
}

async fn serve(
    settings: &Settings,
    files: FileBudget,
    args: &ServeArgs,
    threads: &Threads,
    log: ProcessLog,
    started: Instant,
) -> anyhow::Result<()> {
    let monitor = Arc::new(Monitor::new(settings, args.report_status));
    if args.report_status {
        answer_status_requests(Arc::clone(&monitor)).context("cannot start the status thread")?;
    }
    // Use one signal listener for the node's whole run. A signal between two listeners would be
    // lost, and so would one before the first if this is a container's init process.
    let mut stop_signal = pin!(stop_signal());
    let Opened {
        lock: _lock,
        log_writers: _log_writers,
        node,
        node_guard: _node_guard,
        sockets,
        identities,
    } = tokio::select! {
        biased;
        () = &mut stop_signal => return Ok(()),
        opened = open(settings, files, args, &monitor, log) => opened?,
    };
    let _stall_guard = stalled_exit::watch(node.clone())?;
    threads.enable_inline_commits(&node);
    monitor.watch(&threads.cores);
    node.reports().start_sampling(monitor.clone());
    if systemd::is_enabled() {
        tokio::spawn(Arc::clone(&monitor).report_status());
    }
    let (stop, stopped) = watch::channel(false);
    let listener = quorate_internode::Listener {
        socket: sockets.internode,
        identity: identities.internode,
        secret: settings.secret(),
        connections_max: files.internode as usize,
        cores: threads.cores.clone(),
    };
    let internode = tokio::spawn(critical_job(
        &node,
        "internode server",
        quorate_internode::serve(listener, node.clone(), until(stopped.clone())),
    ));
    let memory = allocate_memory(settings, &monitor)?;
    let listener = quorate_grpc::Listener {
        socket: sockets.client,
        identity: identities.client,
        build: env!("CARGO_PKG_VERSION").to_owned(),
        connections_max: files.client as usize,
        memory: Arc::clone(&memory),
        cores: threads.cores.clone(),
    };
    let (commands, mut command_rx) = mpsc::unbounded_channel();
    // Start gRPC early: until the node serves, callers get an error that states what it is waiting
    // for.
    let client = tokio::spawn(critical_job(
        &node,
        "gRPC server",
        quorate_grpc::serve(
            listener,
            node.clone(),
            AdminService::new(node.clone(), node.world().logs().audit.clone(), commands),
            until(stopped),
        ),
    ));
    tokio::select! {
        up = node.bring_up() => up?,
        () = &mut stop_signal => {
            tracing::info!("stopped before startup was complete");
            node.reports().record_stop().await;
            return Ok(());
        }
        () = restart_during_startup(&mut command_rx) => {
            node.reports().record_stop().await;
            return Ok(());
        }
        reason = node.out_of_service() => return Err(reason.into()),
    }
    let config = NativeConfig {
        connections_max: files.native as usize,
        ..settings.native()
    };
    let listener = quorate_native::Listener {
        socket: sockets.native,
        identity: identities.native,
        config,
        memory,
        cores: threads.cores.clone(),
    };
    let (native, stop_drivers) = start_native_server(listener, &node);
    node.world()
        .logs()
        .warn_of_unknown_tables(&node.current_metadata());
    node.world()
        .logs()
        .warn_of_unknown_roles(&node.current_metadata());
    log_serving(&node, started);
    tokio::spawn(stop_drivers_after_leaving(
        node.clone(),
        stop_drivers.clone(),
    ));
    let servers = Servers {
        stop,
        internode,
        client,
        stop_drivers,
        native: Some(native),
    };
    run_until_stopped(
        &node,
        servers,
        &mut command_rx,
        stop_signal,
        settings.stop_delay(),
    )
    .await
}

/// Carries out process commands until a signal, a command or a storage failure stops the node, and
/// then shuts it down. `delay` is the time that clients get to react to the announcement.
async fn run_until_stopped(
    node: &Node<RealWorld>,
    mut servers: Servers,
    command_rx: &mut mpsc::UnboundedReceiver<ProcessCommand>,
    mut stop_signal: Pin<&mut impl Future<Output = ()>>,
    delay: Duration,
) -> anyhow::Result<()> {
    let ended = loop {
        let command = tokio::select! {
            () = &mut stop_signal => break Ok(()),
            // A closed command channel does not stop the node.
            Some(command) = command_rx.recv() => command,
            reason = node.out_of_service() => break Err(reason.into()),
        };
        let ProcessCommand::Drain(done) = command else {
            break Ok(());
        };
        // The requester may have disconnected.
        let _ = done.send(servers.drain(node, delay).await);
    };
    systemd::notify("STOPPING=1");
    if ended.is_ok() {
        node.reports().record_stop().await;
    }
    if let Err(failure) = servers.drain(node, delay).await {
        tracing::error!(%failure, "the storage engine did not shut down cleanly; the next start will replay the commit log");
    }
    servers.close().await;
    ended
}

/// Completes when an operator restarts a joining or fenced node that does not serve clients yet.
async fn restart_during_startup(command_rx: &mut mpsc::UnboundedReceiver<ProcessCommand>) {
    while let Some(command) = command_rx.recv().await {
        let ProcessCommand::Drain(done) = command else {
            return;
        };
        let reason = "the node serves no clients yet, and can be stopped without draining";
        // The requester may have disconnected.
        let _ = done.send(Err(EngineError::Io(reason.to_owned())));
    }
    std::future::pending::<()>().await;
}

/// Starts the native protocol server. Returns its task and its shutdown signal.
fn start_native_server(
    listener: quorate_native::Listener,
    node: &Node<RealWorld>,
) -> (JoinHandle<()>, watch::Sender<bool>) {
    let (stop, stopped) = watch::channel(false);
    let server = quorate_native::serve(listener, node.clone(), until(stopped));
    (tokio::spawn(critical_job(node, "CQL server", server)), stop)
}

/// Closes the native protocol server once this node has left the cluster, so that drivers move to
/// other nodes.
async fn stop_drivers_after_leaving(node: Node<RealWorld>, stop_drivers: watch::Sender<bool>) {
    node.movements().left().await;
    let _ = stop_drivers.send(true);
}

/// Creates the memory budget for clients, and starts the thread that enforces the process's memory
/// limit.
fn allocate_memory(settings: &Settings, monitor: &Arc<Monitor>) -> anyhow::Result<Arc<Memory>> {
    let budget = settings.budget();
    let engine = settings.engine()?;
    tracing::info!(
        threads = settings.worker_threads(),
        memory_mib = budget.limit >> 20,
        clients_mib = budget.clients >> 20,
        memtables_mib = budget.engine.write_buffer_bytes >> 20,
        cache_mib = budget.engine.block_cache_bytes >> 20,
        commit_log_mib = engine.log.bytes_max >> 20,
        read_threads = engine.read_threads,
        scan_threads = engine.scan_threads,
        bulk_read_threads = engine.bulk_read_threads,
        background_threads = engine.background_threads,
        "resource limits"
    );
    if let Some(warning) = budget.warning() {
        tracing::warn!("{warning}");
    }
    let memory = Memory::new(budget.clients);
    monitor.watch_memory(&memory);
    let guarded = memory_guard::spawn(budget, Arc::clone(monitor), Arc::clone(&memory));
    guarded.context("cannot start the memory monitor thread")?;
    Ok(memory)
}

/// An opened node, with its sockets and TLS identities.
struct Opened {
    node: Node<RealWorld>,
    node_guard: NodeGuard,
    sockets: Sockets,
    identities: Identities,
    lock: File,
    log_writers: Vec<LineWriter>,
}

/// Opens the node. Binds its ports first, so that they can be advertised.
async fn open(
    settings: &Settings,
    files: FileBudget,
    args: &ServeArgs,
    monitor: &Arc<Monitor>,
    log: ProcessLog,
) -> anyhow::Result<Opened> {
    let OpenDirectory {
        blobs,
        keyring,
        is_new,
        lock,
    } = open_directory(settings, args)?;
    let host_id = host_id(&blobs).await?;
    if !is_new {
        data_directory::check_table_files(settings, host_id)?;
    }
    let (logs, log_writers) = Logs::open(settings, log)?;
    let identities = settings.identities()?;
    identities
        .reload_on_change()
        .context("cannot install the SIGHUP handler")?;
    keyring
        .rotate_on_hangup()
        .context("cannot install the SIGHUP handler")?;
    monitor.watch_encryption(keyring.encryption());
    if keyring.node_key().is_some() {
        tracing::info!("encryption at rest is on");
    }
    for warning in keyring.warnings() {
        tracing::warn!("{warning}");
    }
    monitor.watch_certificates(&identities);
    let token_keys = LoginSettings(settings).token_keys()?;
    settings.warn_of_insecure_settings();
    settings.warn_of_own_certificate(identities.internode.as_ref());
    let (sockets, http) = Sockets::bind(settings).await?;
    if settings.console {
        let scheme = if identities.http.is_some() {
            "https"
        } else {
            "http"
        };
        let address = advertised(settings, &http)?;
        print_stage(CONSOLE, format_args!("{scheme}://{address}/console/"));
    }
    // Start HTTP now, so that probes report progress during the rest of startup.
    let listener = quorate_http::Listener {
        socket: http.into_std()?,
        identity: identities.http.clone(),
    };
    let pages = Arc::clone(monitor);
    quorate_http::start(listener, move |asked| Arc::clone(&pages).show(asked))
        .context("cannot start the HTTP server thread")?;
    systemd::notify("READY=1");
    let identity = Identity {
        host_id,
        internode: advertised(settings, &sockets.internode)?,
        client: advertised(settings, &sockets.client)?,
        native: Some(advertised_to_drivers(settings, &sockets.native).await?),
        datacenter: Arc::from(settings.datacenter.as_str()),
        rack: Arc::from(settings.rack.as_str()),
        build: Level::NEWEST.build(env!("CARGO_PKG_VERSION")),
    };
    let config = NodeConfig {
        found_cluster: args.found_cluster,
        adopt_metadata_from: args.adopt_metadata.clone(),
        replaces: args.replace.map(HostId),
        lost_for_good: args.accept_data_loss.iter().copied().map(HostId).collect(),
        token_verifier: token_keys.map(TokenKeys::reload_on_change),
        ..settings.node()?
    };
    let peers_config = PeersConfig {
        me: host_id,
        address: identity.internode.clone(),
        cluster_name: settings.cluster_name.clone(),
        connect_timeout: Duration::from_secs(1),
        queue_count_max: 65_536,
        queue_bytes_max: settings.budget().engine.queue_bytes,
        secret: settings.secret(),
        identity: identities.internode.clone(),
    };
    let options = TransportOptions {
        workers: settings.worker_threads(),
        optional_connections_max: files.internode as usize / 4,
        compression: settings.compression()?,
    };
    let peers = Peers::with_options(peers_config, options);
    if args.renew_metadata {
        renew_metadata(&identity, &config, &peers, &blobs, monitor).await?;
    }
    monitor.starts_step("opening data files and replaying the commit log");
    let engine = open_engine(settings, files, &blobs, host_id, keyring.node_key())?;
    let mut suspicions = peers.suspicions();
    let sandbox = settings.user_functions.then(Interpreter::default);
    let world = RealWorld::new(
        engine,
        blobs,
        crate::disk_id::disk_id(&settings.data_directory),
        peers,
        sandbox,
        settings.repositories()?,
        logs,
    );
    let seeds = config.seeds.clone();
    let node = Node::open(world, identity, config).await?;
    let node_guard = monitor.watch_node(&node);
    // Where DNS names are reassigned, another seed's name may still resolve to this node's address.
    if is_new
        && !settings.replace_same_name
        && let Ok(listens) = sockets.internode.local_addr()
    {
        tokio::spawn(report_own_aliases(node.clone(), seeds, listens));
    }
    let detector = node.clone();
    tokio::spawn(critical_job(&node, "exit detection", async move {
        while let Some(Suspicion {
            at,
            is_refused,
            is_namesake,
        }) = suspicions.recv().await
        {
            if is_namesake {
                detector.record_namesake(&at);
            } else {
                detector.suspect(&at, is_refused);
            }
        }
    }));
    Ok(Opened {
        node,
        node_guard,
        sockets,
        identities,
        lock,
        log_writers,
    })
}

/// Locks the data directory against other nodes until the returned file is closed.
fn lock_directory(directory: &Path) -> anyhow::Result<File> {
    let lock = File::open(directory)
        .with_context(|| format!("cannot open the data directory {}", directory.display()))?;
    // Some network file systems cannot lock a directory. The commit log's own lock file still applies there.
    anyhow::ensure!(
        !matches!(lock.try_lock(), Err(TryLockError::WouldBlock)),
        "the data directory {} is in use by another process; stop that process or change data_directory",
        directory.display()
    );
    Ok(lock)
}

/// A data directory that this process has locked, and whose state files it can read.
struct OpenDirectory {
    blobs: BlobStore,
    keyring: Keyring,
    /// Whether the node is new to the cluster.
    is_new: bool,
    lock: File,
}

fn open_directory(settings: &Settings, args: &ServeArgs) -> anyhow::Result<OpenDirectory> {
    let directory = &settings.data_directory;
    let key_source = KeySource::of(settings);
    let operator_keys = key_source.read()?;
    if !operator_keys.is_empty() {
        disable_core_dumps()?;
    }
    if !directory.exists() {
        let mkdir_error = std::fs::create_dir_all(directory).err();
        first_start::check(settings, mkdir_error, args.found_cluster, std::env::args())
            .inspect_err(|_| {
                // Remove the directory just created, so that the failed attempt leaves nothing
                // behind.
                let _ = std::fs::remove_dir(directory);
            })?;
    }
    let lock = lock_directory(directory)?;
    // A refused key must change nothing, not even permissions (**EN2**).
    let mut keyring = Keyring::unlock(directory, key_source, operator_keys)?;
    data_directory::claim(settings)?;
    let open = || {
        BlobStore::open(directory)
            .with_context(|| format!("cannot open the metadata files in {}", directory.display()))
    };
    let mut blobs = open()?.with_key(keyring.node_key());
    // This precedes every step that may write, including --renew-metadata.
    quorate_node::check_format(|name| load_blob(&blobs, name))?;
    if settings.replace_same_name
        && quorate_node::may_erase_data_directory(|name| load_blob(&blobs, name))
    {
        tracing::warn!(
            "this node was decommissioned and replace_same_name is set: erasing its data and joining as a new node"
        );
        settings
            .engine()?
            .erase()
            .with_context(|| format!("cannot erase the data directory {}", directory.display()))?;
        keyring.forget_node_key();
        blobs = open()?;
    }
    let is_new = !quorate_node::knows_cluster(|name| load_blob(&blobs, name));
    if is_new {
        first_start::check(settings, None, args.found_cluster, std::env::args())?;
    }
    keyring.store()?;
    Ok(OpenDirectory {
        blobs: blobs.with_key(keyring.node_key()),
        keyring,
        is_new,
        lock,
    })
}

/// The listening sockets of a node.
struct Sockets {
    internode: TcpListener,
    client: TcpListener,
    native: TcpListener,
}

impl Sockets {
    /// Binds all ports. The HTTP socket is returned separately, because its server starts first.
    async fn bind(settings: &Settings) -> anyhow::Result<(Self, TcpListener)> {
        let host = &settings.listen_address;
        let sockets = Self {
            internode: listen(host, settings.internode_port).await?,
            client: listen(host, settings.client_port).await?,
            native: listen(host, settings.native_port).await?,
        };
        let http = listen(host, settings.http_port).await?;
        print_stage(LISTENING, host);
        Ok((sockets, http))
    }
}

fn log_serving(node: &Node<RealWorld>, started: Instant) {
    let identity = node.identity();
    tracing::info!(
        host_id = %identity.host_id,
        client = %identity.client,
        native = identity.native.as_ref().map(tracing::field::display),
        internode = %identity.internode,
        after_ms = started.elapsed().as_millis() as u64,
        "serving"
    );
    let drivers = identity.native.as_ref();
    let drivers = drivers.map_or_else(String::new, |at| format!("drivers at {at}, "));
    print_stage(
        SERVING,
        format_args!("{drivers}gRPC at {}", identity.client),
    );
}

/// The node's server tasks and their shutdown signals.
struct Servers {
    /// Stops `internode` and `client`.
    stop: watch::Sender<bool>,
    internode: JoinHandle<Result<(), quorate_internode::ServeError>>,
    client: JoinHandle<Result<(), quorate_grpc::ServeError>>,
    /// Stops `native`.
    stop_drivers: watch::Sender<bool>,
    /// `None` once the node has been drained.
    native: Option<JoinHandle<()>>,
}

impl Servers {
    /// Drains the node without failing requests. Only the connections of operators and peers stay
    /// open. A second stop signal skips the waits for clients.
    async fn drain(&mut self, node: &Node<RealWorld>, delay: Duration) -> Result<(), EngineError> {
        let Some(native) = self.native.take() else {
            return Ok(());
        };
        tracing::info!("stopping");
        let (skip_waits, should_skip_waits) = watch::channel(false);
        tokio::spawn(async move {
            stop_signal().await;
            skip_waits.send_replace(true);
        });
        // 1. Announce the shutdown: peers notify their drivers, and /ready fails for load
        // balancers.
        node.announce_shutdown();
        // 2. Give clients time to react. Requests that still arrive are served.
        if node.is_serving() {
            within(delay, node.out_of_service(), &should_skip_waits).await;
        }
        // 3. CQL has no redirect message, so close each connection when it is idle, while the node
        // still serves requests.
        let _ = self.stop_drivers.send(true);
        within(DRIVER_DRAIN_TIMEOUT, native, &should_skip_waits).await;
        node.stop_serving();
        // Stop clients first, then peers, so that requests in progress still reach their replicas.
        tokio::time::sleep(Duration::from_millis(50)).await;
        node.wait_for_requests(SHUTDOWN_TIMEOUT).await;
        // 4. Peers store hints from now on, and memtables are flushed. Killing the process during
        // the flush is safe, because the commit log has the data.
        node.drain().await
    }

    /// 5. Closes the remaining connections, which are idle by now.
    async fn close(self) {
        let _ = self.stop.send(true);
        let closed = async {
            let _ = self.client.await;
            let _ = self.internode.await;
        };
        if tokio::time::timeout(SHUTDOWN_TIMEOUT, closed)
            .await
            .is_err()
        {
            tracing::debug!("closing connections that were still open at shutdown");
        }
        tracing::info!("stopped");
    }
}

/// Returns this node's host id, which is generated and persisted at its first start.
async fn host_id(blobs: &BlobStore) -> anyhow::Result<HostId> {
    if let Some(host_id) = data_directory::stored_host_id(blobs)? {
        return Ok(host_id);
    }
    let fresh = Uuid::new_v4();
    let written = blobs.persist(HOST_ID_BLOB, fresh.as_bytes().to_vec()).await;
    written.context("cannot write the file 'host-id' in the data directory")?;
    Ok(HostId(fresh))
}

async fn listen(host: &str, port: u16) -> anyhow::Result<TcpListener> {
    TcpListener::bind((host, port))
        .await
        .with_context(|| format!("cannot listen on {host}:{port}"))
}

/// Until the node serves, keeps telling it which seeds are its own aliases. Names may not resolve
/// at first.
async fn report_own_aliases(node: Node<RealWorld>, seeds: Vec<Endpoint>, listens: SocketAddr) {
    while !node.is_serving() {
        let own = own_aliases(&seeds, &node.identity().internode, listens).await;
        node.set_seed_aliases(own);
        tokio::time::sleep(SEED_CHECK_INTERVAL).await;
    }
}

/// Returns the advertised endpoint: the configured host with the port that was actually bound.
fn advertised(settings: &Settings, listener: &TcpListener) -> anyhow::Result<Endpoint> {
    let port = listener
        .local_addr()
        .context("cannot determine the address of a listening socket")?
        .port();
    Ok(Endpoint {
        host: settings.advertised().to_owned(),
        port,
    })
}

/// Returns the endpoint advertised to drivers, which need an IP address instead of a name.
async fn advertised_to_drivers(
    settings: &Settings,
    listener: &TcpListener,
) -> anyhow::Result<Endpoint> {
    let named = advertised(settings, listener)?;
    if named.socket_address().is_some() {
        return Ok(named);
    }
    if settings.replace_same_name {
        // The DNS record is updated only after the pod starts. Until then, the name may resolve to
        // the former address.
        let (listens, begun) = (listener.local_addr()?.ip(), Instant::now());
        tracing::info!(
            name = named.host,
            "waiting for DNS to resolve advertise_address to this node"
        );
        loop {
            if let Some(own) = own_address(&named, listens).await {
                return Ok(Endpoint {
                    host: own.to_string(),
                    ..named
                });
            }
            anyhow::ensure!(
                begun.elapsed() < DNS_TIMEOUT,
                "timed out waiting for advertise_address {} to resolve to this node; check its DNS record",
                named.host
            );
            tokio::time::sleep(DNS_INTERVAL).await;
        }
    }
    let mut addresses = tokio::net::lookup_host((named.host.as_str(), named.port))
        .await
        .with_context(|| format!("cannot resolve advertise_address {}", named.host))?;
    let address = addresses
        .next()
        .with_context(|| format!("advertise_address {} resolves to no IP address", named.host))?;
    Ok(Endpoint {
        host: address.ip().to_string(),
        port: named.port,
    })
}

fn open_engine(
    settings: &Settings,
    files: FileBudget,
    blobs: &BlobStore,
    host_id: HostId,
    key: Option<NodeKey>,
) -> anyhow::Result<DiskEngine> {
    let metadata = quorate_node::recorded_metadata(|name| load_blob(blobs, name))
        .context("cannot read the cluster metadata")?;
    let mut config = settings.engine()?;
    config.key = key;
    config.table_files_max = i32::try_from(files.tables).unwrap_or(i32::MAX);
    config.log.is_held = metadata.backups.archive.is_some();
    let (tables, snapshots) = (
        quorate_node::engine_tables(&metadata),
        quorate_node::engine_snapshots(&metadata),
    );
    let (engine, report) = DiskEngine::open_with_snapshots(config, &tables, &snapshots).map_err(|error| {
        let advice = if error.is_corrupt_file() {
            format!(" because its files are corrupt; move the data directory away and start with --replace {host_id} \
             to stream the data from the other replicas")
        } else if matches!(error, EngineError::Log(LogFault::Corrupt, _)) {
            " (to skip the corrupt part and fetch its writes from other replicas, start once with \
             --set commit_log_damage=skip)".to_owned()
        } else if matches!(error, EngineError::Log(LogFault::Unreadable, _)) {
            " (check the disk; to fetch the unflushed writes from other replicas, move the directory \
             commitlog away and start again)".to_owned()
        } else {
            String::new()
        };
        anyhow::Error::new(error).context(format!("cannot open the storage engine{advice}"))
    })?;
    log_report(&report);
    Ok(engine)
}

fn log_report(report: &OpenReport) {
    tracing::info!(
        replayed = report.records_replayed,
        already_durable = report.records_durable,
        skipped_for_dropped_tables = report.records_of_unknown_tables,
        took_ms = report.duration.as_millis() as u64,
        "storage engine opened; {}",
        report.guarantee
    );
    if let Some(torn) = &report.torn_tail {
        tracing::info!(
            torn,
            "discarded an incomplete write at the end of the commit log; this is normal after a crash"
        );
    }
    for damage in &report.damage {
        tracing::error!(
            damage,
            "skipped a corrupt part of the commit log; the node will fetch the lost writes from other replicas"
        );
    }
}

/// Waits for `done`, but at most for `limit`, and only until a second stop signal.
async fn within(limit: Duration, done: impl Future, should_skip_waits: &watch::Receiver<bool>) {
    tokio::select! {
        _ = done => {}
        () = tokio::time::sleep(limit) => {}
        () = until(should_skip_waits.clone()) => {}
    }
}

async fn until(mut stopped: watch::Receiver<bool>) {
    // The sender lives as long as the node serves.
    let _ = stopped.wait_for(|stopped| *stopped).await;
}
