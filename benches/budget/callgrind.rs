//! Runs nodes under Valgrind's callgrind to count their instructions, allocations, atomic operations and copies.

use anyhow::{Context, bail, ensure};
use std::collections::HashSet;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

/// The duration of the idle measurement, whose rate is subtracted as background work.
const IDLE: Duration = Duration::from_secs(5);
/// The most instructions that an idle node executes in [`IDLE`]. One of three nodes needs less than half as many.
const IDLE_INSTRUCTIONS_MAX: f64 = 10e6;
/// The most measurements that wait for background work to end, such as the compaction after a flush.
const IDLE_SAMPLES_MAX: usize = 36;

/// The functions in which timers visit the requests in progress: the task that checks deadlines, and the poll of a write
/// barrier. Their atomic operations, and those of their callees, are not counted, because their number depends on how
/// much callgrind slows a request down.
const POLLS: [&str; 2] = [
    "::add_in_progress::{closure#0}::{closure#0}",
    "AwaitedWrite>::is_over_for",
];

/// The function that takes a lock once more if a replica reports that a write was slow. Its own atomic operations are not
/// counted either, but those of its callees are.
const SLOW_REPLY: &str = "RealWorld>>::on_peer_reply";

/// The width of the vector registers with which glibc copies under Valgrind.
const STORE_BYTES: f64 = 32.0;

/// The work of all nodes.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Counts {
    pub(crate) instructions: f64,
    pub(crate) allocations: f64,
    /// The atomic read-modify-write operations of the first node alone, which is the coordinator.
    pub(crate) atomics: f64,
    /// The bytes that `memcpy` and `memmove` have stored, or zero without [`counting_copies`]. Stores overlap at the ends of
    /// a copy, so this exceeds the sum of the lengths. From 8 KiB on, each byte counts as a whole store.
    pub(crate) copied_bytes: f64,
}

impl Counts {
    pub(crate) fn zip(self, other: Self, combine: impl Fn(f64, f64) -> f64) -> Self {
        Self {
            instructions: combine(self.instructions, other.instructions),
            allocations: combine(self.allocations, other.allocations),
            atomics: combine(self.atomics, other.atomics),
            copied_bytes: combine(self.copied_bytes, other.copied_bytes),
        }
    }
}

/// Measures the work that requests add to that of idle nodes.
pub(crate) struct Meter<'a> {
    folder: &'a Path,
    processes: Vec<u32>,
    idle: Counts,
}

impl<'a> Meter<'a> {
    /// Waits until the nodes are idle, and measures them. Other background work would be subtracted from every round,
    /// and hide a regression.
    pub(crate) fn new(folder: &'a Path, processes: Vec<u32>) -> anyhow::Result<Self> {
        let name = format!("idle of {}", processes.len());
        let limit = IDLE_INSTRUCTIONS_MAX * processes.len() as f64;
        let mut previous = None;
        for _ in 0..IDLE_SAMPLES_MAX {
            let counting = Counting::begin(folder, &processes)?;
            std::thread::sleep(IDLE);
            let sample = Some(counting.end(&name)?).filter(|idle| idle.instructions <= limit);
            if let Some((first, second)) = previous.zip(sample) {
                return Ok(Self {
                    folder,
                    processes,
                    idle: second.zip(first, f64::min),
                });
            }
            previous = sample;
        }
        bail!("the nodes do not become idle; see the profile `{name}`")
    }

    /// Returns the least cost per request in some rounds of `count` requests, which `send` sends.
    pub(crate) fn least(
        &self,
        name: &str,
        rounds: u32,
        count: usize,
        mut send: impl FnMut(usize) -> anyhow::Result<()>,
    ) -> anyhow::Result<Counts> {
        let mut least = None;
        for _ in 0..rounds {
            send(count / 4)?;
            let counting = Counting::begin(self.folder, &self.processes)?;
            let begun = Instant::now();
            send(count)?;
            let idle_times = begun.elapsed().as_secs_f64() / IDLE.as_secs_f64();
            let each = |all, idle| (all - idle * idle_times) / count as f64;
            let cost = counting.end(name)?.zip(self.idle, each);
            least = Some(cost.zip(least.unwrap_or(cost), f64::min));
        }
        least.context("no round was measured")
    }
}

/// Returns the command prefix that starts a node under callgrind, with instrumentation off. Profiles
/// are written to `folder`.
pub(crate) fn launcher(folder: &Path) -> Vec<String> {
    let profile = folder.join("node.%p").display().to_string();
    vec![
        "env".to_owned(),
        // Suppress jemalloc's thread cache GC. It runs every 10 ms, which under callgrind is every few
        // requests, so its share would depend on the machine's speed.
        "MALLOC_CONF=tcache_gc_incr_bytes:1073741824".to_owned(),
        // Lengthen the time slices of connections by about as much as callgrind slows a request down.
        "PROFILER_SLOWDOWN=200".to_owned(),
        "valgrind".to_owned(),
        "--tool=callgrind".to_owned(),
        "--instr-atstart=no".to_owned(),
        "--collect-bus=yes".to_owned(),
        "--fair-sched=yes".to_owned(),
        format!("--callgrind-out-file={profile}"),
    ]
}

/// Makes a [`launcher`] count stores too, which slows the node down further.
pub(crate) fn counting_copies(mut launcher: Vec<String>) -> Vec<String> {
    launcher.push("--cache-sim=yes".to_owned());
    launcher
}

