//! One node: a process, its data directory, its log.

use anyhow::Context;
use anyhow::ensure;
use std::ffi::OsStr;
use std::fmt::Write;
use std::fs::File;
use std::path::Path;
use std::path::PathBuf;
use std::process::Child;
use std::process::Command;
use std::process::ExitStatus;
use std::process::Stdio;

/// What a process may have of the machine; `None`: all that there is.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Limits {
    pub(crate) memory_bytes: Option<u64>,
    pub(crate) files: Option<u32>,
    pub(crate) cores: Option<u32>,
}

/// Address space that a node has beside what it uses: stacks, files and what was never touched.
const UNUSED_ADDRESSES_BYTES: u64 = 3 << 30;

impl Limits {
    /// What a shell does to be limited before it becomes the program.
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

/// Where control groups are and which file has their limit, in versions 1 and 2.
type Controller = [(&'static str, &'static str); 2];
const MEMORY: Controller = [
    ("/sys/fs/cgroup/memory", "memory.limit_in_bytes"),
    ("/sys/fs/cgroup", "memory.max"),
];
const PROCESSORS: Controller = [
    ("/sys/fs/cgroup/cpu", "cpu.cfs_quota_us"),
    ("/sys/fs/cgroup", "cpu.max"),
];
/// Microseconds of a period.
const QUOTA_OF_CORE: u64 = 100_000;

/// A control group with a limit, where this process may make one. Nobody swaps.
fn group(host: &str, controller: Controller, most: u64) -> Option<PathBuf> {
    let name = format!("quorate-test-{host}");
    for (root, limit) in controller {
        let group = Path::new(root).join(&name);
        // It may be there from a life before.
        let _ = std::fs::create_dir(&group);
        let limit = group.join(limit);
        if limit.exists() && std::fs::write(limit, most.to_string()).is_ok() {
            return Some(group);
        }
        let _ = std::fs::remove_dir(&group);
    }
    None
}

/// The first superuser, in clusters whose clients log in.
pub const SUPERUSER: &str = "ada";
/// The password of the first superuser, in clusters whose setup names one.
pub const SUPERUSER_PASSWORD: &str = "canary-of-the-superuser";

/// A node, running or not.
#[derive(Debug)]
pub(crate) struct Process {
    pub(crate) host: String,
    pub(crate) directory: PathBuf,
    pub(crate) settings: Vec<String>,
    /// What is started; `None`: the program under test.
    pub(crate) program: Option<PathBuf>,
    /// What it may have of the machine.
    limits: Limits,
    child: Option<Child>,
    /// Where in the log the current life begins.
    life_begins: usize,
}

impl Process {
    pub(crate) fn new(
        host: String,
        directory: PathBuf,
        settings: Vec<String>,
        limits: Limits,
    ) -> Self {
        Self {
            host,
            directory,
            settings,
            program: None,
            limits,
            child: None,
            life_begins: 0,
        }
    }

    pub(crate) fn start(&mut self, flags: &[&str]) -> anyhow::Result<()> {
        ensure!(self.child.is_none(), "{} runs already", self.host);
        std::fs::create_dir_all(&self.directory)?;
        self.life_begins = self.log().len();
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.log_file())?;
        let prelude = self.limits.prelude(&self.host)?;
        let program = self.program.clone().map_or_else(binary, Ok)?;
        let mut command = program_ending_by(&program, "KILL", &prelude);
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

    /// Whether the process was started and neither ended nor was killed since.
    pub(crate) fn is_running(&mut self) -> bool {
        let child = self.child.as_mut();
        child.is_some_and(|child| matches!(child.try_wait(), Ok(None)))
    }

    /// How it ended although nobody stopped it.
    pub(crate) fn died(&mut self) -> anyhow::Result<Option<ExitStatus>> {
        Ok(match self.child.as_mut() {
            Some(child) => child.try_wait()?,
            None => None,
        })
    }

    /// How it ended when its end was to be expected; `None` while it runs.
    pub(crate) fn ended(&mut self) -> anyhow::Result<Option<ExitStatus>> {
        let status = self.died()?;
        if status.is_some() {
            self.child = None;
        }
        Ok(status)
    }

    /// `kill -9`, without waiting for its end.
    pub(crate) fn strike(&mut self) -> anyhow::Result<()> {
        if let Some(child) = self.child.as_mut() {
            child.kill()?;
        }
        Ok(())
    }

