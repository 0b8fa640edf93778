//! Tests that secondary indexes never change a result. A table with random indexes must return the same pages
//! as a copy without indexes, even if replicas have missed writes. Also tests nearest-neighbour vector
//! search.

use crate::random_statements::{inject_outage, reachable, restore};
use anyhow::{Context, ensure};
use futures_util::{StreamExt, TryStreamExt, stream};
use quorate_client::proto::execute_response::Result as Outcome;
use quorate_client::proto::{Consistency, Options, Value};
use quorate_tests::{Cluster, Direct, Random, Setup, integer, until, with_cluster};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_mins(1);
const IN_FLIGHT: usize = 8;
const ROUNDS: u32 = 4;
const WRITES_PER_ROUND: usize = 150;
const QUERIES_PER_ROUND: usize = 80;

/// Index targets, each with the conditions that its index serves. `?` stands for a small number.
const TARGETS: [(&str, &[&str]); 10] = [
    ("v", &["v = ?", "v IN (?, ?)", "v > ?", "v >= ? AND v < ?"]),
    (
        "w",
        &["w = 'a?b?'", "w LIKE 'a?%'", "w LIKE '%b?'", "w <= 'a?'"],
    ),
    ("s", &["s = ?", "s < ?"]),
    ("d", &["d = ?", "d > ?"]),
    ("b", &["b = ?", "b >= ?"]),
    ("e", &["e CONTAINS ?", "e CONTAINS ? AND e CONTAINS ?"]),
    ("keys(m)", &["m CONTAINS KEY ?"]),
    ("values(m)", &["m CONTAINS ?"]),
    ("entries(m)", &["m[?] = ?"]),
    ("full(f)", &["f = [?]", "f > [?]"]),
];

/// Templates of writes. `$` stands for the table name followed by a timestamp clause.
const WRITES: [&str; 12] = [
    "UPDATE $ SET v = ? WHERE ROW",
    "UPDATE $ SET v = ?, w = 'a?b?' WHERE ROW",
    "UPDATE $ SET w = 'a?b?', f = [?] WHERE ROW",
    "UPDATE $ SET v = ?, w = 'a?b?', e = {?, ?}, m = {?: ?}, f = [?] WHERE ROW",
    "UPDATE $ SET e = e + {?}, m[?] = ? WHERE ROW",
    "UPDATE $ SET e = e - {?}, v = null WHERE ROW",
    "UPDATE $ SET s = ? WHERE KEY",
    "UPDATE $ SET s = ?, v = ? WHERE ROW",
    "DELETE s FROM $ WHERE KEY",
    "DELETE FROM $ WHERE ROW",
    "DELETE FROM $ WHERE KEY AND c > ?",
    "DELETE FROM $ WHERE KEY",
];

/// Templates of queries. `%` stands for the conditions.
const QUERIES: [&str; 7] = [
    "SELECT * FROM $ WHERE %",
    "SELECT * FROM $ WHERE %",
    "SELECT a, b, c, d, s FROM $ WHERE % LIMIT 7",
    "SELECT a, b, c, d FROM $ WHERE % PER PARTITION LIMIT 2",
    "SELECT count(*) FROM $ WHERE %",
    "SELECT a, b, count(*), max(v) FROM $ WHERE % GROUP BY a, b",
    "SELECT * FROM $ WHERE c >= ? AND %",
];

fn pick<T: Copy + Default>(random: &mut Random, all: &[T]) -> T {
    random.choice(all).copied().unwrap_or_default()
}

fn with_numbers(text: &str, random: &mut Random) -> String {
    let text = text.replace("ROW", "KEY AND c = ? AND d = ?");
    let text = text.replace("WHERE KEY", "WHERE a = ? AND b = ?");
    let digit = |letter| match letter {
        '?' => char::from(b'0' + random.below(4) as u8),
        other => other,
    };
    text.chars().map(digit).collect()
}

async fn run(node: &Direct, cql: &str, level: Consistency) -> anyhow::Result<()> {
    let run = async || Ok(node.execute(cql, Vec::new(), level).await.map(drop)?);
    until(cql, TIMEOUT, run).await
}

