//! The driver, the shell and `quorate admin` through forwarded ports and load balancers.

use anyhow::{Context, ensure};
use quorate_client::Client;
use quorate_tests::{Cluster, Setup, program, until, with_cluster};
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::{Child, ChildStdin, ChildStdout};
use tokio::sync::watch;

const WITHIN: Duration = Duration::from_mins(1);
const NAME: &str = "SELECT cluster_name FROM system.local";

/// Forwards each connection to the next target. New targets close all connections.
struct Forwarder {
    address: String,
    targets: watch::Sender<Vec<String>>,
    bytes: Arc<AtomicUsize>,
}

impl Forwarder {
    async fn start(targets: Vec<String>) -> anyhow::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let forwarder = Self {
            address: listener.local_addr()?.to_string(),
            targets: watch::Sender::new(targets),
            bytes: Arc::default(),
        };
        let targets = forwarder.targets.subscribe();
        let bytes = Arc::clone(&forwarder.bytes);
        tokio::spawn(async move {
            let mut count = 0;
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(forward(client, count, targets.clone(), Arc::clone(&bytes)));
                count += 1;
            }
        });
        Ok(forwarder)
    }
}

async fn forward(
    mut client: TcpStream,
    number: usize,
    mut targets: watch::Receiver<Vec<String>>,
    bytes: Arc<AtomicUsize>,
) -> anyhow::Result<()> {
    let target = targets
        .borrow_and_update()
        .iter()
        .cycle()
        .nth(number)
        .cloned();
    let mut server = TcpStream::connect(target.context("no target")?).await?;
    let (from_client, to_client) = client.split();
    let (from_server, to_server) = server.split();
    tokio::select! {
        result = copy(from_client, to_server, &bytes) => result,
        result = copy(from_server, to_client, &bytes) => result,
        _ = targets.changed() => Ok(()),
    }
}

async fn copy(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    bytes: &AtomicUsize,
) -> anyhow::Result<()> {
    to.as_ref().set_nodelay(true)?;
    let mut buffer = Vec::with_capacity(16 << 10);
    while from.read_buf(&mut buffer).await? > 0 {
        bytes.fetch_add(buffer.len(), Ordering::Relaxed);
        to.write_all(&buffer).await?;
        buffer.clear();
    }
    Ok(())
}

fn command(
    cluster: &Cluster,
    tool: &str,
    host: &str,
    arguments: &[&str],
) -> anyhow::Result<tokio::process::Command> {
    let mut command = program()?;
    command.args([tool, "--host", host]).args(arguments);
    cluster.authorize(&mut command);
    let mut command = tokio::process::Command::from(command);
    command.kill_on_drop(true);
    Ok(command)
}

async fn expect(
    mut command: tokio::process::Command,
    succeeds: bool,
    text: &str,
) -> anyhow::Result<()> {
    let output = command.output().await?;
    let printed = String::from_utf8_lossy(if succeeds {
        &output.stdout
    } else {
        &output.stderr
    });
    ensure!(
        output.status.success() == succeeds && printed.contains(text),
        "{output:?}"
    );
    Ok(())
}

/// A shell that reads statements from a pipe, and goes on after an error.
struct Shell {
    _process: Child,
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
}

impl Shell {
    fn start(cluster: &Cluster, host: &str) -> anyhow::Result<Self> {
        let shell = command(cluster, "shell", host, &["--continue-on-error"])?;
        let shell = shell.as_std();
        let mut process = tokio::process::Command::new("sh")
            .args(["-c", r#"exec "$@" 2>&1"#, "sh"])
            .arg(shell.get_program())
            .args(shell.get_args())
            .envs(
                shell
                    .get_envs()
                    .filter_map(|(name, value)| Some((name, value?))),
            )
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        Ok(Self {
            input: process.stdin.take().context("no input")?,
            output: BufReader::new(process.stdout.take().context("no output")?).lines(),
            _process: process,
        })
    }

    /// Returns the output and the errors of a statement.
    async fn run(&mut self, statement: &str) -> anyhow::Result<String> {
        self.input
            .write_all(format!("{statement};\nCONSISTENCY\n").as_bytes())
            .await?;
        let mut printed = String::new();
        loop {
            let line = self.output.next_line().await?;
            match line.with_context(|| format!("the shell has ended: {printed}"))? {
                line if line.starts_with("Current consistency level") => return Ok(printed),
                line => printed += &line,
            }
        }
    }
}

/// Starts a cluster whose node advertises the address of `other`, as two nodes with default settings do.
async fn staging(other: &Cluster) -> anyhow::Result<Cluster> {
    let host = other.host(1);
    let setup = Setup::nodes(0)
        .set("cluster_name=staging")
        .set(&format!("advertise_address={host}"))
        .set("internode_port=7001")
        .set(&format!("seeds={host}:7001"));
    // The harness would wait for a node that advertises its own address.
    let mut cluster = Cluster::launch(setup).await?;
    cluster.add_with(&["--found-cluster"])?;
    until("the node is ready", WITHIN, async || {
        let (status, reason) = cluster.page(1, "/ready").await?;
        ensure!(status == 200, "{reason}");
        Ok(())
    })
    .await?;
    Ok(cluster)
}

#[test]
fn statements_run_only_in_the_cluster_behind_the_forwarded_port() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |other| {
        let staging = staging(other).await?;
        let tunnel = Forwarder::start(vec![staging.client_address(1)?]).await?;
        for (statement, text) in [(NAME, "staging"), ("SHOW HOST", &tunnel.address)] {
            expect(
                command(&staging, "shell", &tunnel.address, &["-e", statement])?,
                true,
                text,
            )
            .await?;
        }

        let mut shell = Shell::start(&staging, &tunnel.address)?;
        assert!(shell.run(NAME).await?.contains("staging"));
        tunnel.targets.send_replace(vec![other.client_address(1)?]);
        for statement in ["LOGIN ada 'secret'", NAME] {
            let printed = shell.run(statement).await?;
            assert!(
                printed.contains("NoHostAvailable"),
                "{statement}: {printed}"
            );
        }
        tunnel
            .targets
            .send_replace(vec![staging.client_address(1)?]);

        let client = Client::connect(&tunnel.address).await?;
        let name = async || {
            client
                .cql(NAME)
                .fetch_one::<(String,)>()
                .await
                .map_or_else(|failure| failure.to_string(), |(name,)| name)
        };
        assert_eq!(name().await, "staging");
        for (target, expected) in [(&*other, "another cluster answers"), (&staging, "staging")] {
            tunnel.targets.send_replace(vec![target.client_address(1)?]);
            until("the driver notices the new target", WITHIN, async || {
                let answer = name().await;
                assert!(
                    answer == "staging" || answer.starts_with("no host available"),
                    "{answer}"
                );
                ensure!(answer.contains(expected), "{answer}");
                Ok(())
            })
            .await?;
            assert_eq!(client.cluster().cluster_name, "staging");
        }
        Ok(())
    })
}

