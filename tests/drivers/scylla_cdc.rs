//! ScyllaDB's CDC libraries for Go and Java, unmodified, read change feeds.

use crate::clients::{run_client, wait_for_native_port};
use crate::ordinary_role::{LOGIN, with_ordinary_role};
use anyhow::ensure;
use quorate_harness::tools::{run, with_cache_lock};
use quorate_tests::proto::Consistency::Quorum;
use quorate_tests::proto::value::Kind;
use quorate_tests::{Cluster, Direct, Setup, until, with_cluster};
use std::fs::File;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const SOURCES: &str = "drivers/scylla_cdc";
/// The replicator stays 30 seconds behind, and polls an idle stream every 30 seconds.
const WITHIN: Duration = Duration::from_mins(4);

/// The replicator builds invalid statements for a static row, and for a write that omits a column whose user-defined type
/// is not frozen. The latter therefore has its own table.
const MIRRORED_SCHEMA: &str = "CREATE TYPE ks.point (x int, y text);
    CREATE TABLE ks.t (k int, a int, b int, v text, l list<int>, s set<text>, m map<int, text>,
        p frozen<point>, pair tuple<int, text>, f frozen<list<int>>, PRIMARY KEY (k, a, b))
        WITH CLUSTERING ORDER BY (a ASC, b DESC);
    CREATE TABLE ks.u (k int PRIMARY KEY, p point)";

/// Each statement is applied to its own partition, which has nine full rows.
const EDITS: [&str; 17] = [
    "UPDATE ks.t SET l = l + [4, 5], s = s + {'c'}, m[3] = 'z' WHERE a = 1 AND b = 1",
    "UPDATE ks.t SET l = [0] + l, s = s - {'a'}, m = m - {1} WHERE a = 1 AND b = 1",
    "UPDATE ks.t SET l[1] = 9, v = null, pair = null WHERE a = 1 AND b = 1",
    "UPDATE ks.t SET l = l - [2], pair = (null, 'y') WHERE a = 1 AND b = 1",
    "UPDATE ks.t SET l = [7], s = {'n'}, m = {}, p = {x: 2} WHERE a = 1 AND b IN (0, 1)",
    "UPDATE ks.t USING TTL 90000 SET v = 'brief', s = s + {'brief'} WHERE a = 1 AND b = 1",
    "UPDATE ks.t SET v = 'new' WHERE a = 5 AND b = 5",
    "DELETE l, s, m, p, f FROM ks.t WHERE a = 1 AND b = 1",
    "DELETE l[0], m[2] FROM ks.t WHERE a = 1 AND b = 1",
    "DELETE FROM ks.t WHERE a = 1 AND b = 1",
    "DELETE FROM ks.t WHERE a = 1",
    "DELETE FROM ks.t WHERE a > 0",
    "DELETE FROM ks.t WHERE a >= 1 AND a < 2",
    "DELETE FROM ks.t WHERE a = 1 AND b > 1",
    "DELETE FROM ks.t WHERE a = 1 AND b <= 1",
    "DELETE FROM ks.t WHERE a = 1 AND b >= 0 AND b < 2",
    "DELETE FROM ks.t WHERE (a, b) > (0, 1) AND (a, b) <= (2, 0)",
];

const OTHER_WRITES: &str = "INSERT INTO ks.t (k, a, b) VALUES (-1, 0, 0) IF NOT EXISTS;
    INSERT INTO ks.t (k, a, b) VALUES (-2, 0, 0);
    DELETE FROM ks.t WHERE k = -2;
    INSERT INTO ks.t (k, a, b, v, l) VALUES (-2, 1, 1, 'brief', [1]) USING TTL 90000;
    INSERT INTO ks.u (k, p) VALUES (1, {x: 1, y: 'a'});
    UPDATE ks.u SET p.x = 2 WHERE k = 1;
    INSERT INTO ks.u (k, p) VALUES (2, {x: 1, y: 'a'});
    DELETE p.y FROM ks.u WHERE k = 2;
    INSERT INTO ks.u (k, p) VALUES (3, {x: 1, y: 'a'});
    UPDATE ks.u SET p = {y: 'b'} WHERE k = 3";

async fn execute(node: &Direct, script: &str) -> anyhow::Result<()> {
    for statement in script.split(';') {
        node.execute(statement, Vec::new(), Quorum).await?;
    }
    Ok(())
}

