//! Backups to a directory, and restores from it.

use crate::repository::TestRepository;
use crate::shop::{self, ITEMS, WITHIN, admin, admin_fails, admin_field, contents, cql, number};
use anyhow::{Context, ensure};
use quorate_client::proto::Consistency::{All, One, Quorum};
use quorate_tests::{Cluster, copy_directory, fails_with, old_release, until, with_cluster};
use std::fs;
use std::path::Path;

/// Backs up three nodes, of which one is down and another has missed every write. Restores into `nodes` new ones.
fn restore_into_new_cluster(nodes: u8) -> anyhow::Result<()> {
    let (repository, mut before) = (TestRepository::new()?, Vec::new());
    with_cluster(shop::setup(3).set(&repository.setting()), async |cluster| {
        shop::create(cluster, 3).await?;
        cluster.stop(2).await?;
        shop::fill(cluster).await?;
        cluster.start(2)?;
        cluster.wait_until_ready().await?;
        admin(cluster, "backup init main").await?;
        cluster.kill(3)?;
        admin(cluster, "backup run main").await?;
        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        before = contents(cluster, "shop", All).await?;
        Ok(())
    })?;
    with_cluster(
        shop::setup(nodes).set(&repository.setting()),
        async |cluster| {
            if nodes < 3 {
                admin_fails(cluster, "restore main --dry-run", "use --replication").await?;
            }
            let replication = format!(
                "{{'class':'SimpleStrategy','replication_factor':{}}}",
                nodes.min(2)
            );
            admin(
                cluster,
                &format!("restore main shop --as store --replication {replication}"),
            )
            .await?;
            ensure!(contents(cluster, "store", Quorum).await? == before);
            shop::expect_usable(cluster, "store").await?;
            admin_fails(cluster, "backup run main", "--adopt").await?;
            admin(cluster, "backup init main --adopt").await?;
            admin(cluster, "backup run main").await.map(drop)
        },
    )
}

#[test]
fn a_backup_of_three_nodes_restores_into_one() -> anyhow::Result<()> {
    restore_into_new_cluster(1)
}

#[test]
#[ignore = "release tier: process"]
fn a_backup_of_three_nodes_restores_into_five() -> anyhow::Result<()> {
    restore_into_new_cluster(5)
}

#[test]
fn a_bad_object_or_key_fails_by_name_and_publishes_nothing() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    with_cluster(shop::setup(1).set(&repository.setting()), async |cluster| {
        shop::create(cluster, 1).await?;
        shop::fill(cluster).await?;
        admin_fails(cluster, "backup run other", "is not configured").await?;
        admin_fails(cluster, "backup run main", "backup init").await?;
        admin(cluster, "backup init main").await?;
        admin(cluster, "backup run main shop.items").await?;
        let (path, name) = repository.largest()?;
        let mut bytes = fs::read(&path)?;
        *bytes.last_mut().context("the object is empty")? ^= 1;
        fs::write(&path, bytes)?;
        admin_fails(cluster, "backup verify main --deep", &name).await?;
        admin_fails(cluster, "restore main shop --as copy", &name).await?;
        fails_with(
            cql(cluster, "SELECT * FROM copy.items").await,
            "does not exist",
        )?;
        ensure!(
            cluster
                .metric(
                    1,
                    "quorate_backup_failed{repository=\"main\",kind=\"verify\"}"
                )
                .await?
                > 0.0
        );
        // After a failed verification, the next backup reuses nothing.
        admin(cluster, "backup run main shop.items").await?;
        admin(cluster, "backup verify main --deep").await?;

        repository
            .data()
            .iter()
            .try_for_each(|(_, path)| fs::remove_file(path))?;
        admin_fails(cluster, "restore main shop --as copy", "data/").await?;
        admin(cluster, "backup run main shop.items").await?;
        admin(cluster, "restore main shop --as copy").await?;
        assert_eq!(
            number(cluster, "SELECT count(*) FROM copy.items").await?,
            ITEMS as i64
        );

        admin(cluster, "backup run main shop.hits").await?;
        assert_eq!(
            admin_field(cluster, "restore main --replace", "/message").await?,
            "restored shop.hits, shop.items"
        );

        fs::write(
            repository.path("key"),
            "YW5vdGhlciBrZXksIGFsc28gcHVibGljIGZvciB0ZXM=\n",
        )?;
        admin_fails(cluster, "backup list main", "key").await
    })
}

