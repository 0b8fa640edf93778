//! `quorate serve`: one node, from its settings to a clean end.

use crate::limits::Files;
use crate::missing;
use crate::monitor::Monitor;
use crate::monitor::Watching;
use crate::names::own_address;
use crate::names::own_names;
use crate::notify;
use crate::operator::NodeOperator;
use crate::operator::Order;
use crate::private::keep_new_files_private;
use crate::private::make_private;
use crate::renew::renew_metadata;
use crate::settings::Identities;
use crate::settings::Settings;
use crate::telemetry;
use crate::threads;
use crate::threads::Threads;
use crate::world::RealWorld;
use crate::world::load_blob;
use anyhow::Context;
use clap::Args;
use quorate_cluster::Level;
use quorate_engine::EngineError;
use quorate_internode::Doubt;
use quorate_internode::Peers;
use quorate_internode::PeersConfig;
use quorate_native::NativeConfig;
use quorate_node::Identity;
use quorate_node::Node;
use quorate_node::NodeConfig;
use quorate_request::Memory;
use quorate_storage::BlobStore;
use quorate_storage::DiskEngine;
use quorate_storage::OpenReport;
use quorate_types::Endpoint;
use quorate_types::HostId;
use quorate_wasm::Interpreter;
use std::fmt::Display;
use std::fs::File;
use std::fs::TryLockError;
use std::io::Write;
use std::net::SocketAddr;
use std::path::Path;
use std::path::PathBuf;
use std::pin::pin;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use std::time::Instant;
use tokio::net::TcpListener;
use tokio::signal::unix::SignalKind;
use tokio::signal::unix::signal;
use tokio::sync::mpsc;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use uuid::Uuid;

/// The blob with this node's host id.
const HOST_ID_BLOB: &str = "host-id";
/// What a node says on standard output when nobody else can have its ports any more.
pub(crate) const LISTENING: &str = "listening at ";
/// What it says there when it serves clients.
pub(crate) const SERVING: &str = "serving ";
/// Between two looks whether a seed is this node itself.
const LOOK_INTERVAL: Duration = Duration::from_secs(2);
/// How long it may take until a pod's name leads to it, and how often that is looked up.
const NAMED_WITHIN: Duration = Duration::from_mins(2);
const NAME_INTERVAL: Duration = Duration::from_millis(250);
/// How long peers and clients may take to notice the end of their calls.
const GOODBYE: Duration = Duration::from_secs(5);
/// How long connections of drivers may take to have a quiet moment.
const QUIET_WITHIN: Duration = Duration::from_secs(10);

/// What a node is started with.
#[derive(Args)]
pub(crate) struct ServeArgs {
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
    /// Declare a node permanently lost, so that this node can end its fence without waiting for it.
    /// Writes that only the lost node had are not recovered. May be repeated
    #[arg(long, value_name = "HOST_ID")]
    accept_data_loss: Vec<Uuid>,
}

/// Runs a node until it is told to stop.
pub(crate) fn run(args: &ServeArgs) -> anyhow::Result<ExitCode> {
    let started = Instant::now();
    let settings = Settings::load(args.config.as_deref(), std::env::vars(), &args.settings)?;
    telemetry::start(&settings.log_format, &settings.log_filter)?;
    keep_new_files_private();
    let files = Files::deal_out(
        settings.native_connections_max,
        settings.client_connections_max,
    );
    let runtime = threads::runtime()?;
    let threads = Threads::start(&runtime, settings.worker_threads())?;
    let served = runtime.block_on(serve(&settings, files, args, &threads, started));
    threads.stop(runtime);
    served.map(|()| ExitCode::SUCCESS)
}

