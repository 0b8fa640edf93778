//! Manages the process of one node: its resource limits, signals, data directory and log.

use crate::binary;
use anyhow::{Context, ensure};
use std::ffi::OsStr;
use std::fmt::Write;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

/// Resource limits of a process. `None` means unlimited.
#[derive(Debug, Clone, Copy, Default)]
pub struct Limits {
    /// The maximum memory, in bytes.
    pub memory_bytes: Option<u64>,
    /// The maximum number of open files, including sockets.
    pub files: Option<u32>,
    /// The maximum CPU time, in cores.
    pub cores: Option<u32>,
}

/// Allowance for address space that is not resident memory: stacks, mapped files and untouched pages.
const UNUSED_ADDRESSES_BYTES: u64 = 3 << 30;

impl Limits {
    /// Returns the shell commands that apply the limits before the shell executes the node.
    fn prelude(self, host: &str) -> anyhow::Result<String> {
        let mut prelude = String::new();
        if let Some(bytes) = self.memory_bytes {
            match group(host, MEMORY, bytes) {
                Some(group) => write!(prelude, "echo $$ >{}/cgroup.procs;", group.display())?,
                None => write!(
                    prelude,
                    "ulimit -v {};",
                    (bytes + UNUSED_ADDRESSES_BYTES) >> 10
                )?,
            }
        }
        let quota = self.cores.map(|cores| u64::from(cores) * QUOTA_OF_CORE);
        if let Some(group) = quota.and_then(|quota| group(host, PROCESSORS, quota)) {
            write!(prelude, "echo $$ >{}/cgroup.procs;", group.display())?;
        }
        if let Some(files) = self.files {
            write!(prelude, "ulimit -n {files};")?;
        }
        Ok(prelude)
    }
}

/// The root directory and the limit file of a controller, for cgroup v1 and v2.
type Controller = [(&'static str, &'static str); 2];
const MEMORY: Controller = [
    ("/sys/fs/cgroup/memory", "memory.limit_in_bytes"),
    ("/sys/fs/cgroup", "memory.max"),
];
const PROCESSORS: Controller = [
    ("/sys/fs/cgroup/cpu", "cpu.cfs_quota_us"),
    ("/sys/fs/cgroup", "cpu.max"),
];
/// The CPU quota of one core, in microseconds per period.
const QUOTA_OF_CORE: u64 = 100_000;

/// Creates a control group with the limit `most`, or returns `None` if that is not permitted. Assumes that
/// the machine has no swap.
fn group(host: &str, controller: Controller, most: u64) -> Option<PathBuf> {
    let name = format!("quorate-test-{host}");
    for (root, limit) in controller {
        let group = Path::new(root).join(&name);
        // The group may exist from an earlier start.
        let _ = std::fs::create_dir(&group);
        let limit = group.join(limit);
        if limit.exists() && std::fs::write(limit, most.to_string()).is_ok() {
            return Some(group);
        }
        let _ = std::fs::remove_dir(&group);
    }
    None
}

/// The name of the initial superuser in clusters with authentication.
pub const SUPERUSER: &str = "ada";
/// The password of the initial superuser.
pub const SUPERUSER_PASSWORD: &str = "canary-of-the-superuser";

/// The process of a node, which may be running or stopped.
#[derive(Debug)]
pub struct Process {
    /// The IP address of the node.
    pub host: String,
    /// The directory that contains the log and the data directory.
    pub directory: PathBuf,
    /// The settings for the next start, as `name=value`. A later value overrides an earlier one.
    pub settings: Vec<String>,
    /// The binary to run. `None` selects the binary under test.
    pub program: Option<PathBuf>,
    /// The resource limits of the process.
    limits: Limits,
    child: Option<Child>,
    /// The offset in the log at which the current run begins.
    run_log_offset: usize,
}

impl Process {
    /// Creates a stopped process.
    pub fn new(host: String, directory: PathBuf, settings: Vec<String>, limits: Limits) -> Self {
        Self {
            host,
            directory,
            settings,
            program: None,
            limits,
            child: None,
            run_log_offset: 0,
        }
    }

    /// Starts `quorate serve` with the settings and `flags`, without waiting until the node is ready.
    /// The node is killed when the calling thread exits.
    pub fn start(&mut self, flags: &[&str]) -> anyhow::Result<()> {
        self.start_under(&death_signal("KILL"), flags)
    }

