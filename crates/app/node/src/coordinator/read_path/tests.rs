//! Tests of range reads that span several replica sets.

use crate::testing::{TestCluster, with_nodes};
use bytes::Bytes;
use quorate_cluster::Level;
use quorate_data::ReadCommand;
use quorate_internode::PeerRequest;
use quorate_query::ResultSet;
use quorate_request::{Execute, Frontend, Memory, Options, Outcome, Statement};
use quorate_types::{ConsistencyLevel, RequestError};
use std::collections::BTreeSet;
use std::future::poll_fn;
use std::pin::pin;
use std::time::Duration;

const DAY: u32 = 86_400;

async fn page(cluster: &TestCluster, page_size: u32) -> ResultSet {
    let request = Execute {
        statement: Statement::Text("SELECT k FROM ks.t".to_owned()),
        values: Vec::new(),
        names: None,
        options: Options {
            page_size: Some(page_size),
            ..Options::default()
        },
    };
    match cluster.node(1).execute(request).await.unwrap().outcome {
        Outcome::Rows(rows) => rows,
        other => panic!("{other:?}"),
    }
}

#[test]
fn deleted_rows_do_not_fill_a_page() {
    with_nodes(3, async |cluster| {
        cluster.create_table(1, DAY);
        for key in 0..60 {
            let text = if key < 2 {
                format!("INSERT INTO ks.t (k, v) VALUES ({key}, 1)")
            } else {
                format!("DELETE FROM ks.t WHERE k = {key}")
            };
            let written = cluster.execute(1, &text, ConsistencyLevel::One).await;
            written.unwrap();
        }
        let all = page(cluster, 2).await;
        assert_eq!(all.rows.len(), 2);
        assert!(all.paging_state.is_some(), "the page is full");
        let short = page(cluster, 3).await;
        assert_eq!((short.rows.len(), short.paging_state), (2, None));
        let one = page(cluster, 1).await;
        assert_eq!(one.rows.len(), 1);
        assert!(one.paging_state.is_some());
    });
}

#[test]
fn system_tables_list_the_tokens_for_drivers() {
    with_nodes(1, async |cluster| {
        let query = "SELECT tokens FROM system.local";
        let answer = cluster.execute(1, query, ConsistencyLevel::One).await;
        let Outcome::Rows(found) = answer.unwrap().outcome else {
            panic!("no rows")
        };
        assert!(matches!(found.rows.as_slice(), [row] if row[0].is_some()));
    });
}

#[test]
fn read_planned_before_a_truncation_returns_no_truncated_rows() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, DAY);
        let all = ConsistencyLevel::All;
        let insert = "INSERT INTO ks.t (k, v) VALUES (1, 1)";
        cluster.execute(1, insert, all).await.unwrap();
        assert_eq!(page(cluster, 10).await.rows.len(), 1);
        let emptied = cluster.changed("TRUNCATE ks.t");
        for number in [2, 3] {
            TestCluster::publish_on(&cluster.node(number), &emptied);
        }
        let read = cluster.execute(1, "SELECT v FROM ks.t WHERE k = 1", all);
        let publish = async {
            cluster.sleep(Duration::from_millis(50)).await;
            TestCluster::publish_on(&cluster.node(1), &emptied);
        };
        let (read, ()) = futures_util::future::join(read, publish).await;
        let Outcome::Rows(rows) = read.unwrap().outcome else {
            panic!("no rows")
        };
        assert_eq!(rows.rows.len(), 0);
    });
}

/// Returns all rows of a statement, read with this page size, and the number of pages.
async fn every_page(
    cluster: &TestCluster,
    text: &str,
    page_size: u32,
) -> (Vec<Option<Bytes>>, usize) {
    let (mut found, mut pages, mut paging_state) = (Vec::new(), 0, None);
    loop {
        let request = Execute {
            statement: Statement::Text(text.to_owned()),
            values: Vec::new(),
            names: None,
            options: Options {
                page_size: Some(page_size),
                paging_state,
                ..Options::default()
            },
        };
        let answer = cluster.node(1).execute(request).await.unwrap();
        let Outcome::Rows(page) = answer.outcome else {
            panic!("no rows")
        };
        assert!(page.rows.len() <= page_size as usize);
        found.extend(page.rows.into_iter().map(|mut row| row.swap_remove(0)));
        pages += 1;
        match page.paging_state {
            Some(state) => paging_state = Some(state),
            None => return (found, pages),
        }
    }
}