async fn serve(
    settings: &Settings,
    files: Files,
    args: &ServeArgs,
    threads: &Threads,
    started: Instant,
) -> anyhow::Result<()> {
    let monitor = Arc::new(Monitor::new(settings));
    // One listener for the node's whole life: a signal between two would be lost, and to the first process of a container also
    // one that comes before.
    let mut told_to_stop = pin!(told_to_stop());
    let Opened {
        lock: _lock,
        node,
        watching: _watching,
        sockets,
        identities,
    } = tokio::select! {
        biased;
        () = &mut told_to_stop => return Ok(()),
        opened = open(settings, files, args, &monitor) => opened?,
    };
    threads.take_turns(node.engine());
    monitor.watch(&threads.cores);
    if notify::is_wanted() {
        tokio::spawn(Arc::clone(&monitor).tell_state());
    }
    let (stop, stopped) = watch::channel(false);
    let listener = quorate_internode::Listener {
        socket: sockets.internode,
        identity: identities.internode,
        secret: settings.secret(),
        connections_max: files.internode as usize,
        cores: threads.cores.clone(),
    };
    let internode = tokio::spawn(quorate_internode::serve(
        listener,
        node.clone(),
        until(stopped.clone()),
    ));
    let memory = deal_out_memory(settings, &monitor)?;
    let listener = quorate_grpc::Listener {
        socket: sockets.client,
        identity: identities.client,
        build: env!("CARGO_PKG_VERSION").to_owned(),
        connections_max: files.client as usize,
        memory: Arc::clone(&memory),
        cores: threads.cores.clone(),
    };
    let (orders, mut ordered) = mpsc::unbounded_channel();
    // Until the node serves, whoever asks is told what it waits for.
    let client = tokio::spawn(quorate_grpc::serve(
        listener,
        node.clone(),
        NodeOperator(node.clone(), orders),
        until(stopped),
    ));
    tokio::select! {
        up = node.bring_up() => up?,
        () = &mut told_to_stop => {
            tracing::info!("stopped before startup was complete");
            return Ok(());
        }
        reason = node.out_of_service() => return Err(cannot_write(&reason)),
    }
    let (stop_drivers, drivers_stopped) = watch::channel(false);
    let listener = quorate_native::Listener {
        socket: sockets.native,
        identity: identities.native,
        config: NativeConfig {
            connections_max: files.native as usize,
            ..settings.native()
        },
        memory,
        cores: threads.cores.clone(),
    };
    let native = tokio::spawn(quorate_native::serve(
        listener,
        node.clone(),
        until(drivers_stopped),
    ));
    log_serving(&node, started);
    let (leaving, farewell) = (node.clone(), stop_drivers.clone());
    tokio::spawn(async move {
        leaving.left().await;
        let _ = farewell.send(true);
    });
    let mut servers = Servers {
        stop,
        internode,
        client,
        stop_drivers,
        native: Some(native),
    };
    let delay = settings.stop_delay();
    let ended = loop {
        let order = tokio::select! {
            () = &mut told_to_stop => break Ok(()),
            // Without operators it goes on.
            Some(order) = ordered.recv() => order,
            reason = node.out_of_service() => break Err(cannot_write(&reason)),
        };
        let Order::Drain(done) = order else {
            break Ok(());
        };
        // Whoever wanted it may have gone.
        let _ = done.send(servers.quiet(&node, delay).await);
    };
    notify::tell("STOPPING=1");
    if let Err(failure) = servers.quiet(&node, delay).await {
        tracing::error!(%failure, "the storage engine did not shut down cleanly; the next start will replay the commit log");
    }
    servers.close().await;
    ended
}

/// Gives what clients may hold; the limit is guarded from now on.
fn deal_out_memory(settings: &Settings, monitor: &Arc<Monitor>) -> anyhow::Result<Arc<Memory>> {
    let budget = settings.budget();
    tracing::info!(
        threads = settings.worker_threads(),
        memory_mib = budget.limit >> 20,
        clients_mib = budget.clients >> 20,
        memtables_mib = budget.engine.write_buffer_bytes >> 20,
        cache_mib = budget.engine.block_cache_bytes >> 20,
        "resource limits"
    );
    let memory = Memory::new(budget.clients);
    monitor.watch_memory(&memory);
    let guarded = budget.guard(Arc::clone(monitor), Arc::clone(&memory));
    guarded.context("cannot start the memory monitor thread")?;
    Ok(memory)
}

