//! Tests the import of a table that has change data capture.

use crate::support::{Importer, execute, same_rows, with_pair};
use quorate_tests::proto::changes_request::Start;
use quorate_tests::{Cluster, fails_with, proto};

const SOURCE: &str = "
CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
CREATE TABLE ks.t (k int PRIMARY KEY) WITH cdc = {'enabled': true, 'ttl': 600};
INSERT INTO ks.t (k) VALUES (1);
INSERT INTO ks.t (k) VALUES (2)";

async fn count_changes(cluster: &Cluster) -> anyhow::Result<usize> {
    let request = proto::ChangesRequest {
        keyspace: "ks".to_owned(),
        table: "t".to_owned(),
        start: Some(Start::Oldest(proto::Void {})),
        stop_at_end: true,
        ..Default::default()
    };
    let mut pages = cluster
        .direct(1)?
        .service
        .changes(request)
        .await?
        .into_inner();
    let mut count = 0;
    while let Some(page) = pages.message().await? {
        count += page
            .events
            .iter()
            .filter(|event| matches!(event.event, Some(proto::change_event::Event::Change(_))))
            .count();
    }
    Ok(count)
}

#[test]
fn feed_is_enabled_after_the_copy_and_has_only_later_writes() -> anyhow::Result<()> {
    with_pair(async |source, target| {
        execute(source, SOURCE).await?;
        let importer = Importer::new(source, target)?.with(&["--keyspace=ks", "--json"]);
        importer.run(&["--schema-only"], 0).await?;
        fails_with(count_changes(target).await, "has no change feed")?;

        assert_eq!(importer.run(&[], 0).await?.json("/feeds/created")?, 1);
        assert_eq!(same_rows(source, target, "SELECT * FROM ks.t").await?, 2);
        assert_eq!(same_rows(source, target, "DESCRIBE TABLE ks.t").await?, 1);
        assert_eq!(importer.run(&[], 0).await?.json("/feeds/created")?, 0);
        execute(target, "INSERT INTO ks.t (k) VALUES (3)").await?;
        assert_eq!(count_changes(target).await?, 1);
        Ok(())
    })
}
