//! Tests the statements of roles that have few permissions.

use anyhow::{Context, ensure};
use quorate_client::Access;
use quorate_tests::proto::load_cell::{Element, ExpectedCounter};
use quorate_tests::proto::{self, Consistency, LoadCell, LoadRequest, LoadRow};
use quorate_tests::{Cluster, Direct, Setup, fails_with, integer, text, with_cluster};
use scylla::client::session::Session;
use scylla::client::session_builder::SessionBuilder;
use scylla::statement::Statement;
use scylla::statement::batch::Batch;

const PASSWORD: &str = "differential";
/// The password's hash at bcrypt's lowest cost.
const HASH: &str = "$2a$04$Ei7n5AQmBghuGF1fRMFjgux1Legy735CoyizjAGl45O//IS/zIe72";
const SCHEMA: &str =
    "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
    CREATE TABLE ks.t (k int PRIMARY KEY, v int);
    INSERT INTO ks.t (k, v) VALUES (1, 7)";

/// Runs statements as the superuser, and waits until every node has their changes.
async fn administer(cluster: &mut Cluster, script: &str) -> anyhow::Result<()> {
    let node = cluster.direct(1)?;
    for statement in script.split(';') {
        node.execute(statement, Vec::new(), Consistency::One)
            .await?;
    }
    cluster.wait_until_ready().await
}

async fn create_role(cluster: &mut Cluster, role: &str) -> anyhow::Result<Session> {
    administer(
        cluster,
        &format!("CREATE ROLE {role} WITH LOGIN = true AND HASHED PASSWORD = '{HASH}'"),
    )
    .await?;
    let builder = SessionBuilder::new()
        .known_node(format!("{}:9042", cluster.host(1)))
        .fetch_schema_metadata(false)
        .auto_await_schema_agreement(false);
    Ok(Box::pin(builder.user(role, PASSWORD).build()).await?)
}

fn direct_as(cluster: &Cluster, number: u8, role: &str) -> anyhow::Result<Direct> {
    Direct::new(
        &cluster.client_address(number)?,
        Access::default().credentials(role, PASSWORD)?,
    )
}

#[test]
fn conditions_need_select_and_the_error_names_the_grant() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1).with_roles(), async |cluster| {
        administer(cluster, SCHEMA).await?;
        let writer = create_role(cluster, "writer").await?;
        administer(cluster, r#"GRANT MODIFY ON KEYSPACE ks TO writer; CREATE TABLE ks."Hits" (k int PRIMARY KEY, n counter)"#).await?;
        let grant = "GRANT SELECT ON ks.t TO writer";
        let plain = "DELETE v FROM ks.t WHERE k = 1";
        let guess = "UPDATE ks.t SET v = 0 WHERE k = 1 IF v = 0";
        for statement in [
            guess,
            "INSERT INTO ks.t (k) VALUES (1) IF NOT EXISTS",
            "DELETE FROM ks.t WHERE k = 1 IF EXISTS",
            &format!("BEGIN BATCH {plain}; {guess} APPLY BATCH"),
            &format!("EXPLAIN CONSISTENCY {guess}"),
        ] {
            fails_with(writer.query_unpaged(statement, ()).await, grant)?;
        }
        let mut batch = Batch::default();
        batch.append_statement(plain);
        batch.append_statement(guess);
        fails_with(writer.batch(&batch, ((), ())).await, grant)?;
        writer
            .query_unpaged("INSERT INTO ks.t (k) VALUES (2)", ())
            .await?;
        administer(cluster, grant).await?;
        let result = writer.query_unpaged(guess, ()).await?.into_rows_result()?;
        ensure!(result.single_row::<(bool, i32)>()? == (false, 7));

        let grant = r#"GRANT SELECT ON ks."Hits" TO writer"#;
        let mut service = direct_as(cluster, 1, "writer")?.service;
        ensure!(
            service
                .load(counter_load(None))
                .await?
                .into_inner()
                .rejected
                .is_empty()
        );
        let conditional = counter_load(Some(ExpectedCounter { value: Some(5) }));
        let denied = service.load(conditional.clone()).await;
        fails_with(denied.map_err(|status| status.message().to_owned()), grant)?;
        administer(cluster, grant).await?;
        ensure!(
            service
                .load(conditional)
                .await?
                .into_inner()
                .rejected
                .is_empty()
        );
        Ok(())
    })
}