/// Only a start tells what the disk holds: whoever runs this process starts it again.
fn cannot_write(reason: &str) -> anyhow::Error {
    anyhow::anyhow!("the node stopped because it can no longer write: {reason}")
}

/// A node that is open, and what it will serve with.
struct Opened {
    node: Node<RealWorld>,
    watching: Watching,
    sockets: Sockets,
    identities: Identities,
    lock: File,
}

/// Opens the node, with its ports taken: others may be told of them.
async fn open(
    settings: &Settings,
    files: Files,
    args: &ServeArgs,
    monitor: &Arc<Monitor>,
) -> anyhow::Result<Opened> {
    let (blobs, is_new, lock) = open_blobs(settings, args)?;
    let host_id = host_id(&blobs).await?;
    // It would count for quorums with rows that it has acknowledged and does not have.
    anyhow::ensure!(
        is_new || settings.engine()?.has_tables(),
        "this node's table files are missing from {}/rocksdb; restore the whole data directory from a single backup, or empty it and start with --replace {host_id} \
         to stream the data from the other replicas",
        settings.data_directory.display()
    );
    let identities = settings.identities()?;
    identities
        .keep_current()
        .context("cannot install the SIGHUP handler")?;
    monitor.watch_certificates(&identities);
    settings.warn_of_open_doors();
    settings.warn_of_own_certificate(identities.internode.as_ref());
    let (sockets, http) = Sockets::bind(settings).await?;
    // From here on somebody says how far this node is, whatever it waits for.
    let listener = quorate_http::Listener {
        socket: http.into_std()?,
        identity: identities.http.clone(),
    };
    let pages = Arc::clone(monitor);
    quorate_http::start(listener, move |asked| Arc::clone(&pages).show(asked))
        .context("cannot start the HTTP server thread")?;
    notify::tell("READY=1");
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
        replaces: args.replace.map(HostId),
        lost_for_good: args.accept_data_loss.iter().copied().map(HostId).collect(),
        ..settings.node()?
    };
    let peers = Peers::new(PeersConfig {
        me: host_id,
        address: identity.internode.clone(),
        cluster_name: settings.cluster_name.clone(),
        connect_timeout: Duration::from_secs(1),
        queue_count_max: 65_536,
        queue_bytes_max: settings.budget().engine.queue_bytes,
        secret: settings.secret(),
        identity: identities.internode.clone(),
    });
    monitor.opens_files();
    if args.renew_metadata {
        renew_metadata(&identity, &config, &peers, &blobs).await?;
    }
    let engine = open_engine(settings, files, &blobs, host_id)?;
    let mut doubts = peers.doubts();
    let sandbox = settings.user_functions.then(Interpreter::default);
    let world = RealWorld::new(engine, blobs, peers, sandbox);
    let seeds = config.seeds.clone();
    let node = Node::open(world, identity, config).await?;
    let watching = monitor.watch_node(&node);
    // Where names are dealt out, that of another seed may still lead to this node's address.
    if is_new
        && !settings.replace_same_name
        && let Ok(listens) = sockets.internode.local_addr()
    {
        tokio::spawn(tell_own_names(node.clone(), seeds, listens));
    }
    let doubting = node.clone();
    tokio::spawn(async move {
        while let Some(Doubt { at, is_refused }) = doubts.recv().await {
            doubting.doubt(&at, is_refused);
        }
    });
    Ok(Opened {
        node,
        watching,
        sockets,
        identities,
        lock,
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

/// Returns the blob store, whether the node is new to the cluster, and the lock of the data directory.
fn open_blobs(settings: &Settings, args: &ServeArgs) -> anyhow::Result<(BlobStore, bool, File)> {
    let directory = &settings.data_directory;
    if !directory.exists() {
        let unmade = std::fs::create_dir_all(directory).err();
        missing::check(settings, unmade, args.found_cluster, std::env::args()).inspect_err(
            |_| {
                // Whoever starts it somewhere else finds nothing of this try.
                let _ = std::fs::remove_dir(directory);
            },
        )?;
    }
    let lock = lock_directory(directory)?;
    make_private(&settings.data_directory).with_context(|| {
        format!(
            "cannot check the file permissions in {}",
            directory.display()
        )
    })?;
    let open = || {
        BlobStore::open(directory)
            .with_context(|| format!("cannot open the metadata files in {}", directory.display()))
    };
    let mut blobs = open()?;
    // This precedes every step that may write, including --renew-metadata.
    quorate_node::check_format(|name| load_blob(&blobs, name))?;
    if settings.replace_same_name && quorate_node::may_start_anew(|name| load_blob(&blobs, name)) {
        tracing::warn!(
            "this node was decommissioned and replace_same_name is set: erasing its data and joining as a new node"
        );
        settings
            .engine()?
            .erase()
            .with_context(|| format!("cannot erase the data directory {}", directory.display()))?;
        blobs = open()?;
    }
    let is_new = !quorate_node::knows_cluster(|name| load_blob(&blobs, name));
    if is_new {
        missing::check(settings, None, args.found_cluster, std::env::args())?;
    }
    Ok((blobs, is_new, lock))
}

/// The ports of a node.
struct Sockets {
    internode: TcpListener,
    client: TcpListener,
    native: TcpListener,
}

impl Sockets {
    /// These, and the one for monitoring, which answers from now on.
    async fn bind(settings: &Settings) -> anyhow::Result<(Self, TcpListener)> {
        let host = &settings.listen_address;
        let sockets = Self {
            internode: listen(host, settings.internode_port).await?,
            client: listen(host, settings.client_port).await?,
            native: listen(host, settings.native_port).await?,
        };
        let http = listen(host, settings.http_port).await?;
        say(LISTENING, host);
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
    say(
        SERVING,
        format_args!("{drivers}gRPC at {}", identity.client),
    );
}

/// Tells whoever started this process how far it is. Logs are no place for it: they can be filtered,
/// and have more than one format.
fn say(stage: &str, place: impl Display) {
    // There may be nobody to hear it.
    let _ = writeln!(std::io::stdout(), "{stage}{place}");
}

/// What a node answers with, and how each is told to end.
struct Servers {
    /// Ends `internode` and `client`.
    stop: watch::Sender<bool>,
    internode: JoinHandle<Result<(), quorate_internode::ServeError>>,
    client: JoinHandle<Result<(), quorate_grpc::ServeError>>,
    /// Ends `native`.
    stop_drivers: watch::Sender<bool>,
    /// `None` once it has ended, and everything is durable.
    native: Option<JoinHandle<()>>,
}

impl Servers {
    /// Ends everything but the connections of operators and peers, so that no request fails. Whoever tells the node to stop once
    /// more has no patience with clients.
    async fn quiet(&mut self, node: &Node<RealWorld>, delay: Duration) -> Result<(), EngineError> {
        let Some(native) = self.native.take() else {
            return Ok(());
        };
        tracing::info!("stopping");
        let (hurry, hurried) = watch::channel(false);
        tokio::spawn(async move {
            told_to_stop().await;
            hurry.send_replace(true);
        });
        // 1. Nobody new is to come: peers tell their drivers, /ready tells whoever distributes clients.
        node.announce_end();
        // 2. They need a while to hear of it. What comes even so is served.
        if node.is_serving() {
            within(delay, node.out_of_service(), &hurried).await;
        }
        // 3. CQL has no word for "go elsewhere": connections are closed, each in a quiet moment, while
        // the node still answers.
        let _ = self.stop_drivers.send(true);
        within(QUIET_WITHIN, native, &hurried).await;
        node.stop_serving();
        // Clients are told first, then peers: what clients have begun still reaches its replicas.
        tokio::time::sleep(Duration::from_millis(50)).await;
        node.wait_for_requests(GOODBYE).await;
        // 4. Peers keep hints from now on, and what is in memory goes to files. Whoever cannot wait for that may kill the process:
        // the log has it.
        node.drain().await
    }

    /// 5. Ends what is left: connections on which nothing is said any more.
    async fn close(self) {
        let _ = self.stop.send(true);
        let goodbye = async {
            let _ = self.client.await;
            let _ = self.internode.await;
        };
        if tokio::time::timeout(GOODBYE, goodbye).await.is_err() {
            tracing::debug!("closing connections that were still open at shutdown");
        }
        tracing::info!("stopped");
    }
}

/// This node's identity: made at its first start, kept for ever.
async fn host_id(blobs: &BlobStore) -> anyhow::Result<HostId> {
    if let Some(bytes) = blobs
        .load(HOST_ID_BLOB)
        .context("cannot read the file 'host-id' in the data directory")?
    {
        return Ok(HostId(
            Uuid::from_slice(&bytes)
                .context("the file 'host-id' in the data directory is corrupt")?,
        ));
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

/// Tells a node that looks for its cluster which of the seeds are itself. Names may lead nowhere at first.
async fn tell_own_names(node: Node<RealWorld>, seeds: Vec<Endpoint>, listens: SocketAddr) {
    while !node.is_serving() {
        let own = own_names(&seeds, &node.identity().internode, listens).await;
        node.is_also_called(own);
        tokio::time::sleep(LOOK_INTERVAL).await;
    }
}

/// What others are told: the configured host with the port that was really taken.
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

/// Drivers are told addresses, not names.
async fn advertised_to_drivers(
    settings: &Settings,
    listener: &TcpListener,
) -> anyhow::Result<Endpoint> {
    let named = advertised(settings, listener)?;
    if named.socket_address().is_some() {
        return Ok(named);
    }
    if settings.replace_same_name {
        // Whoever deals out names does so after the start; until then this one may lead to where it was before.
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
                begun.elapsed() < NAMED_WITHIN,
                "timed out waiting for advertise_address {} to resolve to this node; check its DNS record",
                named.host
            );
            tokio::time::sleep(NAME_INTERVAL).await;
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
    files: Files,
    blobs: &BlobStore,
    host_id: HostId,
) -> anyhow::Result<DiskEngine> {
    let tables = quorate_node::recorded_tables(|name| load_blob(blobs, name))
        .map_err(anyhow::Error::msg)
        .context("cannot read the cluster metadata")?;
    let mut config = settings.engine()?;
    config.table_files_max = i32::try_from(files.tables).unwrap_or(i32::MAX);
    let (engine, report) = DiskEngine::open(config, &tables).map_err(|error| {
        let advice = if error.to_string().contains("Corruption") {
            format!(" because its files are corrupt; move the data directory away and start with --replace {host_id} \
             to stream the data from the other replicas")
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

/// Waits for something at most so long, and no longer once somebody is in a hurry.
async fn within(most: Duration, done: impl Future, hurried: &watch::Receiver<bool>) {
    tokio::select! {
        _ = done => {}
        () = tokio::time::sleep(most) => {}
        () = until(hurried.clone()) => {}
    }
}

async fn until(mut stopped: watch::Receiver<bool>) {
    // The sender lives as long as the node serves.
    let _ = stopped.wait_for(|stopped| *stopped).await;
}

/// Completes at SIGTERM or SIGINT.
pub(crate) async fn told_to_stop() {
    let (Ok(mut terminate), Ok(mut interrupt)) = (
        signal(SignalKind::terminate()),
        signal(SignalKind::interrupt()),
    ) else {
        tracing::error!(
            "cannot install the SIGTERM and SIGINT handlers; only SIGKILL can stop this process"
        );
        return std::future::pending().await;
    };
    tokio::select! {
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
}
