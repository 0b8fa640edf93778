//! Tests the unmodified cqlsh: connecting, a DESCRIBE round trip, COPY in both directions, paging, tracing
//! and error messages.

use crate::clients::{check_no_passwords, host, wait_for_native_port};
use crate::ordinary_role::{PASSWORD, ROLE, with_ordinary_role};
use anyhow::{Context, ensure};
use quorate_harness::tools::cassandra_python;
use quorate_tests::{Cluster, Setup, program};
use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tempfile::TempDir;
use tokio::process::Command;

/// Timeout for one run of cqlsh. Copying all flights takes minutes.
const CALL_TIMEOUT: Duration = Duration::from_mins(12);
/// The number of flights in the demo file, all of which are copied.
const FLIGHTS: usize = 336_776;
/// The columns of the flights table, in the order of the file.
const FLIGHTS_COLUMNS: &str = "year int, month int, day int, dep_time int, sched_dep_time int, \
    dep_delay int, arr_time int, sched_arr_time int, arr_delay int, carrier text, flight int, \
    tailnum text, origin text, dest text, air_time int, distance int, hour int, minute int, \
    time_hour timestamp";

/// The schema for the DESCRIBE round trip.
const SCHEMA: &str = r#"
CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 3};
CREATE KEYSPACE "OldShop" WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}
  AND durable_writes = false;
CREATE TABLE shop.carts (user text, region int, added timestamp, item bigint, note text,
  gift boolean static, PRIMARY KEY ((user, region), added, item))
  WITH CLUSTERING ORDER BY (added DESC, item ASC)
  AND comment = 'it''s a cart' AND default_time_to_live = 3600 AND gc_grace_seconds = 7200
  AND speculative_retry = '50ms' AND bloom_filter_fp_chance = 0.1
  AND compaction = {'class': 'LeveledCompactionStrategy', 'sstable_size_in_mb': '160'};
CREATE TABLE shop.empty (k uuid PRIMARY KEY);
CREATE TABLE "OldShop"."Quoted" ("select" int, "Von" text, "a ""b"" c" blob, plain inet,
  PRIMARY KEY ("select", "Von"));
CREATE TABLE "OldShop".scalars (a ascii PRIMARY KEY, b bigint, c blob, d boolean, e date,
  f decimal, g double, h duration, i float, j inet, k int, l smallint, m text, n time, o timestamp,
  p timeuuid, q tinyint, r uuid, s varchar, t varint);
"#;

/// The cqlsh program with a temporary home directory.
struct Shell {
    program: PathBuf,
    home: TempDir,
}

/// The output of one run of cqlsh.
#[derive(Debug)]
struct ShellOutput {
    out: String,
    err: String,
    success: bool,
}

impl Shell {
    /// Locates cqlsh, installing it on the first run.
    fn find() -> anyhow::Result<Self> {
        Ok(Self {
            program: cassandra_python()?.with_file_name("cqlsh"),
            home: TempDir::new()?,
        })
    }