/// Returns the non-empty pages of a query, fetching each page through the next node.
async fn pages(
    nodes: &[Direct],
    cql: &str,
    mut options: Options,
) -> anyhow::Result<Vec<Vec<Vec<Value>>>> {
    let mut pages = Vec::new();
    for node in nodes.iter().cycle() {
        let ask = async || Ok(node.execute_with(cql, Vec::new(), options.clone()).await?);
        let Some(Outcome::Rows(page)) = until(cql, TIMEOUT, ask).await?.result else {
            anyhow::bail!("{cql} was answered without rows");
        };
        pages.push(
            page.rows
                .into_iter()
                .map(|row| row.values)
                .collect::<Vec<_>>(),
        );
        options.paging_state = page.paging_state;
        if options.paging_state.is_empty() {
            break;
        }
    }
    pages.retain(|rows| !rows.is_empty());
    Ok(pages)
}

/// The state of a workload on an indexed table and its unindexed copy.
struct Tables {
    random: Random,
    level: Consistency,
    timestamp: u64,
}

impl Tables {
    async fn create(&mut self, node: &Direct, replicas: u8) -> anyhow::Result<()> {
        let replication =
            format!("{{'class': 'SimpleStrategy', 'replication_factor': {replicas}}}");
        let keyspace = format!("CREATE KEYSPACE IF NOT EXISTS ks WITH replication = {replication}");
        run(node, &keyspace, self.level).await?;
        let order = [(); 2].map(|()| pick(&mut self.random, &["ASC", "DESC"]));
        let number = pick(&mut self.random, &["int", "varint", "double", "decimal"]);
        for name in ["indexed", "plain"] {
            let table = format!(
                "CREATE TABLE IF NOT EXISTS ks.{name} (a int, b int, c int, d {number}, s int STATIC, v {number}, w text, \
                 e set<{number}>, m map<int, {number}>, f frozen<list<int>>, PRIMARY KEY ((a, b), c, d)) \
                 WITH CLUSTERING ORDER BY (c {}, d {})",
                order[0], order[1]
            );
            run(node, &table, self.level).await?;
        }
        Ok(())
    }

    /// Creates some indexes and drops others, without waiting for the builds.
    async fn change_indexes(&mut self, node: &Direct) -> anyhow::Result<()> {
        for (number, (target, _)) in TARGETS.iter().enumerate() {
            let cql = match self.random.below(5) {
                0 => format!("DROP INDEX IF EXISTS ks.i{number}"),
                1 => format!("CREATE INDEX IF NOT EXISTS i{number} ON ks.indexed ({target})"),
                _ => format!(
                    "CREATE INDEX IF NOT EXISTS i{number} ON ks.indexed ({target}) USING 'sai'"
                ),
            };
            run(node, &cql, self.level).await?;
        }
        Ok(())
    }

    async fn write(&mut self, nodes: &[Direct]) -> anyhow::Result<()> {
        let mut jobs = Vec::new();
        for node in nodes.iter().cycle().take(WRITES_PER_ROUND) {
            // Deletions of many rows are last in `WRITES`, and are chosen less often.
            let choices = WRITES
                .split_at(WRITES.len() - self.random.below(4) as usize)
                .0;
            let cql = with_numbers(pick(&mut self.random, choices), &mut self.random);
            // Some timestamps are out of order.
            self.timestamp += 1;
            let timestamp = self.timestamp + self.random.below(40);
            let table = |name| format!("ks.{name} USING TIMESTAMP {timestamp}");
            jobs.extend(["indexed", "plain"].map(|name| (node, cql.replace('$', &table(name)))));
        }
        let level = self.level;
        let running =
            stream::iter(jobs).map(|(node, cql)| async move { run(node, &cql, level).await });
        running.buffer_unordered(IN_FLIGHT).try_collect().await
    }

