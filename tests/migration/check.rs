//! Tests of `--check`.

use crate::support::{Importer, execute, rows, with_pair};

const SOURCE: &str = "
CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3};
CREATE TYPE ks.point (x int, y int);
CREATE TABLE ks.hits (k int PRIMARY KEY, n counter);
CREATE TABLE ks.events (k int, c int, \"l\u{1b}[2J\" list<int>, PRIMARY KEY (k, c));
CREATE TABLE ks.users (k int PRIMARY KEY, age int, name text)";

const CONFLICTING: &str = "
CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
CREATE TYPE ks.point (y int, x int);
CREATE TABLE ks.events (k int, c int, PRIMARY KEY (k, c)) WITH CLUSTERING ORDER BY (c DESC);
CREATE TABLE ks.users (k int PRIMARY KEY, age float, extra int) WITH default_time_to_live = 5";

#[test]
fn check_lists_all_problems_and_blockers_prevent_any_change() -> anyhow::Result<()> {
    with_pair(async |source, target| {
        execute(source, SOURCE).await?;
        let importer = Importer::new(source, target)?.with(&["--keyspace=ks"]);
        for (argument, message) in [
            (
                "--keyspace=KS",
                "keyspace KS does not exist in the source, which has [ks]",
            ),
            ("--keyspace=system_auth", "use --roles"),
            ("--table=user", "--table user: no such table"),
            (
                "--exclude=other.users",
                "--exclude other.users: no such object",
            ),
        ] {
            importer
                .run(&["--check", argument], 1)
                .await?
                .mentions(&[message])?;
        }
        importer
            .run(&["--check"], 3)
            .await?
            .mentions(&["replication factor is 3", "table ks.hits: counter updates"])?;
        let passed = importer
            .run(&["--check", "--replication=1", "--no-element-times"], 0)
            .await?;
        passed.mentions(&[
            "Blockers: none",
            "table ks.events: the write times and TTLs of l",
        ])?;
        assert!(!passed.stdout.contains('\u{1b}'));
        assert_eq!(importer.path("").read_dir()?.count(), 0);

        // This fails if a check created the keyspace.
        execute(target, CONFLICTING).await?;
        let before = rows(target, "DESCRIBE KEYSPACE ks").await?;
        importer.run(&[], 3).await?.mentions(&[
            "(x int, y int) in the source, but (y int, x int) in the target",
            "((k), c) in the source, but ((k), c DESC) in the target",
            "column age is int in the source, but float in the target",
            "ALTER TABLE ks.users ADD name text",
            "column extra exists only in the target",
            "default_time_to_live is 0 in the source, but 5",
        ])?;
        assert_eq!(rows(target, "DESCRIBE KEYSPACE ks").await?, before);
        Ok(())
    })
}
