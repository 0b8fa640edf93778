//! Tests of the size and the cost of the pages of a feed and of its log table.

use crate::World;
use crate::services::feed::sequencer::Sequencer;
use crate::testing::{TestCluster, with_nodes};
use quorate_cluster::{Metadata, PositionKey, Secret};
use quorate_data::Position;
use quorate_data::field::Trailing;
use quorate_feed::{Cursor, FeedError, Place, Resume, SealedCursor, Start};
use quorate_query::BoundValue;
use quorate_query::changes::{RowChange, Values};
use quorate_request::{
    ChangeEvent, Execute, Frontend, Memory, Options, Outcome, Statement, Subscription,
    decode_cursor, encode_cursor,
};
use quorate_types::sync::lock;
use quorate_types::{ConsistencyLevel, Token};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The clients' memory. A page of a feed can reserve a quarter of it.
const CLIENT_BYTES: usize = 1 << 20;
const LOG: &str = "SELECT \"cdc$time\", \"cdc$batch_seq_no\", c, v FROM ks.t_scylla_cdc_log \
                   WHERE \"cdc$stream_id\" = 0x00000000000000000000000000000001";

/// Creates `ks.t` with a feed of one stream.
fn create(cluster: &TestCluster, columns: &str) {
    cluster.finalize();
    cluster.publish(&cluster.changed(
        "CREATE KEYSPACE ks WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 1}",
    ));
    cluster.publish(&cluster.changed(&format!(
        "CREATE TABLE ks.t ({columns}) WITH cdc = {{'enabled': true, 'streams': 1}}"
    )));
}

async fn execute(cluster: &TestCluster, text: &str, blobs: &[usize], options: Options) -> Outcome {
    let blob = |bytes: &usize| BoundValue::Wire(vec![7; *bytes].into());
    let request = Execute {
        statement: Statement::Text(text.to_owned()),
        values: blobs.iter().map(blob).collect(),
        names: None,
        options: Options {
            consistency: Some(ConsistencyLevel::One),
            ..options
        },
    };
    cluster.node(1).execute(request).await.unwrap().outcome
}

/// Runs a statement whose markers are blobs of some sizes.
async fn write(cluster: &TestCluster, text: &str, blobs: &[usize]) {
    execute(cluster, text, blobs, Options::default()).await;
}

async fn publish(cluster: &TestCluster) {
    let node = cluster.node(1);
    node.world().spawn(Sequencer::run(node.feeds().clone()));
    cluster.sleep(Duration::from_secs(1)).await;
}

/// Reads the feed with current rows to its end, and returns the rows of each page that has any.
async fn pages(cluster: &TestCluster, start: Start, wants_rows_once: bool) -> Vec<Vec<RowChange>> {
    let memory = Memory::new(CLIENT_BYTES);
    let mut subscription = Subscription::new("ks".to_owned(), "t".to_owned(), start);
    subscription.wants_rows = true;
    subscription.wants_rows_once = wants_rows_once;
    subscription.stops_at_end = true;
    subscription.options.share = Some(memory.share());
    let node = cluster.node(1);
    let mut pages = Vec::new();
    loop {
        let page = node.next_changes(&mut subscription).await.unwrap();
        let mut rows = Vec::new();
        for event in page.decode().unwrap() {
            match event {
                ChangeEvent::Change(change) => rows.extend(change.partition.rows),
                ChangeEvent::Stored(stored) => rows.extend(stored.rows),
                _ => {}
            }
        }
        if !rows.is_empty() {
            pages.push(rows);
        }
        if page.is_last {
            drop(page);
            assert_eq!(memory.used(), 0, "an idle feed takes nothing from requests");
            return pages;
        }
    }
}

fn numbers(count: usize) -> String {
    let numbers: Vec<String> = (0..count).map(|number| number.to_string()).collect();
    numbers.join(", ")
}

