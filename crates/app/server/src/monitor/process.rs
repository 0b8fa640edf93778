//! Measures the process and the disk engine, for reports and for metrics.

use super::Monitor;
use crate::limits::bytes_in;
use crate::{systemd, telemetry};
use nix::sys::resource::{Resource, UsageWho, getrlimit, getrusage};
use nix::sys::time::TimeVal;
use quorate_diagnostics::{CertificateExpiry, ProcessStats, StorageStats, Supervisor, WorkerStats};
use quorate_node::metrics::{Samples, catalogue};
use quorate_node::{ProcessSample, ProcessSource, World};
use quorate_storage::Space;
use quorate_types::sync::lock;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{LazyLock, Mutex};
use std::time::UNIX_EPOCH;
use std::{fs, thread};

static CORES: LazyLock<u64> =
    LazyLock::new(|| thread::available_parallelism().map_or(0, |cores| cores.get() as u64));

/// Returns the program that has started this process.
pub(super) fn supervisor(is_dev: bool) -> Supervisor {
    if is_dev {
        Supervisor::Dev
    } else if std::env::var_os("KUBERNETES_SERVICE_HOST").is_some() {
        Supervisor::Kubernetes
    } else if systemd::is_enabled() {
        Supervisor::Systemd
    } else {
        Supervisor::Unknown
    }
}

/// The kernel's scheduler statistics of the worker threads. Compaction threads are left out, as they wait by design.
#[derive(Default)]
pub(super) struct CpuWaits(Mutex<Vec<PathBuf>>);

impl CpuWaits {
    pub(super) fn add_current_thread(&self) {
        if let Ok(thread) = fs::read_link("/proc/thread-self") {
            lock(&self.0).push(Path::new("/proc").join(thread).join("schedstat"));
        }
    }

    /// Returns the mean time that the threads have spent on a run queue.
    fn mean_secs(&self) -> Option<f64> {
        let files = lock(&self.0);
        let mut nanos = 0;
        for file in files.iter() {
            nanos += fs::read_to_string(file)
                .ok()?
                .split(' ')
                .nth(1)?
                .parse::<u64>()
                .ok()?;
        }
        (!files.is_empty()).then(|| nanos as f64 / 1e9 / files.len() as f64)
    }
}

impl ProcessSource for Monitor {
    fn sample(&self) -> ProcessSample {
        let seconds = |time: TimeVal| time.tv_sec() as f64 + time.tv_usec() as f64 / 1e6;
        let usage = getrusage(UsageWho::RUSAGE_SELF);
        let sample = ProcessSample {
            process: self.process_stats(),
            cpu_secs: usage.map_or(0.0, |usage| {
                seconds(usage.user_time()) + seconds(usage.system_time())
            }),
            cpu_wait_secs: self.cpu_waits.mean_secs(),
            ..ProcessSample::default()
        };
        let Ok(node) = self.node() else {
            return sample;
        };
        let (stats, counts) = (node.engine().stats(), node.engine().counts());
        ProcessSample {
            storage: StorageStats {
                writable_bytes: node.world().free_bytes(),
                commit_log_bytes: stats.log_bytes,
                cache_bytes: stats.cache_bytes,
                cache_capacity_bytes: self.cache_capacity as u64,
                memtable_bytes: stats.memtable_bytes,
                level0_files_max: stats.level0_files_max,
                compaction_pending_bytes: stats.compaction_pending_bytes,
                usage: self.disk_usage.latest(
                    &self.data_directory,
                    sample.process.disk_free_bytes,
                    sample.process.disk_size_bytes,
                ),
                // The reporter derives it from the time series.
                growth_bytes_per_hour: None,
            },
            write_stall_secs: counts.stalled_millis.load(Relaxed) as f64 / 1e3,
            cache_hits: counts.cache_hits.load(Relaxed),
            cache_misses: counts.cache_misses.load(Relaxed),
            reads: counts.reads.so_far(),
            writes: counts.writes.so_far(),
            syncs: counts.syncs.so_far(),
            ..sample
        }
    }

    fn open_files(&self) -> u64 {
        fs::read_dir("/proc/self/fd").map_or(0, |files| files.count() as u64)
    }

    fn metrics(&self) -> String {
        self.metrics_text()
    }
}