    /// Waits for the end of a process that was struck.
    pub(crate) fn bury(&mut self) -> anyhow::Result<()> {
        if let Some(mut child) = self.child.take() {
            child.wait()?;
        }
        Ok(())
    }

    pub(crate) fn signal(&self, name: &str) -> anyhow::Result<()> {
        let child = self.child.as_ref().context("the node does not run")?;
        signal(child.id(), name)
    }

    /// Lets no file be opened under this number or a greater one.
    pub(crate) fn limit_files(&self, count: u32) -> anyhow::Result<()> {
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

    pub(crate) fn id(&self) -> anyhow::Result<u32> {
        Ok(self.child.as_ref().context("it does not run")?.id())
    }

    /// Its memory, bytes.
    pub(crate) fn resident_bytes(&self) -> anyhow::Result<u64> {
        let child = self.child.as_ref().context("it does not run")?;
        let status = std::fs::read_to_string(format!("/proc/{}/status", child.id()))?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
        let kib = line.and_then(|line| line.trim().strip_suffix(" kB"));
        Ok(kib.context("no VmRSS")?.trim().parse::<u64>()? * 1_024)
    }

    pub(crate) fn log(&self) -> String {
        let bytes = std::fs::read(self.log_file()).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// What it logged since it was started last.
    pub(crate) fn log_of_this_life(&self) -> String {
        let log = self.log();
        log.get(self.life_begins..).unwrap_or_default().to_owned()
    }

    pub(crate) fn data_directory(&self) -> PathBuf {
        self.directory.join("data")
    }

    fn log_file(&self) -> PathBuf {
        self.directory.join("log")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Failing here only means that it is gone already.
        let _ = self.strike();
        let _ = self.bury();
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
/// When that cannot be said.
pub fn skipped(what: &str, reason: &str) -> anyhow::Result<()> {
    let line = format!("SKIPPED {what}: {reason}\n");
    Ok(std::io::Write::write_all(
        &mut std::io::stderr(),
        line.as_bytes(),
    )?)
}

/// Sends a signal, as `TERM`, to a process.
///
/// # Errors
/// When there is no such process.
pub fn signal(process: u32, name: &str) -> anyhow::Result<()> {
    let told = Command::new("kill")
        .args([&format!("-{name}"), &process.to_string()])
        .status()
        .context("kill cannot be run")?;
    ensure!(told.success(), "kill -{name} failed");
    Ok(())
}

/// The program under test, to be run without what the tests themselves are configured with.
///
/// # Errors
/// When there is none.
pub fn program() -> anyhow::Result<Command> {
    // It may have processes of its own to stop.
    Ok(program_ending_by(&binary()?, "TERM", ""))
}

fn program_ending_by(program: &Path, signal: &str, prelude: &str) -> Command {
    let mut command = command(program, signal, prelude);
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("QUORATE_") {
            command.env_remove(name);
        }
    }
    command
}

/// Runs a program so that it gets a signal when the thread that started it ends, where the system
/// can do that: a test run that is interrupted leaves no nodes behind. The `prelude` is for a shell that
/// becomes the program.
fn command(program: &Path, signal: &str, prelude: &str) -> Command {
    let setpriv = Path::new("/usr/bin/setpriv");
    let mut words: Vec<&OsStr> = Vec::new();
    if setpriv.is_file() {
        words.extend(["/usr/bin/setpriv", "--pdeathsig", signal, "--"].map(OsStr::new));
    }
    let script = format!("{prelude} exec \"$@\"");
    if !prelude.is_empty() {
        words.extend(["/bin/sh", "-ec", &script, "sh"].map(OsStr::new));
    }
    words.push(program.as_os_str());
    let (first, others) = words.split_first().expect("the program is there");
    let mut command = Command::new(first);
    command.args(others);
    command
}

/// The program under test.
///
/// # Errors
/// When it is not there.
pub fn binary() -> anyhow::Result<PathBuf> {
    let checkout = Path::new(env!("CARGO_MANIFEST_DIR")).join("../target/under-test/quorate");
    let path = std::env::var_os("QUORATE_BIN").map_or(checkout, PathBuf::from);
    ensure!(
        path.is_file(),
        "there is no program {}: `make test` puts it there, or QUORATE_BIN names another",
        path.display()
    );
    Ok(path)
}
