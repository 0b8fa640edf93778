//! Tests of scans that take longer than their timeout.

use crate::testing::{Faults, with_nodes};
use quorate_data::key::row_suffix;
use quorate_data::{Liveness, Mutation, Row};
use quorate_engine::prelude::*;
use quorate_request::{Execute, Frontend, Options, Outcome, Statement};
use std::time::Duration;

#[test]
fn count_on_a_slow_replica_ends_its_page_instead_of_timing_out() {
    const ROWS: u32 = 35_000;
    with_nodes(1, async |cluster| {
        let (table, node) = (cluster.create_table(1, 0), cluster.node(1));
        let row = Row {
            liveness: Some(Liveness {
                timestamp: 1,
                expiring: None,
            }),
            ..Row::default()
        };
        for key in 0..ROWS {
            let mut mutation =
                Mutation::new(table.id, table.epoch, key.to_be_bytes().to_vec().into());
            mutation.insert(row_suffix(&[0x38]), &row);
            node.engine().apply(mutation.into()).await.unwrap();
        }
        let node_timeout = node.context().config.range_timeout;
        for (rows_per_timeout, timeout) in [
            (12_000, None),
            (25_000, None),
            (33_000, None),
            (12_000, Some(Duration::from_secs(1))),
            (33_000, Some(node_timeout)),
        ] {
            let each = timeout.unwrap_or(node_timeout) / rows_per_timeout;
            node.engine().set_faults(Faults {
                time_per_row: Some((cluster.clone(), each)),
                ..Faults::default()
            });
            let (mut paging_state, mut rows, mut pages) = (None, Vec::new(), 0);
            while rows.is_empty() {
                let request = Execute {
                    statement: Statement::Text("SELECT count(*) FROM ks.t".to_owned()),
                    values: Vec::new(),
                    names: None,
                    options: Options {
                        paging_state,
                        timeout,
                        ..Options::default()
                    },
                };
                let started_at = node.context().now();
                let Outcome::Rows(page) = node.execute(request).await.unwrap().outcome else {
                    panic!("no rows")
                };
                let elapsed = node.context().now().since(started_at);
                assert!(
                    timeout.is_none_or(|timeout| elapsed < timeout),
                    "the client has stopped waiting after {elapsed:?}"
                );
                (paging_state, rows, pages) = (page.paging_state, page.rows, pages + 1);
            }
            assert!(pages > 1);
            assert_eq!(
                rows[0][0].as_deref(),
                Some(&u64::from(ROWS).to_be_bytes()[..])
            );
        }
    });
}