/// An active measurement of these processes, which lasts until [`Counting::end`].
struct Counting<'a> {
    folder: &'a Path,
    processes: &'a [u32],
}

impl<'a> Counting<'a> {
    fn begin(folder: &'a Path, processes: &'a [u32]) -> anyhow::Result<Self> {
        for process in processes {
            send_command(*process, "instrumentation on")?;
        }
        Ok(Self { folder, processes })
    }

    /// Stops counting and returns the totals. The profiles are saved under `name` for
    /// `callgrind_annotate`.
    fn end(self, name: &str) -> anyhow::Result<Counts> {
        for process in self.processes {
            send_command(*process, "instrumentation off")?;
        }
        let mut sum = Counts::default();
        for (number, process) in self.processes.iter().enumerate() {
            send_command(*process, &format!("dump {name}"))?;
            let dumped = newest(self.folder, *process)?;
            let kept = self.folder.join(format!("{name}.{}", number + 1));
            std::fs::rename(&dumped, &kept)?;
            let counted = read(&kept)?;
            sum.instructions += counted.instructions;
            sum.allocations += counted.allocations;
            sum.copied_bytes += counted.copied_bytes;
            if number == 0 {
                sum.atomics = counted.atomics;
            }
        }
        Ok(sum)
    }
}

fn send_command(process: u32, command: &str) -> anyhow::Result<()> {
    let output = Command::new("vgdb")
        .args([&format!("--pid={process}"), "-c", command])
        .output()
        .context("vgdb, a part of valgrind, cannot be started")?;
    ensure!(
        output.status.success(),
        "{command}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}

fn newest(folder: &Path, process: u32) -> anyhow::Result<PathBuf> {
    let prefix = format!("node.{process}.");
    let mut dumps = Vec::new();
    for file in std::fs::read_dir(folder)? {
        let path = file?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if let Some(number) = name.strip_prefix(&prefix) {
            dumps.push((number.parse::<u32>().unwrap_or_default(), path));
        }
    }
    let newest = dumps.into_iter().max();
    Ok(newest.context("callgrind wrote no profile")?.1)
}

/// Reads a profile's totals, its number of calls to allocation functions, and the stores of the functions that copy.
fn read(path: &Path) -> anyhow::Result<Counts> {
    let mut counted = Counts::default();
    let mut allocators = HashSet::new();
    let mut polls = HashSet::new();
    let (mut slow_replies, mut is_slow_reply) = (HashSet::new(), false);
    let (mut copiers, mut is_copier) = (HashSet::new(), false);
    // The columns of atomic operations and of stores. The first column is a label or a position.
    let (mut atomics, mut stores) = (None, None);
    let (mut calls_allocator, mut is_poll, mut is_call) = (false, false, false);
    for line in BufReader::new(File::open(path)?).lines() {
        let line = line?;
        // The line after a call has the cost of the callee.
        let follows_call = std::mem::replace(&mut is_call, line.starts_with("calls="));
        if let Some(callee) = line.strip_prefix("cfn=").or(line.strip_prefix("fn=")) {
            // The first mention of a function is `(id) name`; later ones are only `(id)`.
            let (id, name) = callee.split_once(' ').unwrap_or((callee, ""));
            if allocates(name) {
                allocators.insert(id.to_owned());
            }
            if POLLS.iter().any(|poll| name.ends_with(poll)) {
                polls.insert(id.to_owned());
            }
            if name.ends_with(SLOW_REPLY) {
                slow_replies.insert(id.to_owned());
            }
            if name.starts_with("__memcpy_") || name.starts_with("__memmove_") {
                copiers.insert(id.to_owned());
            }
            if line.starts_with("fn=") {
                is_poll = polls.contains(id);
                is_slow_reply = slow_replies.contains(id);
                is_copier = copiers.contains(id);
            }
            calls_allocator = line.starts_with('c') && allocators.contains(id);
        } else if let Some(calls) = line.strip_prefix("calls=").filter(|_| calls_allocator) {
            let count = calls.split(' ').next().unwrap_or_default();
            counted.allocations += count.parse::<f64>()?;
        } else if line.starts_with("events:") {
            let find = |event: &str| line.split_whitespace().position(|name| name == event);
            (atomics, stores) = (find("Ge"), find("Dw"));
        } else if line.starts_with("totals:") {
            counted.instructions = cost(&line, Some(1))?;
            counted.atomics += cost(&line, atomics)?;
        } else if !line.contains('=') {
            if is_poll || (is_slow_reply && !follows_call) {
                counted.atomics -= cost(&line, atomics)?;
            } else if is_copier && !follows_call {
                counted.copied_bytes += cost(&line, stores)? * STORE_BYTES;
            }
        }
    }
    ensure!(counted.instructions > 0.0, "{} has no sum", path.display());
    Ok(counted)
}

/// Returns a column of a line of costs. Callgrind leaves out the zeros at the end of a line.
fn cost(line: &str, column: Option<usize>) -> anyhow::Result<f64> {
    let text = column.and_then(|column| line.split_whitespace().nth(column));
    Ok(text.map_or(Ok(0.0), str::parse::<f64>)?)
}

fn allocates(function: &str) -> bool {
    [
        "malloc",
        "calloc",
        "realloc",
        "mallocx",
        "rallocx",
        "aligned_alloc",
        "posix_memalign",
    ]
    .contains(&function)
}
