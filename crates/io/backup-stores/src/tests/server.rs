//! Starts object storage servers on the loopback interface. `tests/backup/s3.rs` also includes this file.

use anyhow::{Context, ensure};
use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;

pub(crate) const BUCKET: &str = "backups";
pub(crate) const KEY_ID: &str = "TESTKEYID";
/// Both secrets are valid Base64, as Azure requires.
pub(crate) const SECRET: &str = "RightTestSecretA";
pub(crate) const WRONG_SECRET: &str = "WrongTestSecretA";
const START_TIMEOUT: Duration = Duration::from_secs(90);

/// A server process, which is killed when this value is dropped.
pub(crate) struct Server {
    process: Child,
    directory: TempDir,
    port: u16,
    /// Unix sockets that the server creates outside its directory.
    sockets: Vec<String>,
}

/// Returns the path of a file that `scripts/setup.sh s3` installs.
pub(crate) fn installed(name: &str) -> anyhow::Result<PathBuf> {
    let variable = |name| std::env::var_os(name).map(PathBuf::from);
    variable("QUORATE_CACHE")
        .or_else(|| Some(variable("XDG_CACHE_HOME")?.join("quorate")))
        .or_else(|| Some(variable("HOME")?.join(".cache/quorate")))
        .map(|cache| cache.join(name))
        .filter(|path| path.exists())
        .with_context(|| format!("{name} is not installed; run scripts/setup.sh s3"))
}

/// Returns a free port. It stays in the state TIME_WAIT for a minute, during which the kernel assigns it to no other
/// socket, but a server can bind it.
pub(crate) fn reserve_port() -> anyhow::Result<u16> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let _client = TcpStream::connect(listener.local_addr()?)?;
    drop(listener.accept()?);
    Ok(listener.local_addr()?.port())
}

impl Server {
    /// Starts SeaweedFS with the bucket [`BUCKET`].
    pub(crate) fn s3() -> anyhow::Result<Self> {
        let (port, filer) = (reserve_port()?, reserve_port()?);
        let mut command = Command::new(installed("seaweedfs/bin/weed")?);
        command
            .env_clear()
            .env("AWS_ACCESS_KEY_ID", KEY_ID)
            .env("AWS_SECRET_ACCESS_KEY", SECRET)
            .args(["-logtostderr", "server", "-s3", "-dir=."])
            .args(["-ip=127.0.0.1", "-ip.bind=127.0.0.1"])
            .args(["-master.telemetry=false", "-master.peers=none"])
            .args(["-volume.max=32", "-volume.minFreeSpace=0"])
            .args(["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"])
            .arg("-s3.port.iceberg=0")
            .args([format!("-s3.port={port}"), format!("-filer.port={filer}")]);
        for service in ["master", "volume"] {
            command.arg(format!("-{service}.port={}", reserve_port()?));
        }
        let mut sockets = Vec::new();
        for service in ["master", "volume", "filer", "s3"] {
            let grpc = reserve_port()?;
            command.arg(format!("-{service}.port.grpc={grpc}"));
            sockets.push(format!("/tmp/seaweedfs-{service}-grpc-{grpc}.sock"));
        }
        let mut server = Self::start(command, port)?;
        server.sockets = sockets;
        // A write through the filer needs no signature. It creates the bucket, and succeeds once a volume is ready.
        let request = format!("PUT /buckets/{BUCKET}/ready HTTP/1.0\r\nContent-Length: 1\r\n\r\n1");
        server.wait_until(|| {
            let (mut stream, mut response) =
                (TcpStream::connect(("127.0.0.1", filer))?, String::new());
            stream.set_read_timeout(Some(START_TIMEOUT))?;
            stream.write_all(request.as_bytes())?;
            stream.read_to_string(&mut response)?;
            ensure!(response.contains("201 Created"), "{response}");
            Ok(())
        })?;
        Ok(server)
    }

    /// Runs a command in a temporary directory, and waits until it listens on `port`.
    pub(crate) fn start(mut command: Command, port: u16) -> anyhow::Result<Self> {
        let directory = tempfile::tempdir()?;
        let log = File::create(directory.path().join("log"))?;
        let process = command
            .current_dir(&directory)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        let mut server = Self {
            process,
            directory,
            port,
            sockets: Vec::new(),
        };
        server.wait_until(|| Ok(TcpStream::connect(("127.0.0.1", port)).map(drop)?))?;
        Ok(server)
    }

    pub(crate) fn endpoint(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    fn wait_until(&mut self, check: impl Fn() -> anyhow::Result<()>) -> anyhow::Result<()> {
        let started = Instant::now();
        while let Err(error) = check() {
            ensure!(
                self.process.try_wait()?.is_none() && started.elapsed() < START_TIMEOUT,
                "the server did not start: {error}\n{}",
                fs::read_to_string(self.directory.path().join("log"))?
            );
            std::thread::sleep(Duration::from_millis(100));
        }
        Ok(())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        for socket in &self.sockets {
            let _ = fs::remove_file(socket);
        }
        if std::thread::panicking() {
            let log = fs::read_to_string(self.directory.path().join("log"));
            eprintln!("server log:\n{}", log.unwrap_or_default());
        }
    }
}