    fn file(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    /// Runs statements from a file with `cqlsh -f`.
    async fn run(&self, host: &str, statements: &str) -> anyhow::Result<ShellOutput> {
        self.run_with(
            host,
            &[
                "-u",
                ROLE,
                "-p",
                PASSWORD,
                "--insecure-password-without-warning",
            ],
            statements,
        )
        .await
    }

    async fn run_with(
        &self,
        host: &str,
        options: &[&str],
        statements: &str,
    ) -> anyhow::Result<ShellOutput> {
        let file = self.file("statements.cql");
        std::fs::write(&file, statements)?;
        let mut command = Command::new(&self.program);
        command
            .args([host, "9042", "--no-color", "--request-timeout=30", "-f"])
            .arg(file)
            .args(options)
            .current_dir(self.home.path())
            .env("HOME", self.home.path())
            .env("TZ", "UTC")
            .env("COLUMNS", "200")
            .env("PYTHONDONTWRITEBYTECODE", "1")
            .env_remove("CQLSH_HOST")
            .env_remove("CQLSH_PORT")
            .stdin(Stdio::null())
            .kill_on_drop(true);
        let output = tokio::time::timeout(CALL_TIMEOUT, command.output())
            .await
            .with_context(|| format!("not within {CALL_TIMEOUT:?}: {statements}"))??;
        let out = String::from_utf8(output.stdout)?;
        // cqlsh prints this warning for any newer Cassandra too. It is not part of the result.
        let old = |line: &&str| line.starts_with("WARNING: cqlsh was built against");
        Ok(ShellOutput {
            out: out
                .split_inclusive('\n')
                .filter(|line| !old(line))
                .collect(),
            err: String::from_utf8(output.stderr)?,
            success: output.status.success(),
        })
    }

    /// Runs statements that must all succeed, and returns the output.
    async fn succeed(&self, host: &str, statements: &str) -> anyhow::Result<String> {
        let printed = self.run(host, statements).await?;
        let out: Vec<&str> = printed.out.lines().filter(is_no_progress).collect();
        ensure!(
            printed.success,
            "{}{statements}: {}",
            printed.err,
            out.join("\n")
        );
        Ok(printed.out)
    }
}

/// Returns false for the progress lines that COPY prints several times a second.
fn is_no_progress(line: &&str) -> bool {
    !line.starts_with("Processed: ")
}

/// Runs a test with the shell against a cluster.
fn with_shell(
    nodes: u8,
    test: impl AsyncFnOnce(&Shell, &mut Cluster) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    with_shell_on(Setup::nodes(nodes), nodes, test)
}

fn with_shell_on(
    setup: Setup,
    nodes: u8,
    test: impl AsyncFnOnce(&Shell, &mut Cluster) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let shell = Shell::find()?;
    with_ordinary_role(setup, async |cluster| {
        wait_for_native_port(cluster, nodes).await?;
        test(&shell, cluster).await
    })
}

/// Checks that `text` has each of the given lines, ignoring surrounding whitespace.
fn lines(text: &str, wanted: &[&str]) -> anyhow::Result<()> {
    for line in wanted {
        ensure!(
            text.lines().any(|found| found.trim() == *line),
            "no line {line:?} in\n{text}"
        );
    }
    Ok(())
}

#[test]
fn cqlsh_connects_and_prints_rows() -> anyhow::Result<()> {
    with_shell(1, async |shell, cluster| {
        let host = host(cluster, 1)?;
        let printed = shell.succeed(&host, "SHOW HOST; SHOW VERSION; CONSISTENCY QUORUM;");
        let printed = printed.await?;
        lines(
            &printed,
            &[
                &format!("Connected to quorate at {host}:9042"),
                "[cqlsh 6.2.2 | Cassandra 5.0.9 | CQL spec 3.4.7 | Native protocol v5]",
                "Consistency level set to QUORUM.",
            ],
        )?;
        let statements = "
            CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
            USE shop;
            CREATE TABLE carts (user text, item int, price double, added timestamp, PRIMARY KEY (user, item));
            INSERT INTO carts (user, item, price, added) VALUES ('ada', 1, 2.5, '2013-07-04 12:00:00+0000');
            INSERT INTO carts (user, item) VALUES ('ada', -2);
            SELECT * FROM carts;
            EXPAND ON;
            SELECT item, price FROM carts WHERE user = 'ada' AND item = 1;";
        lines(
            &shell.succeed(&host, statements).await?,
            &[
                "user | item | added                           | price",
                "------+------+---------------------------------+-------",
                "ada |   -2 |                            null |  null",
                "ada |    1 | 2013-07-04 12:00:00.000000+0000 |   2.5",
                "(2 rows)",
                "@ Row 1",
                "price | 2.5",
                "(1 rows)",
            ],
        )
    })
}

/// This cqlsh takes every statement that begins with BEGIN for a batch, and reads on until it finds APPLY.
#[test]
fn cqlsh_sends_a_transaction_only_if_it_ends_with_apply() -> anyhow::Result<()> {
    with_shell(1, async |shell, cluster| {
        let host = host(cluster, 1)?;
        let transfer = |end: &str| {
            format!(
                "BEGIN TRANSACTION
                   LET payer = (SELECT balance FROM shop.accounts WHERE id = 1);
                   SELECT payer.balance;
                   IF payer.balance >= 30 THEN
                     UPDATE shop.accounts SET balance -= 30 WHERE id = 1;
                     UPDATE shop.accounts SET balance += 30 WHERE id = 2;
                   END IF
                 {end} TRANSACTION;"
            )
        };
        let statements = format!(
            "CREATE KEYSPACE shop WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': 1}};
             CREATE TABLE shop.accounts (id int PRIMARY KEY, balance int) WITH transactional_mode = 'full';
             UPDATE shop.accounts SET balance = 100 WHERE id IN (1, 2);
             {}
             SELECT id, balance FROM shop.accounts;",
            transfer("APPLY")
        );
        let printed = shell.succeed(&host, &statements).await?;
        lines(
            &printed,
            &["payer.balance", "100", "1 |      70", "2 |     130"],
        )?;

        let printed = shell.run(&host, &transfer("COMMIT")).await?;
        ensure!(printed.err.contains("Incomplete statement"), "{printed:?}");
        Ok(())
    })
}

#[test]
fn cqlsh_describe_output_recreates_the_same_schema() -> anyhow::Result<()> {
    let mut described = String::new();
    with_shell(1, async |shell, cluster| {
        let host = host(cluster, 1)?;
        shell.succeed(&host, SCHEMA).await?;
        let printed = shell.succeed(
            &host,
            "DESCRIBE KEYSPACES; DESCRIBE TABLES; DESCRIBE CLUSTER;",
        );
        let printed = printed.await?;
        for name in [
            "shop",
            "\"OldShop\"",
            "system_schema",
            "system_virtual_schema",
            "Keyspace shop",
            "carts",
            "\"Quoted\"",
            "Cluster: quorate",
            "Partitioner: Murmur3Partitioner",
        ] {
            ensure!(printed.contains(name), "no {name} in\n{printed}");
        }
        let one = shell.succeed(
            &host,
            "DESCRIBE KEYSPACE \"OldShop\"; DESCRIBE TABLE shop.carts;",
        );
        let one = one.await?;
        described = shell.succeed(&host, "DESCRIBE SCHEMA;").await?;
        for line in one.lines() {
            ensure!(described.contains(line), "no {line:?} in\n{described}");
        }
        for part in [
            "CREATE KEYSPACE \"OldShop\" WITH replication = {'class': 'SimpleStrategy', \
             'replication_factor': '2'}  AND durable_writes = false;",
            "PRIMARY KEY ((user, region), added, item)",
            ") WITH CLUSTERING ORDER BY (added DESC, item ASC)",
            "AND comment = 'it''s a cart'",
            "AND default_time_to_live = 3600",
            "gift boolean static",
        ] {
            ensure!(described.contains(part), "no {part:?} in\n{described}");
        }
        Ok(())
    })?;
    with_shell(1, async |shell, cluster| {
        let host = host(cluster, 1)?;
        shell.succeed(&host, &described).await?;
        let again = shell.succeed(&host, "DESCRIBE SCHEMA;").await?;
        ensure!(again == described, "{described}\nbecame\n{again}");
        Ok(())
    })
}

/// Returns the lines of the demo's flights file, including the header.
fn flights() -> anyhow::Result<Vec<String>> {
    let packed = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts/demo/flights.csv.gz");
    let unpacked = std::process::Command::new("gzip")
        .arg("-dc")
        .arg(packed)
        .output()
        .context("gzip cannot be run")?;
    let text = String::from_utf8(unpacked.stdout)?;
    let flights: Vec<String> = text.lines().take(FLIGHTS + 1).map(str::to_owned).collect();
    ensure!(flights.len() == FLIGHTS + 1, "{} lines", flights.len());
    Ok(flights)
}

#[test]
fn cqlsh_copy_round_trips_values_that_need_csv_quoting() -> anyhow::Result<()> {
    with_shell(1, async |shell, cluster| {
        let host = host(cluster, 1)?;
        // Avoid newlines and backslashes, because cqlsh itself doubles their escapes in each file that it
        // writes.
        let statements = r#"
            CREATE KEYSPACE odd WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
            CREATE TABLE odd.t (k int PRIMARY KEY, t text, b blob, d decimal, f double, u uuid, i inet);
            INSERT INTO odd.t (k, t) VALUES (1, 'a, "b" and ''c''');
            INSERT INTO odd.t (k, t) VALUES (2, '; -- no comment');
            INSERT INTO odd.t (k, t) VALUES (3, 'naïve 日本語');
            INSERT INTO odd.t (k, b, d, f) VALUES (4, 0x00ff, -1.50, 1e-300);
            INSERT INTO odd.t (k, u, i) VALUES (5, 00000000-0000-0000-0000-000000000001, '::1');
            SELECT * FROM odd.t;
            COPY odd.t TO 'odd.csv' WITH NULL = '<null>';
            TRUNCATE odd.t;
            COPY odd.t FROM 'odd.csv' WITH NULL = '<null>';
            SELECT * FROM odd.t;"#;
        let printed = shell.succeed(&host, statements).await?;
        ensure!(
            printed.contains("5 rows imported from 1 files"),
            "{printed}"
        );
        // The table as it is printed, from the header line to the count.
        let tables: Vec<&str> = printed
            .split(" k | ")
            .skip(1)
            .filter_map(|part| part.split_once("(5 rows)"))
            .map(|(table, _)| table)
            .collect();
        ensure!(
            matches!(&tables[..], [before, after] if before == after),
            "{printed}"
        );
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn counters_are_copied_by_cqlsh_and_by_the_shell() -> anyhow::Result<()> {
    with_shell(1, async |shell, cluster| {
        let host = host(cluster, 1)?;
        let statements = r"
            CREATE KEYSPACE odd WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
            CREATE TABLE odd.n (k int, c text, n counter, m counter, PRIMARY KEY (k, c));
            UPDATE odd.n SET n = n + 7, m = m - 2 WHERE k = 1 AND c = 'a';
            UPDATE odd.n SET n = n + 5 WHERE k = 1 AND c = 'b';
            COPY odd.n (k, c, n, m) TO 'counts.csv' WITH HEADER = TRUE;
            COPY odd.n (k, c, n, m) FROM 'counts.csv' WITH HEADER = TRUE AND SKIPCOLS = 'm';";
        let printed = shell.succeed(&host, statements).await?;
        ensure!(printed.contains("2 rows exported to 1 files"), "{printed}");
        let file = shell.file("counts.csv");
        let copy = format!(
            "COPY odd.n FROM '{}' WITH HEADER = TRUE; SELECT * FROM odd.n;",
            file.display()
        );
        let output = program()?
            .args(["shell", "--format", "csv", "-e", &copy])
            .envs([("QUORATE_USERNAME", ROLE), ("QUORATE_PASSWORD", PASSWORD)])
            .args(["--host", &cluster.client_address(1)?])
            .output()?;
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        lines(&printed, &["k,c,m,n", "1,a,-4,21", "1,b,,15"])
            .with_context(|| String::from_utf8_lossy(&output.stderr).into_owned())?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(stderr.contains("2 rows imported"), "{stderr}");
        Ok(())
    })
}

#[test]
fn cqlsh_paging_returns_all_rows() -> anyhow::Result<()> {
    with_shell(1, async |shell, cluster| {
        let host = host(cluster, 1)?;
        let mut statements = "
            CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
            CREATE TABLE shop.t (k int, c int, PRIMARY KEY (k, c));\n"
            .to_owned();
        for row in 0..200 {
            writeln!(
                statements,
                "INSERT INTO shop.t (k, c) VALUES ({}, {row});",
                row % 3
            )?;
        }
        statements.push_str("PAGING 7; SELECT * FROM shop.t; PAGING OFF; SELECT c FROM shop.t;");
        let printed = shell.succeed(&host, &statements).await?;
        lines(&printed, &["Page size: 7", "PAGING set to OFF"])?;
        ensure!(printed.matches("(200 rows)").count() == 2, "{printed}");
        let rows = printed.lines().filter(|line| line.contains(" | ")).count();
        // The header line may be printed for every page or only for the first.
        ensure!(rows >= 201, "{rows} lines of rows in\n{printed}");
        Ok(())
    })
}

#[test]
fn cqlsh_tracing_shows_every_replica() -> anyhow::Result<()> {
    with_shell(3, async |shell, cluster| {
        let host = host(cluster, 1)?;
        let statements = "
            CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 3};
            CREATE TABLE shop.t (k int PRIMARY KEY, v int);
            CONSISTENCY ALL;
            TRACING ON;
            INSERT INTO shop.t (k, v) VALUES (1, 2);
            SELECT * FROM shop.t WHERE k = 1;
            TRACING OFF;
            SELECT * FROM shop.t WHERE k = 1;";
        let printed = shell.succeed(&host, statements).await?;
        let traces: Vec<&str> = printed.split("Tracing session: ").skip(1).collect();
        ensure!(traces.len() == 2, "{} traces in\n{printed}", traces.len());
        for trace in traces {
            for part in ["Execute CQL3 query", "Request complete", "source_elapsed"] {
                ensure!(trace.contains(part), "no {part} in\n{trace}");
            }
            // The trace lists the activity of each replica.
            for number in 1..=3 {
                let replica = cluster.internode_address(number)?;
                ensure!(trace.contains(&replica), "no {replica} in\n{trace}");
            }
        }
        Ok(())
    })
}

#[test]
fn cqlsh_shows_the_same_errors_as_with_cassandra() -> anyhow::Result<()> {
    with_shell(1, async |shell, cluster| {
        let host = host(cluster, 1)?;
        let made = "
            CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3};
            CREATE TABLE shop.carts (user text PRIMARY KEY, item int);";
        shell.succeed(&host, made).await?;
        let invalid = |message: &str| {
            format!(
                "InvalidRequest: Error from server: code=2200 [Invalid query] message=\"{message}\""
            )
        };
        let syntax =
            "SyntaxException: line 1:0 no viable alternative at input 'SELEC' ([SELEC]...)";
        let cases = [
            ("SELEC * FROM shop.carts;", syntax.to_owned()),
            ("SELECT * FROM shop.nowhere;", invalid("table nowhere does not exist")),
            ("SELECT * FROM nowhere.carts;", invalid("keyspace nowhere does not exist")),
            ("SELECT nothing FROM shop.carts;", invalid("Undefined column name nothing in table shop.carts")),
            (
                "SELECT * FROM shop.carts WHERE item = 1;",
                invalid(
                    "Cannot execute this query as it might involve data filtering and thus may have \
                     unpredictable performance. If you want to execute this query despite the \
                     performance unpredictability, use ALLOW FILTERING",
                ),
            ),
            (
                "INSERT INTO shop.carts (user, item) VALUES ('ada', 'one');",
                invalid("Invalid STRING constant (one) for \"item\" of type int"),
            ),
            ("CREATE TABLE shop.carts (k int PRIMARY KEY);", "AlreadyExists: Table 'shop.carts' already exists".to_owned()),
            (
                "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};",
                "AlreadyExists: Keyspace 'shop' already exists".to_owned(),
            ),
            (
                "CONSISTENCY QUORUM; SELECT * FROM shop.carts;",
                "Unavailable('Error from server: code=1000 [Unavailable exception] message=\"Cannot achieve \
                 consistency level QUORUM\" info={\\'consistency\\': \\'QUORUM\\', \
                 \\'required_replicas\\': 2, \\'alive_replicas\\': 1}')"
                    .to_owned(),
            ),
        ];
        for (statement, wanted) in cases {
            let printed = shell.run(&host, statement).await?;
            ensure!(!printed.success, "{statement} succeeded: {printed:?}");
            ensure!(
                printed.err.contains(&wanted),
                "{statement}\nexpected {wanted}\ngot      {}",
                printed.err
            );
        }
        Ok(())
    })
}

/// cqlsh is configured to validate certificates, but its driver (3.30.1) does not: it maps the setting to an
/// option with another meaning. The server cannot change that.
#[test]
fn cqlsh_connects_with_tls_and_password() -> anyhow::Result<()> {
    with_shell_on(Setup::nodes(3).secured(), 3, async |shell, cluster| {
        let rc = shell.file("cqlshrc");
        let authority = cluster.security()?.authority();
        let ssl = format!(
            "[ssl]\ncertfile = {}\nvalidate = true\n",
            authority.display()
        );
        std::fs::write(&rc, ssl)?;
        let rc = format!("--cqlshrc={}", rc.display());
        let tls = ["--ssl", &rc];
        let login = ["-u", ROLE, "-p", PASSWORD];
        let both = [&tls[..], &login].concat();
        let mut statements = "
            CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 3};
            CREATE TABLE shop.t (node int PRIMARY KEY, v text);
            INSERT INTO shop.t (node, v) VALUES (0, 'made');"
            .to_owned();
        for number in 1..=3 {
            write!(
                statements,
                "CONSISTENCY ALL; INSERT INTO shop.t (node, v) VALUES ({number}, 'wrote');
                 SELECT * FROM shop.t;"
            )?;
            let host = host(cluster, number)?;
            let printed = shell.run_with(&host, &both, &statements).await?;
            ensure!(printed.success, "{printed:?}");
            lines(&printed.out, &["0 |  made", &format!("{number} | wrote")])?;
            statements.clear();
        }
        let host = host(cluster, 1)?;
        let wrong = [&tls[..], &["-u", ROLE, "-p", "wrong"]].concat();
        let mut all = String::new();
        for (options, why) in [
            (
                &wrong[..],
                "Provided username application and/or password are incorrect",
            ),
            (&tls, "Remote end requires authentication"),
            (&login, "TLS is required on this port"),
        ] {
            let printed = shell.run_with(&host, options, "SHOW HOST;").await?;
            ensure!(
                !printed.success && printed.err.contains(why),
                "{why}: {printed:?}"
            );
            all.push_str(&printed.err);
        }
        check_no_passwords(cluster, 3, &all)
    })
}

/// COPY uses all processors, and cqlsh has timeouts of its own.
#[cfg(test)]
mod real_time {
    use super::*;

