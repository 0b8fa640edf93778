//! Reads of token ranges that lie on several sets of replicas.

use crate::testing::Town;
use crate::testing::with_nodes;
use bytes::Bytes;
use quorate_cluster::Level;
use quorate_query::ResultSet;
use quorate_request::Execute;
use quorate_request::Frontend;
use quorate_request::Memory;
use quorate_request::Options;
use quorate_request::Outcome;
use quorate_request::Statement;
use quorate_types::ConsistencyLevel;
use quorate_types::RequestError;
use std::collections::BTreeSet;
use std::future::poll_fn;
use std::pin::pin;
use std::time::Duration;

const DAY: u32 = 86_400;

async fn page(town: &Town, page_size: u32) -> ResultSet {
    let request = Execute {
        statement: Statement::Text("SELECT k FROM ks.t".to_owned()),
        values: Vec::new(),
        names: None,
        options: Options {
            page_size: Some(page_size),
            ..Options::default()
        },
    };
    match town.node(1).execute(request).await.unwrap().outcome {
        Outcome::Rows(rows) => rows,
        other => panic!("{other:?}"),
    }
}

#[test]
fn deleted_rows_do_not_fill_a_page() {
    with_nodes(3, async |town| {
        town.create_table(1, DAY);
        for key in 0..60 {
            let text = if key < 2 {
                format!("INSERT INTO ks.t (k, v) VALUES ({key}, 1)")
            } else {
                format!("DELETE FROM ks.t WHERE k = {key}")
            };
            let written = town.execute(1, &text, ConsistencyLevel::One).await;
            written.unwrap();
        }
        let all = page(town, 2).await;
        assert_eq!(all.rows.len(), 2);
        assert!(all.paging_state.is_some(), "the page is full");
        let short = page(town, 3).await;
        assert_eq!((short.rows.len(), short.paging_state), (2, None));
        let one = page(town, 1).await;
        assert_eq!(one.rows.len(), 1);
        assert!(one.paging_state.is_some());
    });
}

#[test]
fn drivers_learn_the_tokens() {
    with_nodes(1, async |town| {
        let query = "SELECT tokens FROM system.local";
        let answer = town.execute(1, query, ConsistencyLevel::One).await;
        let Outcome::Rows(found) = answer.unwrap().outcome else {
            panic!("no rows")
        };
        assert!(matches!(found.rows.as_slice(), [row] if row[0].is_some()));
    });
}

#[test]
fn rows_of_a_table_that_was_truncated_are_not_read_by_an_old_plan() {
    with_nodes(3, async |town| {
        town.create_table(3, DAY);
        let all = ConsistencyLevel::All;
        let insert = "INSERT INTO ks.t (k, v) VALUES (1, 1)";
        town.execute(1, insert, all).await.unwrap();
        assert_eq!(page(town, 10).await.rows.len(), 1);
        let emptied = town.changed("TRUNCATE ks.t");
        for number in [2, 3] {
            Town::tell_one(&town.node(number), &emptied);
        }
        let read = town.execute(1, "SELECT v FROM ks.t WHERE k = 1", all);
        let told = async {
            town.sleep(Duration::from_millis(50)).await;
            Town::tell_one(&town.node(1), &emptied);
        };
        let (read, ()) = futures_util::future::join(read, told).await;
        let Outcome::Rows(rows) = read.unwrap().outcome else {
            panic!("no rows")
        };
        assert_eq!(rows.rows.len(), 0);
    });
}