#[test]
fn aggregate_continues_on_the_next_page_when_its_last_read_runs_out_of_time() {
    with_nodes(2, async |cluster| {
        cluster.create_table(2, DAY);
        cluster.publish(
            &cluster.changed("CREATE TABLE ks.big (k int, c int, v text, PRIMARY KEY (k, c))"),
        );
        // Only two of these rows fit into the reply of a replica.
        let value = "x".repeat(600_000);
        for row in 0..12 {
            let insert = format!("INSERT INTO ks.big (k, c, v) VALUES (0, {row}, '{value}')");
            let written = cluster.execute(1, &insert, ConsistencyLevel::All).await;
            written.unwrap();
        }
        let count = "SELECT count(v) FROM ks.big WHERE k = 0";
        let twelve = [Some(Bytes::copy_from_slice(&12_i64.to_be_bytes()))];
        assert_eq!(every_page(cluster, count, 100).await, (twelve.to_vec(), 1));

        // The read timeout is 5 s. The third read of each page begins after 3.5 s and cannot finish.
        cluster.set_latency(Duration::from_millis(1_750));
        let (counted, pages) = every_page(cluster, count, 100).await;
        assert_eq!(counted, twelve);
        assert!(pages >= 3, "{pages} pages");

        // A page that has read nothing still fails.
        cluster.set_latency(Duration::from_secs(6));
        let failed = cluster.execute(1, count, ConsistencyLevel::All).await;
        assert!(matches!(failed, Err(RequestError::ReadTimeout { .. })));
    });
}

/// Subranges are read concurrently, including some that turn out not to be needed.
#[test]
fn range_read_over_many_subranges_returns_each_row_once_in_order() {
    with_nodes(5, async |cluster| {
        cluster.create_table(1, DAY);
        for key in 0..300 {
            let insert = format!("INSERT INTO ks.t (k, v) VALUES ({key}, {})", key % 7);
            let one = ConsistencyLevel::One;
            cluster.execute(1, &insert, one).await.unwrap();
            if key % 3 == 0 {
                let delete = format!("DELETE FROM ks.t WHERE k = {key}");
                cluster.execute(1, &delete, one).await.unwrap();
            }
        }
        let all = "SELECT k FROM ks.t";
        let (expected, pages) = every_page(cluster, all, 1_000).await;
        assert_eq!((expected.len(), pages), (200, 1));
        assert_eq!(expected.iter().collect::<BTreeSet<_>>().len(), 200);
        for page_size in [1, 7, 50, 199, 200] {
            let (found, _) = every_page(cluster, all, page_size).await;
            assert_eq!(found, expected, "pages of {page_size}");
            let limited = format!("{all} LIMIT 90");
            let (found, _) = every_page(cluster, &limited, page_size).await;
            assert_eq!(found, expected[..90], "pages of {page_size}");
            let filtered = format!("{all} WHERE v = 1 ALLOW FILTERING");
            let (found, _) = every_page(cluster, &filtered, page_size).await;
            let fits = (0..300).filter(|key| key % 3 != 0 && key % 7 == 1);
            assert_eq!(found.len(), fits.count(), "pages of {page_size}");
            let (counted, _) = every_page(cluster, "SELECT count(*) FROM ks.t", page_size).await;
            assert_eq!(
                counted,
                [Some(Bytes::copy_from_slice(&200_i64.to_be_bytes()))]
            );
        }
    });
}

#[test]
fn ann_rows_count_towards_client_memory_while_other_replies_are_pending() {
    with_nodes(3, async |cluster| {
        cluster.create_table(1, DAY);
        let table = "CREATE TABLE ks.near (k int PRIMARY KEY, v vector<float, 2>, t text)";
        let mut metadata = cluster.changed(table);
        metadata.level = Level::NEWEST;
        cluster.publish(&metadata);
        cluster.publish(&cluster.changed("CREATE INDEX ON ks.near (v) USING 'sai'"));
        let long = "x".repeat(10_000);
        for key in 0..30 {
            let text =
                format!("INSERT INTO ks.near (k, v, t) VALUES ({key}, [1, {key}], '{long}')");
            let written = cluster.execute(1, &text, ConsistencyLevel::One).await;
            written.unwrap();
        }
        let share = Memory::new(64 << 20).share();
        let text = "SELECT t FROM ks.near ORDER BY v ANN OF [1, 0] LIMIT 30";
        let request = Execute {
            statement: Statement::Text(text.to_owned()),
            values: Vec::new(),
            names: None,
            options: Options {
                share: Some(share.clone()),
                ..Options::default()
            },
        };
        let (node, mut most) = (cluster.node(1), 0);
        let mut search = pin!(node.execute(request));
        let watched = poll_fn(|context| {
            most = most.max(share.used());
            search.as_mut().poll(context)
        });
        drop(watched.await.unwrap());
        assert!(most >= long.len(), "{most}");
        assert_eq!(share.used(), 0);
    });
}