    #[test]
    #[ignore = "release tier: process"]
    fn cqlsh_copies_flights_in_and_out_unchanged() -> anyhow::Result<()> {
        with_shell(3, async |shell, cluster| {
            let mut flights = flights()?;
            let (given, taken) = (shell.file("given.csv"), shell.file("taken.csv"));
            std::fs::write(&given, flights.join("\n") + "\n")?;
            let columns = flights.first().context("no header line")?.clone();
            let options = "WITH HEADER = TRUE AND NULL = 'NA' AND DATETIMEFORMAT = '%Y-%m-%dT%H:%M:%SZ' \
                       AND NUMPROCESSES = 2";
            let load = format!(
            "CREATE KEYSPACE demo WITH replication = {{'class': 'NetworkTopologyStrategy', 'dc1': 3}};
             CREATE TABLE demo.flights ({FLIGHTS_COLUMNS},
                 PRIMARY KEY ((origin, month, day), time_hour, carrier, flight));
             CONSISTENCY QUORUM;
             COPY demo.flights ({columns}) FROM '{}' {options};",
            given.display()
        );
            let printed = shell.succeed(&host(cluster, 1)?, &load).await?;
            let imported = format!("{FLIGHTS} rows imported from 1 files");
            ensure!(printed.contains(&imported), "{printed}");
            // The default page timeout of ten seconds keeps running while cqlsh formats the pages of other
            // ranges.
            let store = format!(
                "CONSISTENCY QUORUM;
             COPY demo.flights ({columns}) TO '{}' {options} AND PAGETIMEOUT = 120;",
                taken.display()
            );
            let printed = shell.succeed(&host(cluster, 2)?, &store).await?;
            let exported = format!("{FLIGHTS} rows exported to 1 files");
            ensure!(printed.contains(&exported), "{printed}");
            let text = std::fs::read_to_string(&taken)?;
            let mut taken: Vec<&str> = text.lines().collect();
            taken.sort_unstable();
            flights.sort_unstable();
            let other = taken
                .iter()
                .zip(&flights)
                .find(|(taken, given)| taken != given);
            ensure!(
                other.is_none() && taken.len() == flights.len(),
                "{} lines became {}; {other:?}",
                flights.len(),
                taken.len()
            );
            Ok(())
        })
    }
}