    /// Like [`Self::start`], but runs the node under the command prefix `launcher`, such as a profiler, or
    /// directly if the prefix is empty. The node outlives the calling thread.
    pub fn start_under(&mut self, launcher: &[String], flags: &[&str]) -> anyhow::Result<()> {
        ensure!(self.child.is_none(), "{} runs already", self.host);
        std::fs::create_dir_all(&self.directory)?;
        self.run_log_offset = self.log().len();
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.log_file())?;
        let prelude = self.limits.prelude(&self.host)?;
        let program = self.program.clone().map_or_else(binary, Ok)?;
        let mut command = command(launcher, &program, &prelude);
        command
            .arg("serve")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log);
        let has_superuser = |setting: &String| setting.starts_with("initial_superuser=");
        if self.settings.iter().any(has_superuser) {
            command.env("QUORATE_INITIAL_SUPERUSER_PASSWORD", SUPERUSER_PASSWORD);
        }
        if self.program.is_none() {
            // The disk may be full of other things. Older builds do not know this setting.
            command.args(["--set", "disk_free_bytes_min=8388608"]);
        }
        for setting in &self.settings {
            command.args(["--set", setting]);
        }
        command.args(flags);
        self.child = Some(command.spawn().context("the node cannot be started")?);
        Ok(())
    }

    /// Returns true if the process was started and has not exited.
    pub fn is_running(&mut self) -> bool {
        let child = self.child.as_mut();
        child.is_some_and(|child| matches!(child.try_wait(), Ok(None)))
    }

    /// Returns the exit status if the process has exited unexpectedly.
    pub fn exit_status(&mut self) -> anyhow::Result<Option<ExitStatus>> {
        Ok(match self.child.as_mut() {
            Some(child) => child.try_wait()?,
            None => None,
        })
    }

    /// Returns the exit status after an expected exit and allows a restart. Returns `None` while the process
    /// runs.
    pub fn ended(&mut self) -> anyhow::Result<Option<ExitStatus>> {
        let status = self.exit_status()?;
        if status.is_some() {
            self.child = None;
        }
        Ok(status)
    }

    /// Sends SIGKILL without waiting for the process to exit.
    pub fn kill(&mut self) -> anyhow::Result<()> {
        if let Some(child) = self.child.as_mut() {
            child.kill()?;
        }
        Ok(())
    }

    /// Waits for a killed process to exit.
    pub fn reap(&mut self) -> anyhow::Result<()> {
        if let Some(mut child) = self.child.take() {
            child.wait()?;
        }
        Ok(())
    }

    /// Sends a signal, such as `TERM`, to the running process.
    pub fn signal(&self, name: &str) -> anyhow::Result<()> {
        let child = self.child.as_ref().context("the node does not run")?;
        signal(child.id(), name)
    }

    /// Sets the soft open file limit, so that no descriptor with the number `count` or higher can be opened.
    pub fn limit_files(&self, count: u32) -> anyhow::Result<()> {
        let child = self.child.as_ref().context("the node does not run")?;
        let limited = Command::new("prlimit")
            .args([
                format!("--pid={}", child.id()),
                format!("--nofile={count}:"),
            ])
            .status()
            .context("prlimit cannot be run")?;
        ensure!(limited.success(), "prlimit failed");
        Ok(())
    }

    /// Returns the process ID, or an error if the node is stopped.
    pub fn id(&self) -> anyhow::Result<u32> {
        Ok(self.child.as_ref().context("it does not run")?.id())
    }

    /// Returns the resident memory in bytes.
    pub fn resident_bytes(&self) -> anyhow::Result<u64> {
        self.status_bytes("VmRSS:")
    }

    /// Returns the highest resident memory in bytes, without the pages of the binary, which processes share.
    pub fn peak_bytes(&self) -> anyhow::Result<u64> {
        let peak = self.status_bytes("VmHWM:")?;
        Ok(peak.saturating_sub(self.status_bytes("RssFile:")?))
    }

    fn status_bytes(&self, label: &str) -> anyhow::Result<u64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.id()?))?;
        let line = status.lines().find_map(|line| line.strip_prefix(label));
        let kib = line
            .and_then(|line| line.trim().strip_suffix(" kB"))
            .with_context(|| format!("the status lacks {label}"))?;
        Ok(kib.trim().parse::<u64>()? * 1_024)
    }

    /// Returns the log of all runs.
    pub fn log(&self) -> String {
        let bytes = std::fs::read(self.log_file()).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Returns the log since the last start.
    pub fn log_since_start(&self) -> String {
        let log = self.log();
        log.get(self.run_log_offset..)
            .unwrap_or_default()
            .to_owned()
    }

    /// Returns the path of the data directory.
    pub fn data_directory(&self) -> PathBuf {
        self.directory.join("data")
    }

    fn log_file(&self) -> PathBuf {
        self.directory.join("log")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // An error only means that the process has already exited.
        let _ = self.kill();
        let _ = self.reap();
        if self.limits.memory_bytes.is_some() || self.limits.cores.is_some() {
            for (root, _) in MEMORY.into_iter().chain(PROCESSORS) {
                let name = format!("quorate-test-{}", self.host);
                let _ = std::fs::remove_dir(Path::new(root).join(name));
            }
        }
    }
}

