//! Log tables as drivers and tools see them in the schema.

use super::{LOG, WITHIN, create_schema, execute, literal, published, select, texts};
use anyhow::ensure;
use quorate_tests::native::{Native, REGISTER, frame};
use quorate_tests::{Setup, fails_with, with_cluster};
use scylla::client::session_builder::SessionBuilder;

#[test]
fn drivers_find_the_tables_only_while_a_feed_exists() -> anyhow::Result<()> {
    const TABLES: [(&str, &str); 4] = [
        ("system_distributed", "cdc_generation_timestamps"),
        ("system_distributed", "cdc_streams_descriptions_v2"),
        ("system_schema", "scylla_keyspaces"),
        ("ks", "t_scylla_cdc_log"),
    ];
    with_cluster(Setup::nodes(1), async |cluster| {
        let node = create_schema(
            cluster,
            1,
            "CREATE TABLE ks.t (k int PRIMARY KEY, l list<int>)",
        )
        .await?;
        let builder = SessionBuilder::new().known_node(format!("{}:9042", cluster.host(1)));
        let session = Box::pin(builder.build()).await?;
        let mut listener = Native::open(&cluster.host(1)).await?;
        listener
            .ask(&frame(1, REGISTER, b"\0\x01\0\x0dSCHEMA_CHANGE"))
            .await?;
        for is_enabled in [false, true, false] {
            execute(&node, &format!("ALTER TABLE ks.t WITH cdc = {is_enabled}")).await?;
            let generations = select(
                &node,
                "time FROM system_distributed.cdc_generation_timestamps WHERE key = 'timestamps'",
            )
            .await;
            if is_enabled {
                ensure!(generations?.len() == 1);
                let mut unannounced = TABLES.to_vec();
                while !unannounced.is_empty() {
                    let event = tokio::time::timeout(WITHIN, listener.answer()).await??;
                    let text = String::from_utf8_lossy(&event.body);
                    unannounced
                        .retain(|(_, table)| !(text.contains("CREATED") && text.ends_with(table)));
                }
            } else {
                fails_with(generations, "does not exist")?;
            }
            session.refresh_metadata().await?;
            let state = session.get_cluster_state();
            for (keyspace, table) in TABLES {
                let is_listed = state
                    .get_keyspace(keyspace)
                    .is_some_and(|keyspace| keyspace.tables.contains_key(table));
                ensure!(is_listed == is_enabled, "{table} with cdc = {is_enabled}");
            }
        }
        Ok(())
    })
}

#[test]
fn schema_dump_recreates_the_feed_and_its_read_only_log() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let schema = "CREATE TABLE ks.t (k int PRIMARY KEY) WITH cdc = {'enabled': true, 'ttl': 600, 'streams': 2}";
        let node = create_schema(cluster, 1, schema).await?;
        let dump = texts(&node, "DESCRIBE SCHEMA", 100).await?;
        execute(&node, "DROP KEYSPACE ks").await?;
        execute(&node, dump.concat().trim_end_matches(';')).await?;
        ensure!(texts(&node, "DESCRIBE SCHEMA", 100).await? == dump);
        execute(&node, "INSERT INTO ks.t (k) VALUES (1)").await?;
        published(&node, 1).await?;

        let rows = select(
            &node,
            "extensions FROM system_schema.tables WHERE keyspace_name = 'ks'",
        )
        .await?;
        let extension = concat!(
            "{cdc:0x02000000",
            "07000000656e61626c6564",
            "0400000074727565",
            "0300000074746c",
            "03000000363030}"
        );
        ensure!(
            rows.iter()
                .map(|row| literal(row, "extensions"))
                .eq([extension, "{}"]),
            "{rows:?}"
        );
        let described = texts(&node, &format!("DESCRIBE TABLE {LOG}"), 100)
            .await?
            .concat();
        ensure!(
            described.contains(r#""cdc$time" timeuuid"#)
                && described.lines().all(|line| line.starts_with("--")),
            "{described}"
        );
        let plan = texts(&node, &format!("EXPLAIN SELECT * FROM {LOG}"), 100).await?;
        ensure!(
            plan.concat().contains("computed from the change feed"),
            "{plan:?}"
        );
        let explain = format!("EXPLAIN CONSISTENCY SELECT * FROM {LOG}");
        fails_with(execute(&node, &explain).await, "cannot be used on the log")?;
        let estimates = select(
            &node,
            "* FROM system.size_estimates WHERE keyspace_name = 'ks'",
        )
        .await?;
        ensure!(
            estimates
                .iter()
                .any(|row| literal(row, "table_name") == "t_scylla_cdc_log")
        );
        for statement in [
            format!(r#"DELETE FROM {LOG} WHERE "cdc$stream_id" = 0x01"#),
            format!("TRUNCATE {LOG}"),
            format!("DROP TABLE {LOG}"),
            format!("ALTER TABLE {LOG} ADD v int"),
            format!("CREATE INDEX ON {LOG} (k)"),
        ] {
            fails_with(execute(&node, &statement).await, "is read-only")?;
        }
        Ok(())
    })
}