fn counter_load(expected: Option<ExpectedCounter>) -> LoadRequest {
    LoadRequest {
        keyspace: "ks".to_owned(),
        table: "Hits".to_owned(),
        columns: vec!["n".to_owned()],
        rows: vec![LoadRow {
            key: vec![vec![0; 4].into()],
            cells: vec![LoadCell {
                value: Some(5_i64.to_be_bytes().to_vec().into()),
                element: expected.map(Element::ExpectedCounter),
                ..LoadCell::default()
            }],
            ..LoadRow::default()
        }],
        ..LoadRequest::default()
    }
}

#[test]
fn permissions_are_checked_at_execution_and_not_by_prepare() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1).with_roles(), async |cluster| {
        administer(cluster, SCHEMA).await?;
        let session = create_role(cluster, "app").await?;
        let insert = session.prepare("INSERT INTO ks.t (k) VALUES (?)").await?;
        fails_with(
            session.execute_unpaged(&insert, (2,)).await,
            "no MODIFY permission",
        )?;
        // CREATE does not apply to a table, and is ignored.
        administer(cluster, "GRANT CREATE, MODIFY ON ks.t TO app").await?;
        session.execute_unpaged(&insert, (2,)).await?;
        administer(cluster, "ALTER ROLE app WITH LOGIN = false").await?;
        fails_with(
            session.prepare("SELECT k FROM ks.t").await,
            "You have not logged in",
        )?;
        administer(cluster, "DROP ROLE app").await?;
        fails_with(
            session.prepare("SELECT k FROM ks.t").await,
            "has been dropped",
        )
    })
}

#[test]
fn any_role_reads_size_estimates() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1).with_roles(), async |cluster| {
        administer(cluster, SCHEMA).await?;
        let session = create_role(cluster, "app").await?;
        for table in ["size_estimates", "table_estimates"] {
            let query = format!(
                "SELECT max(partitions_count) FROM system.{table} WHERE keyspace_name = 'ks'"
            );
            let result = session.query_unpaged(query, ()).await?.into_rows_result()?;
            ensure!(result.single_row::<(i64,)>()? == (1,), "{table}");
        }
        Ok(())
    })
}

#[test]
fn dropping_a_missing_index_view_or_function_needs_no_permission() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1).with_roles(), async |cluster| {
        administer(cluster, SCHEMA).await?;
        let session = create_role(cluster, "app").await?;
        for kind in ["INDEX", "MATERIALIZED VIEW", "FUNCTION", "AGGREGATE"] {
            session
                .query_unpaged(format!("DROP {kind} IF EXISTS ks.x"), ())
                .await?;
            fails_with(
                session.query_unpaged(format!("DROP {kind} ks.x"), ()).await,
                "doesn't exist",
            )?;
        }
        let prepared = session.prepare("DROP INDEX IF EXISTS ks.x").await?;
        administer(cluster, "CREATE INDEX x ON ks.t (v)").await?;
        fails_with(
            session.execute_unpaged(&prepared, ()).await,
            "no ALTER permission on <table ks.t>",
        )
    })
}

/// Checks the number of traces that a role finds in each table, through each node.
async fn expect_traces(
    cluster: &Cluster,
    role: &str,
    clause: &str,
    count: usize,
) -> anyhow::Result<()> {
    for number in [1, 2] {
        let node = direct_as(cluster, number, role)?;
        for table in ["sessions", "events"] {
            let query = format!("SELECT DISTINCT session_id FROM system_traces.{table} {clause}");
            let rows = node.read_all_pages(&query, Consistency::One, 1).await?;
            ensure!(
                rows.len() == count,
                "{role} on node {number}: {query}: {rows:?}"
            );
        }
    }
    Ok(())
}

#[test]
fn role_reads_only_its_own_traces_unless_granted() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(2).with_roles(), async |cluster| {
        let query = "SELECT key FROM system.local WHERE key = 'private'";
        let mut traced = Statement::new(query);
        traced.set_tracing(true);
        let ann = create_role(cluster, "ann").await?;
        let bob = create_role(cluster, "bob").await?;
        bob.query_unpaged(traced.clone(), ()).await?;
        let id = ann
            .query_unpaged(traced, ())
            .await?
            .tracing_id()
            .context("no trace")?;
        let by_id = format!("WHERE session_id = {id}");
        expect_traces(cluster, "ann", &by_id, 1).await?;
        expect_traces(cluster, "bob", &by_id, 0).await?;
        expect_traces(cluster, "bob", "", 1).await?;
        let filter = "SELECT count(*), parameters['query'] FROM system_traces.sessions WHERE command = 'QUERY' ALLOW FILTERING";
        for number in [1, 2] {
            let rows = direct_as(cluster, number, "ann")?
                .read_all_pages(filter, Consistency::One, 10)
                .await?;
            ensure!(rows == [[integer(1), text(query)]], "{rows:?}");
        }

        administer(
            cluster,
            "GRANT SELECT ON KEYSPACE system_traces TO bob; DROP ROLE ann",
        )
        .await?;
        expect_traces(cluster, "bob", "", 2).await?;
        create_role(cluster, "ann").await?;
        administer(cluster, "GRANT SELECT ON ALL KEYSPACES TO ann").await?;
        expect_traces(cluster, "ann", "", 0).await
    })
}