impl Monitor {
    fn process_stats(&self) -> ProcessStats {
        let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
        let (disk_free_bytes, disk_size_bytes) = Space::of(&self.data_directory)
            .map_or((0, 0), |disk| (disk.free_bytes, disk.size_bytes));
        let certificates =
            self.certificates
                .get()
                .into_iter()
                .flatten()
                .filter_map(|(used_for, identity)| {
                    let identity = identity.as_ref()?;
                    let expiry = identity.expiry()?;
                    Some(CertificateExpiry {
                        used_for: (*used_for).to_owned(),
                        expires_millis: expiry.chain.as_secs() * 1_000,
                        intermediate: expiry.is_intermediate,
                        authority_expires_millis: expiry
                            .authority
                            .map(|time| time.as_secs() * 1_000),
                        revocation_list_expires_millis: identity
                            .next_revocation_update()
                            .map(|time| time.as_secs() * 1_000),
                    })
                });
        let workers = self
            .workers
            .get()
            .into_iter()
            .flatten()
            .map(|worker| WorkerStats {
                tasks: worker.num_alive_tasks() as u64,
                queued: worker.global_queue_depth() as u64,
                busy_secs: worker.worker_total_busy_duration(0).as_secs_f64(),
            });
        ProcessStats {
            cores: *CORES,
            resident_bytes: bytes_in(&status, "VmRSS:").unwrap_or(0),
            memory_limit_bytes: self.memory_limit as u64,
            request_memory_bytes: self.memory.get().map_or(0, |memory| memory.used() as u64),
            low_memory_secs: self.low_memory_seconds.load(Relaxed),
            open_files: 0,
            open_files_max: getrlimit(Resource::RLIMIT_NOFILE).map_or(0, |(files, _)| files),
            disk_free_bytes,
            disk_size_bytes,
            panics: telemetry::PANICS.load(Relaxed),
            certificates: certificates.collect(),
            workers: workers.collect(),
            supervisor: self.supervisor,
            encryption: self.encryption.get().copied().unwrap_or_default(),
            audit_failure: self
                .node()
                .ok()
                .and_then(|node| node.world().logs().audit_failure()),
        }
    }

    /// Adds the metrics of the process and, once the node is open, those of its engine.
    pub(super) fn read_process(&self, samples: &mut Samples) {
        let (is_open, sample) = (self.node().is_ok(), self.sample());
        let process = &sample.process;
        let mut put =
            |metric, labels: &[&str], value: u64| samples.put(metric, labels, value as f64);
        for (metric, value) in [
            (&catalogue::PROCESS_FILES, self.open_files()),
            (&catalogue::PROCESS_FILES_MAX, process.open_files_max),
            (&catalogue::RESIDENT_MEMORY, process.resident_bytes),
        ] {
            // Zero means that the measurement failed.
            if value > 0 {
                put(metric, &[], value);
            }
        }
        if process.disk_size_bytes > 0 {
            put(&catalogue::DISK_FREE, &[], process.disk_free_bytes);
            put(&catalogue::DISK_SIZE, &[], process.disk_size_bytes);
        }
        put(&catalogue::MEMORY_LIMIT, &[], process.memory_limit_bytes);
        put(
            &catalogue::MEMORY,
            &["requests"],
            process.request_memory_bytes,
        );
        put(&catalogue::PANICS, &[], process.panics);
        put(
            &catalogue::LOG_MESSAGES,
            &["warning"],
            telemetry::WARNINGS.load(Relaxed),
        );
        put(
            &catalogue::LOG_MESSAGES,
            &["error"],
            telemetry::ERRORS.load(Relaxed),
        );
        for certificate in &process.certificates {
            let authority = certificate.authority_expires_millis.unwrap_or(u64::MAX);
            put(
                &catalogue::CERTIFICATE_EXPIRY,
                &[certificate.used_for.as_str()],
                certificate.expires_millis.min(authority) / 1_000,
            );
        }
        put(
            &catalogue::WORKER_QUEUE,
            &[],
            process.workers.iter().map(|worker| worker.queued).sum(),
        );
        for (number, worker) in process.workers.iter().enumerate() {
            samples.put(
                &catalogue::WORKER_BUSY,
                &[&number.to_string()],
                worker.busy_secs,
            );
        }
        samples.put(&catalogue::PROCESS_CPU, &[], sample.cpu_secs);
        let started = self
            .started_at
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        samples.put(&catalogue::PROCESS_STARTED, &[], started.as_secs_f64());
        if is_open {
            read_engine(&sample, samples);
        }
    }
}

fn read_engine(sample: &ProcessSample, samples: &mut Samples) {
    let storage = &sample.storage;
    let mut put = |metric, labels: &[&str], value: u64| samples.put(metric, labels, value as f64);
    put(&catalogue::COMMIT_LOG_BYTES, &[], storage.commit_log_bytes);
    put(&catalogue::MEMORY, &["cache"], storage.cache_bytes);
    put(&catalogue::MEMORY, &["memtables"], storage.memtable_bytes);
    put(&catalogue::LEVEL0_FILES, &[], storage.level0_files_max);
    put(
        &catalogue::COMPACTION_PENDING,
        &[],
        storage.compaction_pending_bytes,
    );
    put(&catalogue::CACHE, &["hit"], sample.cache_hits);
    put(&catalogue::CACHE, &["miss"], sample.cache_misses);
    samples.put(&catalogue::WRITE_STALL, &[], sample.write_stall_secs);
    samples.put_distribution(&catalogue::REPLICA_DURATION, &["read"], &sample.reads);
    samples.put_distribution(&catalogue::REPLICA_DURATION, &["write"], &sample.writes);
    samples.put_distribution(&catalogue::LOG_SYNC_DURATION, &[], &sample.syncs);
}