#[test]
fn pages_end_by_the_repeated_keys_of_current_rows() {
    with_nodes(1, async |cluster| {
        create(cluster, "k blob, c int, v int, PRIMARY KEY (k, c)");
        let update = format!(
            "UPDATE ks.t SET v = 1 WHERE k = ? AND c IN ({})",
            numbers(100)
        );
        write(cluster, &update, &[65_000]).await;
        publish(cluster).await;
        for start in [Start::Oldest, Start::InitialScan] {
            let mut delivered = Vec::new();
            for mut rows in pages(cluster, start, true).await {
                rows.retain(|row| row.current.is_some());
                assert!(rows.len() <= 16, "{}", rows.len());
                delivered.extend(rows.into_iter().map(|row| row.clustering));
            }
            assert_eq!(delivered.len(), 100);
            assert_eq!(delivered.into_iter().collect::<BTreeSet<_>>().len(), 100);
        }
    });
}

#[test]
fn change_and_row_larger_than_the_clients_memory_are_delivered() {
    with_nodes(1, async |cluster| {
        create(cluster, "k int PRIMARY KEY, b blob, v int");
        let bytes = CLIENT_BYTES + 1;
        write(cluster, "INSERT INTO ks.t (k, b) VALUES (1, ?)", &[bytes]).await;
        write(cluster, "INSERT INTO ks.t (k, v) VALUES (1, 7)", &[]).await;
        publish(cluster).await;
        for (start, events) in [(Start::Oldest, 2), (Start::InitialScan, 1)] {
            let rows = pages(cluster, start, true).await.concat();
            assert_eq!(rows.len(), events);
            let current = rows[events - 1].current.as_ref().unwrap();
            assert_eq!(current[1].as_ref().unwrap().len(), bytes);
        }
    });
}

#[test]
fn page_has_a_large_busy_row_once_on_request_and_a_small_one_each_time() {
    with_nodes(1, async |cluster| {
        create(cluster, "k int PRIMARY KEY, l list<blob>");
        for _ in 0..20 {
            write(cluster, "UPDATE ks.t SET l = l + [?] WHERE k = 1", &[500]).await;
            write(cluster, "UPDATE ks.t SET l = l + [?] WHERE k = 2", &[5]).await;
        }
        publish(cluster).await;
        let repeated = pages(cluster, Start::Oldest, false).await.concat();
        assert_eq!(repeated.len(), 40);
        assert!(repeated.iter().all(|row| row.current.is_some()));
        let pages = pages(cluster, Start::Oldest, true).await;
        assert_eq!(pages.len(), 1);
        let (large, small): (Vec<_>, Vec<_>) = pages[0]
            .iter()
            .partition(|row| row.cells[0].value.as_ref().unwrap().len() == 500);
        assert_eq!((large.len(), small.len()), (20, 20));
        assert!(small.iter().all(|row| row.current.is_some()));
        assert!(small.iter().all(|row| row.current_id.is_none()));
        assert!(large.iter().all(|row| row.current_id == Some(0)));
        let (last, earlier) = large.split_last().unwrap();
        assert!(
            earlier
                .iter()
                .all(|row| row.current_follows && row.current.is_none())
        );
        let list = last.current.as_ref().unwrap()[1].as_ref().unwrap();
        assert_eq!(list.len(), 4 + 20 * 504);
    });
}

/// Returns the rows of a query, and the number of runs that were computed for its pages.
async fn paged(cluster: &TestCluster, text: &str, page_size: u32) -> (Vec<Values>, usize) {
    let mut rows = Vec::new();
    let mut paging_state = None;
    loop {
        let options = Options {
            page_size: Some(page_size),
            paging_state,
            ..Options::default()
        };
        let Outcome::Rows(page) = execute(cluster, text, &[], options).await else {
            panic!("{text} has no rows");
        };
        rows.extend(page.rows);
        paging_state = page.paging_state;
        if paging_state.is_none() {
            let node = cluster.node(1);
            let runs = lock(&node.feeds().runs).clear();
            return (rows, runs);
        }
    }
}