/// Reports that a test needs privileges that this process lacks. `make test` lists such tests as
/// skipped; `make test-release` and CI count them as failed.
///
/// # Errors
/// If stderr cannot be written.
pub fn skipped(what: &str, reason: &str) -> anyhow::Result<()> {
    let line = format!("SKIPPED {what}: {reason}\n");
    Ok(std::io::Write::write_all(
        &mut std::io::stderr(),
        line.as_bytes(),
    )?)
}

/// Sends a signal, such as `TERM`, to a process.
///
/// # Errors
/// If the process does not exist.
pub fn signal(process: u32, name: &str) -> anyhow::Result<()> {
    let status = Command::new("kill")
        .args([&format!("-{name}"), &process.to_string()])
        .status()
        .context("kill cannot be run")?;
    ensure!(status.success(), "kill -{name} failed");
    if name == "STOP" {
        wait_until_stopped(process)?;
    }
    Ok(())
}

/// Waits until a process has handled SIGSTOP. All its threads keep running until one of them has, which takes long
/// enough on a busy machine to answer further requests.
fn wait_until_stopped(process: u32) -> anyhow::Result<()> {
    let deadline = std::time::Instant::now() + Duration::from_mins(1);
    loop {
        let mut threads = std::fs::read_dir(format!("/proc/{process}/task"))?.flatten();
        let has_stopped = threads.any(|thread| {
            let status = std::fs::read_to_string(thread.path().join("status"));
            status.is_ok_and(|status| {
                status.contains("\nState:\tT") || status.contains("\nState:\tt")
            })
        });
        if has_stopped {
            return Ok(());
        }
        ensure!(
            std::time::Instant::now() < deadline,
            "process {process} did not stop"
        );
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Returns a command for the binary under test, without the test run's `QUORATE_*` environment variables.
///
/// # Errors
/// If the binary does not exist.
pub fn program() -> anyhow::Result<Command> {
    // Use SIGTERM, because the command may have child processes to stop.
    Ok(command(&death_signal("TERM"), &binary()?, ""))
}

/// Returns a command prefix under which a program receives `signal` when its parent thread exits, if `setpriv`
/// is available. An interrupted test run therefore leaves no nodes behind.
pub(crate) fn death_signal(signal: &str) -> Vec<String> {
    let setpriv = "/usr/bin/setpriv";
    if Path::new(setpriv).is_file() {
        [setpriv, "--pdeathsig", signal, "--"]
            .map(str::to_owned)
            .into()
    } else {
        Vec::new()
    }
}

/// Returns a command that runs `program` under the command prefix `launcher`, without this process's
/// `QUORATE_*` environment variables. `prelude` runs in a shell that then executes the program.
fn command(launcher: &[String], program: &Path, prelude: &str) -> Command {
    let mut words: Vec<&OsStr> = launcher.iter().map(OsStr::new).collect();
    let script = format!("{prelude} exec \"$@\"");
    if !prelude.is_empty() {
        words.extend(["/bin/sh", "-ec", &script, "sh"].map(OsStr::new));
    }
    words.push(program.as_os_str());
    let (first, others) = words.split_first().expect("the program is there");
    let mut command = Command::new(first);
    command.args(others);
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("QUORATE_") {
            command.env_remove(name);
        }
    }
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(launcher: &[&str], prelude: &str) -> Vec<String> {
        let launcher: Vec<String> = launcher.iter().map(|&word| word.to_owned()).collect();
        let command = command(&launcher, Path::new("quorate"), prelude);
        let words = std::iter::once(command.get_program()).chain(command.get_args());
        words.map(|word| word.display().to_string()).collect()
    }

    #[test]
    fn command_is_the_launcher_then_the_prelude_then_the_program() {
        assert_eq!(words(&[], ""), ["quorate"]);
        assert_eq!(
            words(&["valgrind", "-q"], ""),
            ["valgrind", "-q", "quorate"]
        );
        let script = "ulimit -n 9; exec \"$@\"";
        assert_eq!(
            words(&["env"], "ulimit -n 9;"),
            ["env", "/bin/sh", "-ec", script, "sh", "quorate"]
        );
    }
}
