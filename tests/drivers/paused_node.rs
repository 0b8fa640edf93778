//! A paused node does not hold up the Rust driver, here as a part of the shell.

mod real_time {
    use anyhow::{Context, ensure};
    use quorate_tests::{Setup, program, with_cluster};
    use std::process::Stdio;
    use std::time::{Duration, Instant};
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

    #[test]
    fn another_node_answers_a_read_within_half_a_second() -> anyhow::Result<()> {
        with_cluster(Setup::nodes(2), async |cluster| {
            let hosts = format!("{},{}", cluster.host(1), cluster.host(2));
            let mut shell = tokio::process::Command::from(program()?)
                .args(["shell", "--host", &hosts, "--format", "json"])
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .kill_on_drop(true)
                .spawn()?;
            let mut input = shell.stdin.take().context("no stdin")?;
            let mut lines = BufReader::new(shell.stdout.take().context("no stdout")?).lines();
            let mut slowest_read = async || {
                let mut slowest = Duration::ZERO;
                for _ in 0..4 {
                    let started = Instant::now();
                    input.write_all(b"SELECT key FROM system.local;\n").await?;
                    let line = lines.next_line().await?.context("the shell exited")?;
                    ensure!(line.contains("local"), "{line}");
                    slowest = slowest.max(started.elapsed());
                }
                Ok(slowest)
            };
            slowest_read().await?;
            cluster.pause(2)?;
            let slowest = slowest_read().await?;
            ensure!(
                slowest < Duration::from_millis(500),
                "a read took {slowest:?}"
            );
            cluster.resume(2)
        })
    }
}