async fn create_schema(cluster: &mut Cluster, nodes: u8, script: &str) -> anyhow::Result<Direct> {
    let node = cluster.direct(1)?;
    execute(&node, &format!("CREATE KEYSPACE ks WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {nodes}}}; {script}")).await?;
    cluster.wait_until_ready().await?;
    wait_for_native_port(cluster, nodes).await?;
    Ok(node)
}

/// Returns the mirrored rows, and their remaining TTLs in hours.
async fn contents(node: &Direct) -> anyhow::Result<Vec<Option<Kind>>> {
    let mut values = Vec::new();
    for query in [
        "SELECT JSON * FROM ks.t",
        "SELECT JSON * FROM ks.u",
        "SELECT JSON k, (ttl(v) + 1800) / 3600 FROM ks.t",
    ] {
        let rows = node.read_all_pages(query, Quorum, 1_000).await?;
        values.extend(rows.into_iter().flatten().map(|value| value.kind));
    }
    Ok(values)
}

#[test]
#[ignore = "release tier: scylla-cdc"]
fn go_replicator_reproduces_tables() -> anyhow::Result<()> {
    let package = Path::new("github.com/scylladb/scylla-cdc-go/examples/replicator");
    let program = quorate_tests::go::build(SOURCES, package, "replicator")?;
    // The replicator has no option for a login.
    with_cluster(Setup::nodes(3), async |cluster| {
        let mut destination = Cluster::launch(Setup::nodes(1)).await?;
        let mirror = create_schema(&mut destination, 1, MIRRORED_SCHEMA).await?;
        let schema = format!(
            "{MIRRORED_SCHEMA}; ALTER TABLE ks.t WITH cdc = true; ALTER TABLE ks.u WITH cdc = true"
        );
        let source = create_schema(cluster, 3, &schema).await?;
        let log = tempfile::NamedTempFile::new()?;
        let _replicator = tokio::process::Command::new(program)
            .args([
                "-keyspace",
                "ks",
                "-table",
                "t,u",
                "-progress-table",
                "ks.progress",
            ])
            .args([
                "-source",
                &cluster.host(2),
                "-destination",
                &destination.host(1),
            ])
            .args([
                "-read-consistency",
                "quorum",
                "-write-consistency",
                "quorum",
            ])
            .stderr(File::create(log.path())?)
            .kill_on_drop(true)
            .spawn()?;
        for (key, edit) in EDITS.iter().enumerate() {
            for row in 0..9 {
                let insert = format!(
                    "INSERT INTO ks.t (k, a, b, v, l, s, m, p, pair, f) VALUES ({key}, {}, {}, 'v', [1, 2, 3],
                        {{'a', 'b'}}, {{1: 'x', 2: 'y'}}, {{x: 1, y: 'p'}}, (1, 'one'), [8, 9])",
                    row / 3,
                    row % 3
                );
                execute(&source, &insert).await?;
            }
            execute(&source, &format!("{edit} AND k = {key}")).await?;
        }
        execute(&source, OTHER_WRITES).await?;
        let expected = contents(&source).await?;
        ensure!(expected.len() > 200, "the source has only {expected:?}");
        let result = until("the mirror equals the source", WITHIN, async || {
            let actual = contents(&mirror).await?;
            let difference = actual.iter().zip(&expected).find(|(a, b)| a != b);
            ensure!(
                actual == expected,
                "{} of {} rows; {difference:?}",
                actual.len(),
                expected.len()
            );
            Ok(())
        })
        .await;
        let printed = std::fs::read_to_string(log.path())?;
        ensure!(result.is_ok(), "{result:?}\n{printed}");
        ensure!(
            printed.contains("the TTL for ks.t is 86400 seconds"),
            "{printed}"
        );
        Ok(())
    })
}

#[test]
#[ignore = "release tier: scylla-cdc"]
fn go_library_reads_images() -> anyhow::Result<()> {
    const CHANGES: [&str; 5] = [
        "[] [k=1 v=2] [k=1 v=2]",
        "[k=1 v=2 w=null] [k=1 w=3] [k=1 v=2 w=3]",
        "[k=1 v=2 w=3] [k=1 v=null] [k=1 w=3]",
        "[k=1 v=null w=3] [k=1] []",
        // As in ScyllaDB, the deletion of a partition has no image.
        "[] [k=1] []",
    ];
    let program = quorate_tests::go::build(SOURCES, Path::new("images.go"), "images")?;
    with_cluster(Setup::nodes(3), async |cluster| {
        let script = "CREATE TABLE ks.t (k int, c int, v int, w int, PRIMARY KEY (k, c))
            WITH cdc = {'enabled': true, 'preimage': 'full', 'postimage': true}";
        let node = create_schema(cluster, 3, script).await?;
        let writes = "INSERT INTO ks.t (k, c, v) VALUES (1, 0, 2);
            UPDATE ks.t SET w = 3 WHERE k = 1 AND c = 0;
            UPDATE ks.t SET v = null WHERE k = 1 AND c = 0 IF w = 3;
            DELETE FROM ks.t WHERE k = 1 AND c = 0;
            DELETE FROM ks.t WHERE k = 1";
        execute(&node, writes).await?;
        let mut command = Command::new(&program);
        command.args([cluster.host(2), CHANGES.len().to_string()]);
        let printed = run_client(cluster, command).await?;
        let changes: Vec<_> = printed
            .lines()
            .filter_map(|line| line.strip_prefix("change "))
            .collect();
        ensure!(changes == CHANGES, "{printed}");
        Ok(())
    })
}