#[test]
fn scan_pieces_are_the_merged_ranges_of_the_ring() {
    use quorate_types::{Token, TokenRange};
    for replicas in 1..=3 {
        with_nodes(3, async |cluster| {
            let table = cluster.create_table(replicas, 60);
            let metadata = cluster.node(1).current_metadata();
            let ring = quorate_repair::merged_ranges(metadata.ranges_of(&table));
            let token = metadata.placements.ring().entries()[20].0.value();
            let bounds = [i64::MIN, token - 1, token, token + 1, i64::MAX];
            let ranges = bounds
                .iter()
                .flat_map(|start| bounds.map(|end| TokenRange::new(*start, Token::new(end))));
            for range in ranges.flatten() {
                let pieces: Vec<_> =
                    quorate_coordinator::ring_pieces(&metadata, &table, range, None)
                        .map(|(piece, _)| piece)
                        .collect();
                let expected: Vec<_> = ring
                    .iter()
                    .filter_map(|part| part.intersection(range))
                    .collect();
                assert_eq!(pieces, expected, "{replicas} replicas, {range}");
            }
        });
    }
}

#[test]
fn coordinator_without_memory_for_replies_is_overloaded_only_for_large_reads() {
    with_nodes(2, async |cluster| {
        cluster.create_table(2, DAY);
        cluster.publish(&cluster.changed("CREATE TABLE ks.x (k int PRIMARY KEY, t text)"));
        let all = ConsistencyLevel::All;
        let text = "x".repeat(20_000);
        // Only the second node has the row, so it must send more than a digest.
        cluster.set_up(1, false);
        let insert = format!("INSERT INTO ks.x (k, t) VALUES (1, '{text}')");
        let inserted = cluster.execute(2, &insert, ConsistencyLevel::One).await;
        inserted.unwrap();
        cluster.set_up(1, true);
        let node = cluster.node(1);
        let others = node.reader().received_memory.charge(1 << 30).unwrap();
        let large = "SELECT t FROM ks.x WHERE k = 1";
        let error = cluster.execute(1, large, all).await.err().unwrap();
        assert!(matches!(error, RequestError::Overloaded(_)), "{error}");
        let small = "SELECT t FROM ks.x WHERE k = 2";
        cluster.execute(1, small, all).await.unwrap();
        drop(others);
        cluster.execute(1, large, all).await.unwrap();
    });
}

#[test]
fn list_update_reads_only_its_lists_and_has_no_tombstone_limit() {
    with_nodes(2, async |cluster| {
        cluster.finalize();
        cluster.create_table(2, DAY);
        let create = "CREATE TABLE ks.x (k int PRIMARY KEY, a list<int>, b list<int>, t text)";
        cluster.publish(&cluster.changed(create));
        let all = ConsistencyLevel::All;
        let text = "x".repeat(70_000);
        let insert = format!("INSERT INTO ks.x (k, a, b, t) VALUES (1, [1, 2], [3, 4], '{text}')");
        cluster.execute(1, &insert, all).await.unwrap();
        cluster.take_calls();
        // Each index exists only if its whole list was read.
        let batch = "BEGIN BATCH UPDATE ks.x SET a[1] = 5 WHERE k = 1; \
            UPDATE ks.x SET b[1] = 6 WHERE k = 1; APPLY BATCH";
        cluster.execute(1, batch, all).await.unwrap();
        let mut reads = 0;
        for (.., request) in cluster.take_calls() {
            if let PeerRequest::Read(bytes) | PeerRequest::ReadDigest(bytes) = request {
                let command = ReadCommand::decode(bytes).unwrap();
                assert!(command.cells.is_some());
                assert!(command.limits.tombstones > 1_000_000);
                reads += 1;
            }
        }
        assert_eq!(reads, 2);
    });
}