#[test]
fn a_schedule_backs_up_incrementally_verifies_and_prunes() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    let stored = || {
        repository
            .data()
            .iter()
            .map(|(bytes, _)| bytes)
            .sum::<u64>()
    };
    with_cluster(shop::setup(1).set(&repository.setting()), async |cluster| {
        shop::create(cluster, 1).await?;
        shop::fill(cluster).await?;
        admin(cluster, "backup init main").await?;
        let first = admin_field(cluster, "backup run main", "/backup").await?;
        let full = stored();
        cql(cluster, "UPDATE shop.hits SET n = n + 1 WHERE k = 1").await?;
        admin(cluster, "backup schedule main --every 365d --keep 1 --deep").await?;
        until("the first backup is pruned", WITHIN, async || {
            ensure!(
                !admin(cluster, "backup list main")
                    .await?
                    .to_string()
                    .contains(&first)
            );
            ensure!(cluster.metric(1, "quorate_jobs_running").await? < 1.0);
            Ok(())
        })
        .await?;
        ensure!(
            stored() - full < full / 4,
            "{full} bytes grew to {}",
            stored()
        );
        ensure!(
            cluster
                .metric(1, "quorate_backup_interval_seconds{repository=\"main\"}")
                .await?
                > 0.0
        );
        admin(cluster, "restore main shop --as copy").await?;
        ensure!(contents(cluster, "copy", One).await? == contents(cluster, "shop", One).await?);
        Ok(())
    })
}

/// Restores every backup in `tests/compatibility/backups`. `WRITE_BACKUP_FIXTURE=NAME` first adds one.
#[test]
fn the_backups_of_all_formats_restore_with_their_roles() -> anyhow::Result<()> {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("compatibility/backups");
    if let Ok(release) = std::env::var("WRITE_BACKUP_FIXTURE") {
        write_fixture(&release, &fixtures.join(&release))?;
    }
    for fixture in fs::read_dir(fixtures)? {
        let fixture = fixture?.path();
        let is_before_level_5 = ["level-4", "0.4.0"]
            .iter()
            .any(|name| fixture.ends_with(name));
        let repository = TestRepository::new()?;
        fs::remove_dir(repository.path("objects"))?;
        copy_directory(&fixture, &repository.path("objects"))?;
        with_cluster(
            shop::setup(1).secured().set(&repository.setting()),
            async |cluster| {
                admin(cluster, "backup verify main --deep").await?;
                admin(cluster, "restore main shop --as old --roles").await?;
                let millis = admin_field(
                    cluster,
                    "backup list main",
                    "/backups/1/restorable_until_millis",
                )
                .await?;
                let at = jiff::Timestamp::from_millisecond(millis.parse()?)?;
                admin(
                    cluster,
                    &format!("restore main shop.hits --as old.replayed --at {at}"),
                )
                .await?;
                assert_eq!(
                    number(cluster, "SELECT n FROM old.replayed WHERE k = -1").await?,
                    5
                );
                shop::create(cluster, 1).await?;
                shop::fill(cluster).await?;
                cql(cluster, FIXTURE_UPDATE).await?;
                for select in [
                    "SELECT JSON k, name, tags, sizes, stock, home, pair, price, big, raw, at, wait, ip, embedding FROM KS.items",
                    "SELECT * FROM KS.events",
                    "SELECT * FROM KS.hits",
                ] {
                    ensure!(
                        cql(cluster, &select.replace("KS", "old")).await?
                            == cql(cluster, &select.replace("KS", "shop")).await?,
                        "{select}"
                    );
                }
                contents(cluster, "old", One).await?;
                assert_eq!(
                    cql(cluster, "LIST SELECT ON old.items OF clerk")
                        .await?
                        .len(),
                    1
                );
                if !is_before_level_5 {
                    check_level_5(cluster, at).await?;
                }
                shop::expect_usable(cluster, "old").await
            },
        )?;
    }
    Ok(())
}