#[test]
#[ignore = "release tier: process"]
fn paging_state_hides_a_masked_key_and_works_on_every_node() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(2).with_roles(), async |cluster| {
        administer(cluster, SCHEMA).await?;
        let script =
            "CREATE TABLE ks.cards (k int, card text MASKED WITH DEFAULT, PRIMARY KEY (k, card));
            INSERT INTO ks.cards (k, card) VALUES (1, 'secret-1');
            INSERT INTO ks.cards (k, card) VALUES (1, 'secret-2')";
        administer(cluster, script).await?;
        let mut paging_state = bytes::Bytes::new();
        for number in [1, 2] {
            let options = proto::Options {
                consistency: Consistency::One.into(),
                page_size: 1,
                paging_state,
                ..proto::Options::default()
            };
            let query = "SELECT k FROM ks.cards WHERE k = 1";
            let node = cluster.direct(number)?;
            let response = node.execute_with(query, Vec::new(), options).await?;
            let Some(proto::execute_response::Result::Rows(page)) = response.result else {
                anyhow::bail!("the result has no rows");
            };
            paging_state = page.paging_state;
            ensure!(page.rows.len() == 1 && !paging_state.is_empty());
            ensure!(paging_state.windows(6).all(|bytes| bytes != b"secret"));
        }
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn receipt_lists_the_elements_of_a_masked_collection_only_with_unmask() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1).with_roles(), async |cluster| {
        administer(cluster, SCHEMA).await?;
        create_role(cluster, "clerk").await?;
        let script =
            "ALTER TABLE ks.t ADD cards set<text>; UPDATE ks.t SET cards = {'4111'} WHERE k = 1;
            GRANT SELECT ON ks.t TO clerk";
        administer(cluster, script).await?;
        let clerk = direct_as(cluster, 1, "clerk")?;
        for (change, has_history) in [
            ("ALTER TABLE ks.t ALTER v MASKED WITH DEFAULT", true),
            ("ALTER TABLE ks.t ALTER cards MASKED WITH DEFAULT", false),
            ("GRANT UNMASK ON ks.t TO clerk", true),
        ] {
            administer(cluster, change).await?;
            let options = proto::Options {
                receipt: true,
                ..proto::Options::default()
            };
            // The record covers the whole row, whatever is selected.
            let query = "SELECT k FROM ks.t WHERE k = 1";
            let response = clerk.execute_with(query, Vec::new(), options).await?;
            let history = response.receipt.context("no receipt")?.history;
            ensure!(history.is_empty() != has_history, "{change}: {history}");
        }
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn watch_ends_when_its_role_may_no_longer_log_in() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1).with_roles(), async |cluster| {
        for (role, change) in [
            ("dropped", "DROP ROLE dropped"),
            ("barred", "ALTER ROLE barred WITH LOGIN = false"),
        ] {
            create_role(cluster, role).await?;
            let mut service = direct_as(cluster, 1, role)?.service.clone();
            let mut snapshots = service.watch(proto::WatchRequest {}).await?.into_inner();
            snapshots.message().await?.context("no first snapshot")?;
            let later = format!("later_{role}");
            let create = SCHEMA.split(';').next().context("no keyspace")?;
            let create = create.replace(" ks ", &format!(" {later} "));
            administer(cluster, &format!("{change}; {create}")).await?;
            let status = loop {
                match snapshots.message().await {
                    Ok(snapshot) => {
                        let keyspaces = snapshot.context("no error")?.keyspaces;
                        ensure!(keyspaces.iter().all(|keyspace| keyspace.name != later));
                    }
                    Err(status) => break status,
                }
            };
            ensure!(
                status.message().contains("may no longer log in"),
                "{status}"
            );
        }
        Ok(())
    })
}
