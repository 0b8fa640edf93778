//! The pages of the HTTP port: liveness and readiness probes, the version, and metrics. Also
//! reports the node's status to systemd.

mod disk_usage;
mod process;

use crate::settings::{Identities, Settings};
use crate::world::RealWorld;
use crate::{monitoring, systemd};
use quorate_cluster::Level;
use quorate_console::Console;
use quorate_diagnostics::{Encryption, Supervisor};
use quorate_http::{HttpRequest, Page, StatusCode, header};
use quorate_net::{Cores, Identity};
use quorate_node::metrics::Samples;
use quorate_node::{Condition, Node};
use quorate_request::Memory;
use quorate_types::RequestError;
use quorate_types::sync::lock;
use std::path::PathBuf;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::{Duration, Instant, SystemTime};
use tokio::runtime::{Handle, RuntimeMetrics};

/// Time after which a stalled worker thread, or low memory, fails the liveness probe. It is long
/// because waiting for the disk may take minutes, and a restart would not fix that.
const STALL_TIMEOUT: Duration = Duration::from_mins(10);
/// Time for which the rendered metrics are cached.
const METRICS_CACHE_TTL: Duration = Duration::from_secs(1);
/// Interval between checks for a status change to report to systemd.
const STATE_INTERVAL: Duration = Duration::from_secs(1);
/// The index page.
const PAGES: &str = "\
/console/                   web console
/live                       liveness check: 503 if the process needs a restart
/ready                      readiness check: 200 if the node is serving and the next node may be restarted
/version                    version of the running build
/metrics                    metrics in the Prometheus format
/monitoring/alerts.yaml     Prometheus alert rules
/monitoring/dashboard.json  Grafana dashboard
";