#[test]
fn shift_ttl_postpones_expiry_by_the_age_of_the_backup() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    with_cluster(shop::setup(1).set(&repository.setting()), async |cluster| {
        shop::create(cluster, 1).await?;
        cql(
            cluster,
            "UPDATE shop.events USING TTL 1000 SET body = 'x' WHERE k = 1 AND n = 1",
        )
        .await?;
        admin(cluster, "backup init main").await?;
        admin(cluster, "backup run main").await?;
        for _ in 0..3 {
            crate::point_in_time::next_second().await?;
        }
        admin(cluster, "restore main shop.events --as shifted --shift-ttl").await?;
        let ttl =
            async |table| number(cluster, &format!("SELECT ttl(body) FROM shop.{table}")).await;
        let (shifted, original) = (ttl("shifted").await?, ttl("events").await?);
        ensure!(
            (original + 3..=1_000).contains(&shifted),
            "{original} became {shifted}"
        );
        Ok(())
    })
}

#[test]
fn a_backup_is_verified_without_a_cluster() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    fs::remove_dir(repository.path("objects"))?;
    copy_directory(
        &Path::new(env!("CARGO_MANIFEST_DIR")).join("compatibility/backups/level-4"),
        &repository.path("objects"),
    )?;
    fs::write(repository.path("config"), repository.setting())?;
    let mut command = quorate_tests::program()?;
    command
        .args(["verify-backup", "main", "--deep", "--config"])
        .arg(repository.path("config"));
    let output = command.output()?;
    ensure!(output.status.success(), "{output:?}");
    let (path, name) = repository.largest()?;
    fs::remove_file(path)?;
    let output = command.output()?;
    ensure!(!output.status.success() && String::from_utf8(output.stderr)?.contains(&name));
    Ok(())
}

/// The change between the two backups of a fixture, which the second stores as a delta or a patch.
const FIXTURE_UPDATE: &str = "UPDATE shop.events SET body = 'changed' WHERE k = 0 AND n = 30";

/// The tables of a fixture that need level 5. The first has every option with a value other than its default.
const FIXTURE_LEVEL_5: [&str; 4] = [
    "CREATE TABLE shop.accounts (k int PRIMARY KEY, balance int CHECK balance >= 0, \
     pin text MASKED WITH mask_default() CHECK LENGTH() = 4) WITH additional_write_policy = '90p' \
     AND allow_auto_snapshot = false AND bloom_filter_fp_chance = 0.05 \
     AND caching = {'keys': 'NONE', 'rows_per_partition': '10'} AND cdc = {'enabled': true, 'ttl': 3600, 'streams': 2} \
     AND comment = 'every option' AND compaction = {'class': 'LeveledCompactionStrategy'} \
     AND compression = {'class': 'ZstdCompressor'} AND consistency = {'min_write_level': 'QUORUM'} \
     AND memtable = 'trie' AND crc_check_chance = 0.5 AND default_time_to_live = 630720000 \
     AND extensions = {'owner': 0x0102} AND gc_grace_seconds = 3600 AND incremental_backups = false \
     AND max_index_interval = 4096 AND memtable_flush_period_in_ms = 3600000 AND min_index_interval = 64 \
     AND per_partition_rate_limit = {'max_reads_per_second': 500} AND read_repair = 'NONE' \
     AND speculative_retry = 'ALWAYS' AND transactional_mode = 'full'",
    "BEGIN BATCH INSERT INTO shop.accounts (k, balance) VALUES (1, 100); \
     INSERT INTO shop.accounts (k, balance) VALUES (2, 0); APPLY BATCH",
    "CREATE TABLE shop.prices (k int, price decimal, PRIMARY KEY (k, price))",
    "INSERT INTO shop.prices (k, price) VALUES (1, 1.50)",
];
/// Runs between the two backups of a fixture, and again after them.
const FIXTURE_TRANSFER: &str = "BEGIN TRANSACTION UPDATE shop.accounts SET balance -= 30 WHERE k = 1; \
    UPDATE shop.accounts SET balance += 30 WHERE k = 2; COMMIT TRANSACTION";