    /// Runs random queries on both tables and compares the results. Returns the number of rows found.
    async fn compare(&mut self, nodes: &[Direct]) -> anyhow::Result<usize> {
        let random = &mut self.random;
        let mut found = 0;
        for _ in 0..QUERIES_PER_ROUND {
            let mut targets = TARGETS.to_vec();
            let mut conditions = Vec::new();
            for _ in 0..=random.below(2) {
                let (_, served) = targets.swap_remove(random.below(targets.len() as u64) as usize);
                conditions.push(pick(random, served));
            }
            if random.one_in(5) && conditions.iter().all(|one| !one.starts_with('b')) {
                conditions.push("a = ? AND b = ?");
            }
            let cql = pick(random, &QUERIES).replace('%', &conditions.join(" AND "));
            let cql = with_numbers(&cql, random) + " ALLOW FILTERING";
            let options = Options {
                consistency: self.level.into(),
                page_size: pick(random, &[1, 2, 5, 1_000]),
                ..Options::default()
            };
            let indexed = pages(nodes, &cql.replace('$', "ks.indexed"), options.clone()).await?;
            let plain = pages(nodes, &cql.replace('$', "ks.plain"), options.clone()).await?;
            // On a busy machine a page may end early.
            let is_cut = |pages: &[Vec<_>]| {
                let mut before_last = pages.iter().rev().skip(1);
                before_last.any(|page| page.len() < options.page_size as usize)
            };
            let are_cut = is_cut(&indexed) || is_cut(&plain);
            ensure!(
                indexed == plain || are_cut && indexed.concat() == plain.concat(),
                "{cql} in pages of {}\nby indexes: {indexed:?}\nwithout: {plain:?}",
                options.page_size
            );
            found += indexed.iter().map(Vec::len).sum::<usize>();
        }
        Ok(found)
    }
}

fn with_tables(
    nodes: u8,
    level: Consistency,
    mut round: impl AsyncFnMut(&mut Cluster, &mut Tables) -> anyhow::Result<usize>,
) -> anyhow::Result<()> {
    let seed = Random::seed();
    with_cluster(without_hints(nodes), async |cluster| {
        let mut tables = Tables {
            random: Random::new(seed),
            level,
            timestamp: 1,
        };
        tables.create(&cluster.direct(1)?, nodes).await?;
        let mut found = 0;
        for _ in 0..ROUNDS {
            tables.change_indexes(&cluster.direct(1)?).await?;
            found += round(cluster, &mut tables).await?;
        }
        ensure!(found > 100, "{found} rows say nothing");
        Ok(())
    })
    .with_context(|| format!("seed {seed}: repeat its statements with QUORATE_SEED={seed}"))
}

/// Returns a setup without hinted handoff, so that only read repair delivers missed writes.
fn without_hints(nodes: u8) -> Setup {
    Setup::nodes(nodes)
        .short_timeouts()
        .set("hinted_handoff=false")
        .set("range_timeout_ms=3000")
}

#[test]
#[ignore = "release tier: process"]
fn indexed_results_match_unindexed_on_one_node_across_crashes() -> anyhow::Result<()> {
    with_tables(1, Consistency::One, async |cluster, tables| {
        tables.write(&[cluster.direct(1)?]).await?;
        if tables.random.one_in(2) {
            cluster.admin(1, &["flush"]).await?;
        }
        tables.write(&[cluster.direct(1)?]).await?;
        let found = tables.compare(&[cluster.direct(1)?]).await?;
        cluster.kill(1)?;
        cluster.start(1)?;
        cluster.wait_until_ready().await?;
        Ok(found + tables.compare(&[cluster.direct(1)?]).await?)
    })
}

#[test]
#[ignore = "release tier: stress"]
fn indexed_results_match_unindexed_at_quorum_with_diverged_replicas() -> anyhow::Result<()> {
    with_tables(3, Consistency::Quorum, async |cluster, tables| {
        for _ in 0..2 {
            let outage = inject_outage(cluster, &mut tables.random)?;
            tables.write(&reachable(cluster, outage)?).await?;
            restore(cluster, outage).await?;
        }
        let nodes = [cluster.direct(1)?, cluster.direct(2)?, cluster.direct(3)?];
        tables.compare(&nodes).await
    })
}

