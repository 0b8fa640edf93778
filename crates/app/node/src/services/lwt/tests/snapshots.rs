//! Tests of reads that exceed one snapshot.

use super::*;

#[test]
fn read_of_several_snapshots_is_refused_at_serial_and_warned_of_otherwise() {
    with_nodes(1, async |cluster| {
        cluster.finalize();
        cluster.create_table(1, DAY);
        let create = "CREATE TABLE ks.a (k int PRIMARY KEY) WITH transactional_mode = 'full'";
        cluster.publish(&cluster.changed(create));
        let select = async |partitions: u32, level| {
            let keys: Vec<String> = (0..partitions).map(|key| key.to_string()).collect();
            let text = format!("SELECT k FROM ks.a WHERE k IN ({})", keys.join(", "));
            let response = ask(cluster, 1, &text, level).await?;
            Ok::<_, RequestError>(response.warnings.concat().contains("several snapshots"))
        };
        assert_eq!(select(100, Serial).await, Ok(false));
        assert_eq!(select(101, Quorum).await, Ok(true));
        assert!(matches!(
            select(101, Serial).await,
            Err(RequestError::Invalid(_))
        ));
    });
}

#[test]
fn later_page_of_several_partitions_is_one_snapshot() {
    with_nodes(1, async |cluster| {
        cluster.finalize();
        cluster.create_table(1, DAY);
        let create =
            "CREATE TABLE ks.a (k int, c int, PRIMARY KEY (k, c)) WITH transactional_mode = 'full'";
        cluster.publish(&cluster.changed(create));
        for row in 0..6 {
            let insert = format!("INSERT INTO ks.a (k, c) VALUES ({}, {row})", row / 3);
            ask(cluster, 1, &insert, Quorum).await.unwrap();
        }
        let (mut pages, mut paging_state) = (Vec::new(), None);
        for _ in 0..3 {
            let request = Execute {
                statement: quorate_request::Statement::Text(
                    "SELECT c FROM ks.a WHERE k IN (0, 1)".to_owned(),
                ),
                values: Vec::new(),
                names: None,
                options: Options {
                    consistency: Some(Serial),
                    page_size: Some(2),
                    paging_state: paging_state.take(),
                    ..Options::default()
                },
            };
            let response = cluster.node(1).execute(request).await.unwrap();
            pages.push(shown(&response));
            if let Outcome::Rows(rows) = response.outcome {
                paging_state = rows.paging_state;
            }
        }
        assert_eq!(pages, ["0 / 1", "2 / 3", "4 / 5"]);
    });
}