#[test]
fn log_table_resumes_within_changes_in_both_directions() {
    with_nodes(1, async |cluster| {
        create(cluster, "k int, c int, v int, PRIMARY KEY (k, c)");
        let update = format!(
            "UPDATE ks.t SET v = 1 WHERE k = 1 AND c IN ({})",
            numbers(40)
        );
        write(cluster, &update, &[]).await;
        for timestamp in 1..=4 {
            let deletion = format!("DELETE FROM ks.t USING TIMESTAMP {timestamp} WHERE k = 1");
            write(cluster, &deletion, &[]).await;
        }
        publish(cluster).await;
        let (mut expected, _) = paged(cluster, LOG, 1_000).await;
        // Each deletion is followed by the rows that survive it.
        assert_eq!(expected.len(), 40 + 4 * 41);
        for order in ["ASC", "DESC"] {
            let text = format!("{LOG} ORDER BY \"cdc$time\" {order}");
            let (rows, runs) = paged(cluster, &text, 7).await;
            assert_eq!(rows, expected, "{order}");
            assert!(
                (1..=10).contains(&runs),
                "{order}: {runs} runs for 30 pages"
            );
            expected.reverse();
        }
    });
}

#[test]
fn log_table_warns_of_expiry_although_another_query_has_passed_the_gap() {
    with_nodes(1, async |cluster| {
        create(cluster, "k int, c int, v int, PRIMARY KEY (k, c)");
        let alter = "ALTER TABLE ks.t WITH cdc = {'enabled': true, 'ttl': 60}";
        cluster.publish(&cluster.changed(alter));
        let read = async |paging_state| {
            let request = Execute {
                statement: Statement::Text(LOG.to_owned()),
                values: Vec::new(),
                names: None,
                options: Options {
                    consistency: Some(ConsistencyLevel::One),
                    page_size: Some(1),
                    paging_state,
                    ..Options::default()
                },
            };
            let response = cluster.node(1).execute(request).await.unwrap();
            let Outcome::Rows(page) = response.outcome else {
                panic!("the query has no rows");
            };
            let warnings = response.warnings.concat();
            (page.paging_state, warnings.contains("have expired"))
        };
        let update = "UPDATE ks.t SET v = 1 WHERE k = 1 AND c IN (1, 2, 3, 4)";
        write(cluster, update, &[]).await;
        publish(cluster).await;
        let (slow_query, has_warned) = read(None).await;
        assert!(slow_query.is_some() && !has_warned);
        cluster.sleep(Duration::from_secs(80)).await;
        write(cluster, update, &[]).await;
        cluster.sleep(Duration::from_secs(1)).await;
        assert!(read(None).await.1);
        assert!(read(slow_query).await.1);
    });
}

#[test]
fn cursor_with_a_masked_key_is_encrypted() {
    with_nodes(1, async |cluster| {
        create(cluster, "k text MASKED WITH DEFAULT PRIMARY KEY, v int");
        let mut metadata = Metadata::clone(&cluster.node(1).current_metadata());
        let table = cluster.table();
        let key = bytes::Bytes::from_static(b"secret");
        let after = Position {
            token: Token::of_key(&key),
            key,
            suffix: bytes::Bytes::new(),
            rows_seen: 0,
        };
        let cursor = Cursor {
            table: table.id,
            feed: metadata.epoch,
            epoch: metadata.epoch,
            truncated: metadata.epoch,
            streams: vec![(0, Place { offset: 1, time: 1 })],
            scan: Some(Resume {
                stream: 0,
                after: Some(after),
            }),
            lookup: None,
            rescans: Trailing::default(),
            watermark_max_secs: Trailing::default(),
        };
        // Without the key, as below format level 6, the text is that of release 0.5.0.
        let plain = encode_cursor(&metadata, &table, &cursor);
        assert_eq!(plain, cursor.encode());
        assert_eq!(decode_cursor(&metadata, &plain).as_ref(), Ok(&cursor));

        metadata.protection.key = Some(Arc::new(PositionKey {
            created: metadata.epoch,
            secret: Secret([7; 32]),
        }));
        let text = encode_cursor(&metadata, &table, &cursor);
        let mut sealed = SealedCursor::decode(&text).unwrap();
        assert!(sealed.sealed.windows(6).all(|bytes| bytes != b"secret"));
        assert_eq!(decode_cursor(&metadata, &text), Ok(cursor));
        assert_eq!(
            decode_cursor(&metadata, &plain),
            Err(FeedError::MalformedCursor)
        );
        sealed.table.0 = uuid::Uuid::max();
        assert_eq!(
            decode_cursor(&metadata, &sealed.encode()),
            Err(FeedError::ForeignCursor)
        );
    });
}