/// The vectors lie on a line, so the nearest ones are known.
/// **NR1**.
#[test]
fn ann_search_at_quorum_finds_nearest_rows_with_diverged_replicas() -> anyhow::Result<()> {
    with_cluster(without_hints(3), async |cluster| {
        let level = Consistency::Quorum;
        for cql in [
            "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
            "CREATE TABLE ks.t (k int PRIMARY KEY, e vector<float, 2>, colour text)",
            "CREATE INDEX nearness ON ks.t (e) USING 'sai' WITH OPTIONS = {'similarity_function': 'euclidean'}",
            "CREATE INDEX ON ks.t (colour) USING 'sai'",
        ] {
            run(&cluster.direct(1)?, cql, level).await?;
        }
        for key in 0..100 {
            let cql = format!("INSERT INTO ks.t (k, e, colour) VALUES ({key}, [{key}, 0], 'grey')");
            run(&cluster.direct(1)?, &cql, Consistency::All).await?;
        }
        let moved =
            (0..30).map(|key| format!("UPDATE ks.t SET e = [{}, 0] WHERE k = {key}", 500 + key));
        let added = ["UPDATE ks.t SET e = [999, 0] WHERE k = 200".to_owned()];
        let painted = [
            "UPDATE ks.t SET colour = 'red' WHERE k IN (50, 200)",
            "DELETE FROM ks.t WHERE k = 31",
        ];
        let missed: [Vec<String>; 2] = [
            moved.chain(added).collect(),
            painted.map(str::to_owned).into(),
        ];
        for (absent, statements) in (1..).zip(missed) {
            cluster.kill(absent)?;
            for cql in statements {
                run(&cluster.direct(3)?, &cql, level).await?;
            }
            cluster.start(absent)?;
            cluster.wait_until_ready().await?;
        }
        let stats = cluster.admin(1, &["tablestats", "ks.t"]).await?;
        ensure!(stats.contains("nearness"), "{stats}");
        cluster.kill(3)?;
        for (condition, level, expected) in [
            ("WHERE colour = 'red'", level, &[50, 200][..]),
            ("WHERE colour NOT IN ('grey')", level, &[50, 200]),
            ("WHERE k IN (1, 2, 31, 35, 99, 200)", level, &[35, 99, 1]),
            ("WHERE k = 3", Consistency::Serial, &[3]),
            ("WHERE k = 3 AND colour = 'red'", Consistency::Serial, &[]),
            ("", level, &[30, 32, 33]),
        ] {
            let cql = format!(
                "SELECT k FROM ks.t {condition} ORDER BY e ANN OF [0, 0] LIMIT 3 ALLOW FILTERING"
            );
            let node = cluster.direct(1)?;
            let ask = async || Ok(node.read_all_pages(&cql, level, 100).await?);
            let found = until(&cql, TIMEOUT, ask).await?.concat();
            let expected: Vec<Value> = expected.iter().map(|key| integer(*key)).collect();
            ensure!(found == expected, "{cql}: {found:?}");
        }
        Ok(())
    })
}

/// Evaluating the static condition once per row would take minutes, and every attempt would time out.
#[test]
fn large_static_values_beside_many_rows_do_not_stall_a_read() -> anyhow::Result<()> {
    const COUNT: i64 = 20_000;
    with_cluster(Setup::nodes(1), async |cluster| {
        let (node, level) = (cluster.direct(1)?, Consistency::One);
        let elements: Vec<_> = (0..COUNT).map(|number| number.to_string()).collect();
        for cql in [
            "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
            "CREATE TABLE ks.t (k int, c int, s frozen<set<int>> STATIC, e vector<float, 2>, PRIMARY KEY (k, c))",
            "CREATE INDEX ON ks.t (e) USING 'sai' WITH OPTIONS = {'similarity_function': 'euclidean'}",
            &format!("UPDATE ks.t SET s = {{{}}} WHERE k = 0", elements.join(",")),
        ] {
            run(&node, cql, level).await?;
        }
        for some in elements.chunks(500) {
            let rows = some.iter();
            let rows =
                rows.map(|c| format!("UPDATE ks.t SET e = [{c}, 0] WHERE k = 0 AND c = {c};"));
            let rows: String = rows.collect();
            run(&node, &format!("BEGIN BATCH {rows} APPLY BATCH"), level).await?;
        }
        for (cql, expected) in [
            (
                "SELECT count(*) FROM ks.t WHERE s NOT CONTAINS -1 ALLOW FILTERING",
                vec![integer(COUNT)],
            ),
            (
                "SELECT c FROM ks.t WHERE s CONTAINS -1 ORDER BY e ANN OF [0, 0] LIMIT 1 ALLOW FILTERING",
                Vec::new(),
            ),
        ] {
            let ask = async || Ok(node.read_all_pages(cql, level, 5_000).await?);
            assert_eq!(until(cql, TIMEOUT, ask).await?.concat(), expected, "{cql}");
        }
        Ok(())
    })
}