/// The process state behind the probes and metrics. Filled in as startup proceeds.
pub(crate) struct Monitor {
    data_directory: PathBuf,
    memory_limit: usize,
    cache_capacity: usize,
    /// Number of seconds for which memory has been low.
    pub(crate) low_memory_seconds: AtomicU64,
    requires_login: bool,
    console: Option<Console>,
    /// The TLS identities, each with its metric label.
    certificates: OnceLock<[(&'static str, Option<Identity>); 2]>,
    encryption: OnceLock<Encryption>,
    workers: OnceLock<Vec<RuntimeMetrics>>,
    cpu_waits: Arc<process::CpuWaits>,
    disk_usage: disk_usage::UsageMeter,
    supervisor: Supervisor,
    started: Instant,
    started_at: SystemTime,
    stage: Mutex<Stage>,
    memory: OnceLock<Arc<Memory>>,
    /// The last heartbeat of each worker thread, in seconds since startup.
    heartbeats: OnceLock<Vec<Arc<AtomicU64>>>,
    metrics_text: Mutex<Option<(Instant, String)>>,
}

/// The lifecycle stage of the process.
enum Stage {
    /// Starting, with a description of the current step.
    Opening(String),
    Open(Node<RealWorld>),
    Over,
}

/// Makes the monitor release the node when dropped, so that the node's files can be closed.
pub(crate) struct NodeGuard(Arc<Monitor>);

impl Drop for NodeGuard {
    fn drop(&mut self) {
        *self.0.stage() = Stage::Over;
    }
}

impl Monitor {
    /// Locks the stage. Nothing panics while the lock is held.
    fn stage(&self) -> MutexGuard<'_, Stage> {
        lock(&self.stage)
    }

    /// Creates the monitor. `is_dev` tells whether `quorate dev` has started the process.
    pub(crate) fn new(settings: &Settings, is_dev: bool) -> Self {
        Self {
            supervisor: process::supervisor(is_dev),
            cpu_waits: Arc::default(),
            disk_usage: disk_usage::UsageMeter::default(),
            data_directory: settings.data_directory.clone(),
            memory_limit: settings.budget().limit,
            cache_capacity: settings.budget().engine.block_cache_bytes,
            low_memory_seconds: AtomicU64::new(0),
            requires_login: settings.metrics_login,
            console: settings.console.then(|| {
                Console::new(settings.console_plaintext, settings.console_proxies.clone())
            }),
            certificates: OnceLock::new(),
            encryption: OnceLock::new(),
            workers: OnceLock::new(),
            started: Instant::now(),
            started_at: SystemTime::now(),
            stage: Mutex::new(Stage::Opening(
                "starting: resolving this node's address".to_owned(),
            )),
            memory: OnceLock::new(),
            heartbeats: OnceLock::new(),
            metrics_text: Mutex::default(),
        }
    }

    /// Shows what the process does before the node is open.
    pub(crate) fn starts_step(&self, step: &str) {
        let what = format!("starting: {step}");
        systemd::notify(&format!("STATUS={what}"));
        *self.stage() = Stage::Opening(what);
    }

    pub(crate) fn watch_node(self: &Arc<Self>, node: &Node<RealWorld>) -> NodeGuard {
        *self.stage() = Stage::Open(node.clone());
        NodeGuard(Arc::clone(self))
    }

    pub(crate) fn node(&self) -> Result<Node<RealWorld>, String> {
        match &*self.stage() {
            Stage::Opening(what) => Err(what.clone()),
            Stage::Open(node) => Ok(node.clone()),
            Stage::Over => Err("the node is shutting down".to_owned()),
        }
    }

    pub(crate) fn watch_memory(&self, memory: &Arc<Memory>) {
        let _ = self.memory.set(Arc::clone(memory));
    }

    pub(crate) fn watch_encryption(&self, encryption: Encryption) {
        let _ = self.encryption.set(encryption);
    }

    pub(crate) fn watch_certificates(&self, identities: &Identities) {
        let _ = self.certificates.set([
            ("clients", identities.client.clone()),
            ("nodes", identities.internode.clone()),
        ]);
    }

    /// Starts a heartbeat task on each worker thread.
    pub(crate) fn watch(&self, cores: &Cores) {
        let started = self.started;
        let heartbeats = cores.runtimes().map(|runtime| {
            let beat = Arc::new(AtomicU64::new(started.elapsed().as_secs()));
            let beating = Arc::clone(&beat);
            let cpu_waits = Arc::clone(&self.cpu_waits);
            runtime.spawn(async move {
                cpu_waits.add_current_thread();
                loop {
                    beating.store(started.elapsed().as_secs(), Relaxed);
                    tokio::time::sleep(Duration::from_secs(1)).await;
                }
            });
            beat
        });
        let _ = self.heartbeats.set(heartbeats.collect());
        let _ = self
            .workers
            .set(cores.runtimes().map(Handle::metrics).collect());
    }

    /// Returns the page for a request.
    pub(crate) async fn show(self: Arc<Self>, asked: HttpRequest) -> Page {
        if Console::serves(&asked.path) {
            let Some(console) = &self.console else {
                let why = "the console is disabled by the setting console = false\n";
                return Page::plain(StatusCode::NOT_FOUND, why);
            };
            return Box::pin(console.respond(&asked, self.node())).await;
        }
        if let Err(refusal) = asked.require_get() {
            return refusal;
        }
        let probe = |result: Result<(), String>, ok: &str| match result {
            Ok(()) => Page::plain(StatusCode::OK, format!("{ok}\n")),
            Err(why) => Page::plain(StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")),
        };
        let file = |content_type, text: String| Page::new(StatusCode::OK, content_type, text);
        match asked.path.as_str() {
            "/" => Page::plain(StatusCode::OK, PAGES),
            "/live" => probe(self.is_live(), "live"),
            "/ready" => probe(self.is_ready(), &self.condition()),
            "/version" => {
                let version = env!("CARGO_PKG_VERSION");
                file(
                    "application/json",
                    format!(
                        "{{\"version\":\"{version}\",\"level\":{}}}\n",
                        Level::NEWEST
                    ),
                )
            }
            "/metrics" => {
                if let Err(refusal) = self.admit(&asked).await {
                    return refusal;
                }
                // Collecting metrics may block on the disk, and must not delay probes.
                match tokio::task::spawn_blocking(move || self.metrics_text()).await {
                    Ok(metrics_text) => {
                        file("text/plain; version=0.0.4; charset=utf-8", metrics_text)
                    }
                    Err(error) => {
                        Page::plain(StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n"))
                    }
                }
            }
            "/monitoring/alerts.yaml" => file("application/yaml", monitoring::alerts()),
            "/monitoring/dashboard.json" => file("application/json", monitoring::dashboard()),
            _ => Page::plain(
                StatusCode::NOT_FOUND,
                format!("page not found; the available pages are:\n{PAGES}"),
            ),
        }
    }

    /// Authenticates a request for metrics if `metrics_login` is set. Any role may read them.
    async fn admit(&self, asked: &HttpRequest) -> Result<(), Page> {
        if !self.requires_login {
            return Ok(());
        }
        let given = asked
            .header(header::AUTHORIZATION)
            .and_then(quorate_grpc::credentials);
        let (status, why) = match (given, self.node()) {
            (None, _) => (
                StatusCode::UNAUTHORIZED,
                "authentication required: send a role name and password with HTTP basic authentication".to_owned(),
            ),
            (_, Err(why)) => (StatusCode::SERVICE_UNAVAILABLE, why),
            (Some((name, password)), Ok(node)) => {
                match node.log_in(name, password, asked.from).await {
                    Ok(_) => return Ok(()),
                    Err(RequestError::Authentication(why)) => (StatusCode::UNAUTHORIZED, why),
                    Err(RequestError::Unauthorized(why)) => (StatusCode::FORBIDDEN, why),
                    Err(other) => (StatusCode::SERVICE_UNAVAILABLE, other.to_string()),
                }
            }
        };
        let mut refusal = Page::plain(status, format!("{why}\n"));
        if status == StatusCode::UNAUTHORIZED {
            refusal = refusal.with_header(header::WWW_AUTHENTICATE, "Basic realm=\"quorate\"");
        }
        Err(refusal)
    }

    /// Returns the status text of a ready node, with any problems. The node stays ready despite
    /// them, because turning all clients away would make a partial failure total.
    fn condition(&self) -> String {
        let mut status = "ready".to_owned();
        let Ok(node) = self.node() else {
            return status;
        };
        let metadata = node.current_metadata();
        let mut nodes = metadata.present_nodes();
        let me = node.identity().host_id;
        if let Some(problem) = node.disk_problem(me) {
            status = format!("{status}; {problem}");
        }
        for (is_so, what) in [
            (
                node.conditions_of(me).contains(&Condition::Forked),
                "; the cluster metadata has forked",
            ),
            (
                nodes.any(|peer| !node.is_peer_up(peer.host_id)),
                "; not all nodes are up",
            ),
            (
                node.conditions_of(me).contains(&Condition::ClockAhead),
                "; the clock is ahead of the cluster, so tombstone GC is paused",
            ),
            (
                node.conditions_of(me).contains(&Condition::ClockBehind),
                "; the clock is behind the cluster, so tombstone GC is paused",
            ),
            (
                self.memory.get().is_some_and(|memory| memory.is_short()),
                "; memory is low, so large requests are rejected",
            ),
        ] {
            if is_so {
                status.push_str(what);
            }
        }
        status
    }

    /// The liveness check. Fails only for problems that a restart would fix, which excludes a full
    /// disk and a lost quorum.
    fn is_live(&self) -> Result<(), String> {
        let now = self.started.elapsed().as_secs();
        let heartbeats = self.heartbeats.get().into_iter().flatten();
        let last = heartbeats
            .map(|beat| beat.load(Relaxed))
            .min()
            .unwrap_or(now);
        let stalled_for = Duration::from_secs(now.saturating_sub(last));
        let short = self.low_memory_seconds.load(Relaxed);
        if short >= STALL_TIMEOUT.as_secs() {
            return Err(format!(
                "memory has been low for {short} s; restart the node"
            ));
        }
        if stalled_for >= STALL_TIMEOUT {
            return Err(format!(
                "a worker thread has been stuck for {} s; restart the node",
                stalled_for.as_secs()
            ));
        }
        Ok(())
    }

    /// Sends the node's status to systemd whenever it changes.
    pub(crate) async fn report_status(self: Arc<Self>) {
        let mut reported = String::new();
        loop {
            let state = self.is_ready().err();
            let state = state.map_or_else(|| self.condition(), |why| why.replace('\n', " "));
            if state != reported {
                systemd::notify(&format!("STATUS={state}"));
                reported = state;
            }
            tokio::time::sleep(STATE_INTERVAL).await;
        }
    }

    fn is_ready(&self) -> Result<(), String> {
        self.node()?
            .readiness()
            .map_err(|reason| reason.to_string())
    }

    fn metrics_text(&self) -> String {
        let mut metrics_text = lock(&self.metrics_text);
        let known = metrics_text.as_ref();
        if let Some((_, text)) = known.filter(|(read, _)| read.elapsed() < METRICS_CACHE_TTL) {
            return text.clone();
        }
        let mut samples = Samples::default();
        self.read_process(&mut samples);
        if let Ok(node) = self.node() {
            node.read_metrics(&mut samples);
            node.world().logs().read_metrics(&mut samples);
        }
        let text = samples.text();
        *metrics_text = Some((Instant::now(), text.clone()));
        text
    }
}