/// Returns the command that runs `Follow.java`. Fetches the jars on the first run.
fn java_program() -> anyhow::Result<Command> {
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join(SOURCES);
    with_cache_lock("scylla-cdc-1.3.9", |cache| {
        let class_path = format!("{0}/*:{0}", cache.display());
        run(Command::new("mvn")
            .args(["-q", "-B", "dependency:copy"])
            .arg(format!("-DoutputDirectory={}", cache.display()))
            .current_dir(&sources))?;
        run(Command::new("javac")
            .args(["-cp", &class_path, "-d"])
            .arg(cache)
            .arg(sources.join("Follow.java")))?;
        let mut command = Command::new("java");
        command.args([
            "-Xmx256m",
            "-XX:TieredStopAtLevel=1",
            "-cp",
            &class_path,
            "Follow",
        ]);
        Ok(command)
    })
}

#[test]
#[ignore = "release tier: scylla-cdc"]
fn java_library_reads_each_change_once_and_in_order() -> anyhow::Result<()> {
    const KEYS: usize = 40;
    const ROWS: [&str; 7] = [
        "ROW_INSERT c=1 v=a shared=null ttl=900 removed=[]",
        "ROW_UPDATE c=1 v=deleted shared=null ttl=null removed=[2]",
        "ROW_UPDATE c=null v=null shared=7 ttl=null removed=[]",
        "ROW_DELETE c=1 v=null shared=null ttl=null removed=[]",
        "ROW_RANGE_DELETE_EXCLUSIVE_LEFT_BOUND c=1 v=null shared=null ttl=null removed=[]",
        "ROW_RANGE_DELETE_INCLUSIVE_RIGHT_BOUND c=5 v=null shared=null ttl=null removed=[]",
        "PARTITION_DELETE c=null v=null shared=null ttl=null removed=[]",
    ];
    let mut command = java_program()?;
    with_ordinary_role(Setup::nodes(3), async |cluster| {
        let schema = "CREATE TYPE ks.point (x int, y text);
            CREATE TABLE ks.t (k int, c int, v text, shared int STATIC, s set<int>, l list<int>, p point, PRIMARY KEY (k, c)) WITH cdc = true";
        let node = create_schema(cluster, 3, schema).await?;
        command
            .envs(LOGIN)
            .args([cluster.host(2), (KEYS * ROWS.len()).to_string()]);
        let write = async {
            // The pace lets the reader catch up, so that later writes race with its windows.
            let mut pace = tokio::time::interval(Duration::from_millis(750));
            for key in 0..KEYS {
                pace.tick().await;
                let script = format!(
                    "INSERT INTO ks.t (k, c, v, s, l, p) VALUES ({key}, 1, 'a', {{1, 2}}, [3], {{x: 4}}) USING TTL 900;
                    UPDATE ks.t SET v = null, s = s - {{2}} WHERE k = {key} AND c = 1;
                    UPDATE ks.t SET shared = 7 WHERE k = {key};
                    DELETE FROM ks.t WHERE k = {key} AND c = 1;
                    DELETE FROM ks.t WHERE k = {key} AND c > 1 AND c <= 5;
                    DELETE FROM ks.t WHERE k = {key}"
                );
                execute(&node, &script).await?;
            }
            Ok(())
        };
        let (printed, ()) = tokio::try_join!(run_client(cluster, command), write)?;
        for key in 0..KEYS {
            let prefix = format!("{key} ");
            let rows: Vec<_> = printed
                .lines()
                .filter_map(|line| line.strip_prefix(&prefix))
                .collect();
            ensure!(rows == ROWS, "partition {key} has {rows:#?}");
        }
        Ok(())
    })
}