/// Follows the backups, so that only the archive has the schema with this change.
const FIXTURE_ALTER: &str =
    "ALTER TABLE shop.accounts WITH per_partition_rate_limit = {'max_writes_per_second': 50}";

/// Compares the tables of level 5 with new ones: as restored into `old`, and at the end of the archive, `at`.
async fn check_level_5(cluster: &Cluster, at: jiff::Timestamp) -> anyhow::Result<()> {
    let expect_equal = async |keyspace: &str| {
        for select in [
            "DESCRIBE TABLE KS.accounts",
            "SELECT * FROM KS.accounts",
            "SELECT JSON * FROM KS.prices",
        ] {
            let restored = format!("{:?}", cql(cluster, &select.replace("KS", keyspace)).await?);
            let new = format!("{:?}", cql(cluster, &select.replace("KS", "shop")).await?);
            assert_eq!(restored, new.replace("shop", keyspace), "{select}");
        }
        anyhow::Ok(())
    };
    for statement in FIXTURE_LEVEL_5.into_iter().chain([FIXTURE_TRANSFER]) {
        cql(cluster, statement).await?;
    }
    expect_equal("old").await?;
    for statement in [FIXTURE_ALTER, FIXTURE_TRANSFER] {
        cql(cluster, statement).await?;
    }
    admin(cluster, &format!("restore main shop --as later --at {at}")).await?;
    expect_equal("later").await
}

/// Writes the fixture of a release of level 5 or later.
fn write_fixture(release: &str, directory: &Path) -> anyhow::Result<()> {
    ensure!(
        !directory.exists(),
        "release {release} already has a fixture"
    );
    let repository = TestRepository::new()?;
    with_cluster(
        shop::setup(1)
            .secured()
            .set(&repository.setting())
            .running(old_release(release)?),
        async |cluster| {
            shop::create(cluster, 1).await?;
            shop::fill(cluster).await?;
            cql(
                cluster,
                "CREATE ROLE clerk WITH LOGIN = true AND PASSWORD = 'for tests only'",
            )
            .await?;
            cql(cluster, "GRANT SELECT ON shop.items TO clerk").await?;
            for statement in FIXTURE_LEVEL_5 {
                cql(cluster, statement).await?;
            }
            admin(cluster, "backup init main").await?;
            admin(cluster, "backup run main").await?;
            cql(cluster, FIXTURE_UPDATE).await?;
            cql(cluster, FIXTURE_TRANSFER).await?;
            admin(cluster, "backup archive main --on").await?;
            admin(cluster, "backup run main").await?;
            cql(cluster, FIXTURE_ALTER).await?;
            cql(cluster, FIXTURE_TRANSFER).await?;
            cql(cluster, "UPDATE shop.hits SET n = n + 5 WHERE k = -1").await?;
            // A restore leaves out the transactions of the five seconds before its time.
            for _ in 0..8 {
                crate::point_in_time::next_second().await?;
            }
            admin(cluster, "backup archive main --off").await.map(drop)
        },
    )?;
    copy_directory(&repository.path("objects"), directory)
}