/// Every row of a statement, by pages of this size, and how many pages there were.
async fn every_page(town: &Town, text: &str, page_size: u32) -> (Vec<Option<Bytes>>, usize) {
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
        let answer = town.node(1).execute(request).await.unwrap();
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
    with_nodes(2, async |town| {
        town.create_table(2, DAY);
        town.tell(&town.changed("CREATE TABLE ks.big (k int, c int, v text, PRIMARY KEY (k, c))"));
        // Only two of these rows fit into the reply of a replica.
        let value = "x".repeat(600_000);
        for row in 0..12 {
            let insert = format!("INSERT INTO ks.big (k, c, v) VALUES (0, {row}, '{value}')");
            let written = town.execute(1, &insert, ConsistencyLevel::All).await;
            written.unwrap();
        }
        let count = "SELECT count(v) FROM ks.big WHERE k = 0";
        let twelve = [Some(Bytes::copy_from_slice(&12_i64.to_be_bytes()))];
        assert_eq!(every_page(town, count, 100).await, (twelve.to_vec(), 1));

        // The read timeout is 5 s. The third read of each page begins after 3.5 s and cannot finish.
        town.set_latency(Duration::from_millis(1_750));
        let (counted, pages) = every_page(town, count, 100).await;
        assert_eq!(counted, twelve);
        assert!(pages >= 3, "{pages} pages");

        // A page that has read nothing still fails.
        town.set_latency(Duration::from_secs(6));
        let failed = town.execute(1, count, ConsistencyLevel::All).await;
        assert!(matches!(failed, Err(RequestError::ReadTimeout { .. })));
    });
}

/// Pieces of the ring are read side by side, more than are needed in the end.
#[test]
fn a_ring_in_many_pieces_is_read_in_order_and_nothing_twice() {
    with_nodes(5, async |town| {
        town.create_table(1, DAY);
        for key in 0..300 {
            let insert = format!("INSERT INTO ks.t (k, v) VALUES ({key}, {})", key % 7);
            let one = ConsistencyLevel::One;
            town.execute(1, &insert, one).await.unwrap();
            if key % 3 == 0 {
                let delete = format!("DELETE FROM ks.t WHERE k = {key}");
                town.execute(1, &delete, one).await.unwrap();
            }
        }
        let all = "SELECT k FROM ks.t";
        let (expected, pages) = every_page(town, all, 1_000).await;
        assert_eq!((expected.len(), pages), (200, 1));
        assert_eq!(expected.iter().collect::<BTreeSet<_>>().len(), 200);
        for page_size in [1, 7, 50, 199, 200] {
            let (found, _) = every_page(town, all, page_size).await;
            assert_eq!(found, expected, "pages of {page_size}");
            let limited = format!("{all} LIMIT 90");
            let (found, _) = every_page(town, &limited, page_size).await;
            assert_eq!(found, expected[..90], "pages of {page_size}");
            let filtered = format!("{all} WHERE v = 1 ALLOW FILTERING");
            let (found, _) = every_page(town, &filtered, page_size).await;
            let fits = (0..300).filter(|key| key % 3 != 0 && key % 7 == 1);
            assert_eq!(found.len(), fits.count(), "pages of {page_size}");
            let (counted, _) = every_page(town, "SELECT count(*) FROM ks.t", page_size).await;
            assert_eq!(
                counted,
                [Some(Bytes::copy_from_slice(&200_i64.to_be_bytes()))]
            );
        }
    });
}

#[test]
fn the_nearest_rows_count_as_the_clients_memory_while_others_are_still_awaited() {
    with_nodes(3, async |town| {
        town.create_table(1, DAY);
        let table = "CREATE TABLE ks.near (k int PRIMARY KEY, v vector<float, 2>, t text)";
        let mut metadata = town.changed(table);
        metadata.level = Level::NEWEST;
        town.tell(&metadata);
        town.tell(&town.changed("CREATE INDEX ON ks.near (v) USING 'sai'"));
        let long = "x".repeat(10_000);
        for key in 0..30 {
            let text =
                format!("INSERT INTO ks.near (k, v, t) VALUES ({key}, [1, {key}], '{long}')");
            let written = town.execute(1, &text, ConsistencyLevel::One).await;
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
        let (node, mut most) = (town.node(1), 0);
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