#[test]
fn rolling_restart_stops_no_node_of_another_cluster() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |other| {
        let mut staging = staging(other).await?;
        let tunnel = Forwarder::start(vec![staging.client_address(1)?]).await?;
        let mut restart = command(
            &staging,
            "admin",
            &tunnel.address,
            &["restart", "--rolling"],
        )?
        .spawn()?;
        let mut restarts = [0, 0];
        until("the command ends", WITHIN, async || {
            restarts[0] += staging.restart_exited()?;
            restarts[1] += other.restart_exited()?;
            restart.try_wait()?.map(drop).context("it is running")
        })
        .await?;
        assert_eq!(restarts, [1, 0]);
        ensure!(restart.wait().await?.success());
        Ok(())
    })
}

#[test]
fn tls_works_through_a_forwarded_port_with_the_server_name() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1).secured(), async |cluster| {
        let tunnel = Forwarder::start(vec![cluster.client_address(1)?]).await?;
        for (tool, arguments, text) in [
            ("shell", &["-e", NAME][..], "cluster_name"),
            ("admin", &["status"], "dc1"),
        ] {
            let mut named = command(cluster, tool, &tunnel.address, arguments)?;
            named.env("QUORATE_TLS_SERVER_NAME", cluster.host(1));
            expect(named, true, text).await?;
            expect(
                command(cluster, tool, &tunnel.address, arguments)?,
                false,
                "--tls-server-name",
            )
            .await?;
        }
        Ok(())
    })
}

#[test]
fn every_node_is_found_behind_a_load_balancer_and_traffic_is_compressed() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(2), async |cluster| {
        // Nothing listens at the second target.
        let dead = format!("{}:9160", cluster.host(3));
        let balancer = Forwarder::start(vec![
            cluster.client_address(1)?,
            dead,
            cluster.client_address(2)?,
        ])
        .await?;
        let client = Client::builder()
            .contact_points([&balancer.address])
            .contact_points_only(true)
            .compression(true)
            .build()
            .await?;
        let text = "tea ".repeat(250_000);
        let select = || {
            client
                .cql("SELECT host_id, (text) ? FROM system.local")
                .bind((&text,))
        };
        for node in &client.cluster().nodes {
            let (host_id, echo): (uuid::Uuid, String) =
                select().coordinator(node.host_id).fetch_one().await?;
            ensure!(host_id == node.host_id.0 && echo == text);
        }
        let bytes = balancer.bytes.load(Ordering::Relaxed);
        ensure!(bytes < text.len() / 2, "{bytes} bytes were forwarded");
        cluster.kill(1)?;
        for _ in 0..2 {
            select().execute().await?;
        }
        Ok(())
    })
}

#[test]
fn tools_name_their_node_behind_a_load_balancer() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(2), async |cluster| {
        let (first, second) = (cluster.client_address(1)?, cluster.client_address(2)?);
        let balancer = Forwarder::start(vec![first]).await?;
        let flushed = command(cluster, "admin", &balancer.address, &["flush"])?
            .output()
            .await?;
        let note = String::from_utf8_lossy(&flushed.stderr);
        assert!(
            note.contains(&format!("leads to the node {}:", cluster.host(1))),
            "{note}"
        );
        for (arguments, suggestion) in [
            (
                &["plan", "leave"][..],
                format!("apply leave {}:", cluster.host(1)),
            ),
            (
                &["plan", "rack", "b"],
                format!("apply rack b --node {}:", cluster.host(1)),
            ),
            (
                &["plan", "leave", &cluster.host(2)],
                format!("apply leave {}:", cluster.host(2)),
            ),
        ] {
            let expected = format!("--host {} {suggestion}", balancer.address);
            expect(
                command(cluster, "admin", &balancer.address, arguments)?,
                true,
                &expected,
            )
            .await?;
        }

        let select = "SELECT listen_address FROM system.local";
        let mut shell = Shell::start(cluster, &balancer.address)?;
        assert!(shell.run(select).await?.contains(&cluster.host(1)));
        balancer.targets.send_replace(vec![second]);
        cluster.kill(1)?;
        until("the shell follows the load balancer", WITHIN, async || {
            let printed = shell.run(select).await?;
            ensure!(
                printed.contains(&cluster.host(2)) && printed.contains("(1 rows)"),
                "{printed}"
            );
            Ok(())
        })
        .await
    })
}
