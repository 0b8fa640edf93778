//! Tests of the `cdc` option, the log table, recorded losses and the quorums of a pass.

use super::consistency::finished;
use super::refusal;
use crate::testing::{
    self, add, alter_table, create_keyspace, create_table, definition, drop_columns, table, texts,
};
use crate::*;
use quorate_types::{HostId, TokenRange};
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

const LOG: &str = "t_scylla_cdc_log";

const fn host(number: u128) -> HostId {
    HostId(Uuid::from_u128(number))
}

/// Applies a transformation, and checks the encodings of both it and the result.
fn applied(metadata: &Metadata, transformation: &Transformation) -> Metadata {
    assert_eq!(
        Transformation::decode(&transformation.encode()).as_ref(),
        Ok(transformation)
    );
    let next = testing::applied(metadata, transformation).unwrap();
    assert_eq!(Metadata::decode(&next.encode()).as_ref(), Ok(&next));
    next
}

/// Returns a cluster with the table `k.t`, which has three replicas in each datacenter.
fn cluster_at(places: &[(&str, &str)]) -> Metadata {
    let mut metadata = testing::cluster("c", places);
    metadata.level = Level::NEWEST;
    metadata = applied(
        &metadata,
        &create_keyspace(
            "k",
            &[
                ("class", "NetworkTopologyStrategy"),
                ("replication_factor", "3"),
            ],
        ),
    );
    applied(
        &metadata,
        &create_table(definition("t", "a int, v text", "a", "")),
    )
}

fn cluster() -> Metadata {
    cluster_at(&[("dc1", "r1"); 4])
}

fn with_feed() -> Metadata {
    applied(&cluster(), &enable(true))
}

fn set(name: &str, value: Property) -> Transformation {
    alter_table(
        "t",
        TableChange::SetOptions(BTreeMap::from([(name.to_owned(), value)])),
    )
}

pub(super) fn enable(is_enabled: bool) -> Transformation {
    set("cdc", Property::bare(is_enabled))
}

fn configure(entries: &[(&str, &str)]) -> Transformation {
    set("cdc", Property::Map(texts(entries)))
}

fn drop_table(name: &str) -> Transformation {
    Transformation::Schema(SchemaChange::DropTable {
        keyspace: "k".to_owned(),
        table: name.to_owned(),
        if_exists: false,
    })
}

fn feed(metadata: &Metadata) -> &Feed {
    metadata.feed_of(table(metadata, "t").id).unwrap()
}

#[track_caller]
fn assert_refused(metadata: &Metadata, transformation: &Transformation, expected: &str) {
    let message = refusal(metadata, transformation);
    assert!(message.contains(expected), "{message}");
}

#[test]
fn invalid_cdc_settings_are_refused_by_name() {
    let metadata = with_feed();
    for (name, values, rule) in [
        ("enabled", &["", "maybe"][..], "it must be true or false"),
        (
            "ttl",
            &["0", "59", "2592001", "-60", "1d"],
            "it must be from 60 to 2592000",
        ),
        ("streams", &["0", "3", "128", "256"], "it must be 1, 2, 4"),
        ("streams", &["4"], "the streams of a feed cannot be altered"),
        (
            "preimage",
            &["", "keys"],
            "it must be true, false or 'full'",
        ),
        ("postimage", &["full"], "it must be true or false"),
        ("delta", &["keys"], "only 'full' is supported"),
    ] {
        for value in values {
            assert_refused(
                &metadata,
                &configure(&[(name, value)]),
                &format!("0x2300 Invalid value '{value}' for the cdc option '{name}': {rule}"),
            );
        }
    }
    assert_refused(
        &metadata,
        &configure(&[("tll", "60")]),
        "0x2300 Unknown cdc option 'tll'",
    );
    assert_refused(
        &cluster(),
        &configure(&[("ttl", "60")]),
        "0x2300 Missing cdc option 'enabled'",
    );
}

#[test]
fn altered_options_keep_the_feed_and_its_other_settings() {
    let first = applied(
        &cluster(),
        &configure(&[
            ("enabled", "true"),
            ("streams", "64"),
            ("preimage", "false"),
            ("delta", "full"),
        ]),
    );
    // The rate limit shares a byte of the encoding with `cdc`.
    let limit = set(
        "per_partition_rate_limit",
        Property::Map(texts(&[("max_writes_per_second", "5")])),
    );
    let last = [configure(&[("ttl", "60")]), limit, enable(true)]
        .iter()
        .fold(first.clone(), |metadata, next| applied(&metadata, next));
    assert_eq!(
        table(&last, "t").options.cdc,
        Some(FeedOptions {
            ttl_secs: 60,
            streams: 64
        })
    );
    assert_eq!((feed(&last), feed(&last).id.streams), (feed(&first), 64));
}

#[test]
fn datacenter_of_a_feed_needs_replicas_and_cannot_be_altered() {
    let enable_in = |name| configure(&[("enabled", "true"), ("datacenter", name)]);
    assert_refused(&cluster(), &enable_in("dc2"), "with replicas there");
    assert_refused(&with_feed(), &enable_in("dc1"), "cannot be altered");
    let mut old = cluster();
    old.level = Level::FEEDS;
    assert_refused(&old, &enable_in("dc1"), "requires format level 6");

    let enabled = applied(&cluster(), &enable_in("dc1"));
    let altered = applied(&enabled, &configure(&[("ttl", "60")]));
    assert_eq!(
        table(&altered, "t").options.cdc_datacenter.as_deref(),
        Some("dc1")
    );
    let disabled = applied(&altered, &enable(false));
    assert_eq!(table(&disabled, "t").options.cdc_datacenter, None);
}

#[test]
fn images_can_be_altered_and_end_with_their_feed() {
    let images = |metadata: &Metadata| -> Vec<_> {
        table(metadata, "t").options.cdc_images.settings().collect()
    };
    let enabling = configure(&[("enabled", "true"), ("preimage", "full")]);
    let mut old = cluster();
    old.level = Level::FEEDS;
    assert_refused(&old, &enabling, "requires format level 6");

    let enabled = applied(&cluster(), &enabling);
    let altered = applied(&enabled, &configure(&[("postimage", "true")]));
    assert_eq!(
        images(&altered),
        [("postimage", "true"), ("preimage", "full")]
    );
    assert_eq!(feed(&altered), feed(&enabled));
    assert_eq!(
        images(&Metadata::decode(&altered.encode()).unwrap()),
        images(&altered)
    );
    let without_before = applied(&altered, &configure(&[("preimage", "false")]));
    assert_eq!(images(&without_before), [("postimage", "true")]);
    assert!(images(&applied(&altered, &enable(false))).is_empty());
}

#[test]
fn feeds_need_their_format_level() {
    let mut metadata = cluster();
    metadata.level = Level::BACKUPS;
    for transformation in [
        enable(true),
        configure(&[("enabled", "false")]),
        Transformation::Feed(FeedChange::BeginGeneration { millis: 1 }),
    ] {
        assert_refused(&metadata, &transformation, "level 5");
    }
    assert_eq!(
        applied(&metadata, &enable(false)).feeds,
        FeedMetadata::default()
    );
}

#[test]
fn log_table_follows_the_columns_of_its_base_table() {
    let first = with_feed();
    let last = applied(
        &applied(&first, &alter_table("t", add("w int"))),
        &alter_table("t", drop_columns(&["v"])),
    );
    let has_columns = |metadata| {
        ["v", "cdc$deleted_v", "w", "cdc$deleted_w"]
            .map(|name| table(metadata, LOG).position(name).is_some())
    };
    assert_eq!(
        (has_columns(&first), has_columns(&last)),
        ([true, true, false, false], [false, false, true, true])
    );
    assert_eq!(table(&last, LOG).id, feed(&first).log);
    assert_eq!(
        last.keyspaces.base_of_log(&table(&last, LOG)),
        Some(&table(&last, "t"))
    );
    assert_refused(
        &last,
        &alter_table("t", add("cdc$deleted_w int")),
        "two columns named \"cdc$deleted_w\"",
    );
}

#[test]
fn log_is_removed_with_its_feed_but_survives_a_truncation() {
    let first = with_feed();
    let drop_keyspace = Transformation::Schema(SchemaChange::DropKeyspace {
        name: "k".to_owned(),
        if_exists: false,
    });
    for removal in [
        enable(false),
        configure(&[("enabled", "false")]),
        drop_table("t"),
        drop_keyspace,
    ] {
        let next = applied(&first, &removal);
        assert!(
            next.feeds.by_table.is_empty() && next.table_by_id(feed(&first).log).is_none(),
            "{removal:?}"
        );
    }
    let again = applied(&applied(&first, &enable(false)), &enable(true));
    assert!(feed(&again).id != feed(&first).id && feed(&again).log != feed(&first).log);
    let truncated = applied(
        &first,
        &Transformation::Schema(SchemaChange::Truncate {
            table: table(&first, "t").id,
        }),
    );
    assert_eq!(
        (feed(&truncated), table(&truncated, LOG).truncated.0),
        (feed(&first), 0)
    );
}

#[test]
fn name_and_id_of_a_log_cannot_be_shared() {
    let other = applied(&cluster(), &create_table(definition(LOG, "a int", "a", "")));
    assert_refused(&other, &enable(true), "but another table has that name");
    assert!(applied(&other, &drop_table(LOG)).table("k", LOG).is_err());
    let reserved = TableDefinition {
        id: feed(&with_feed()).log,
        ..definition("u", "a int", "a", "")
    };
    assert_refused(
        &cluster(),
        &create_table(reserved),
        "is reserved for the log of a change feed",
    );
}

#[test]
fn enabling_a_feed_makes_earlier_write_plans_stale() {
    let metadata = with_feed();
    let is_stale = |epoch| {
        [Access::Read, Access::Write].map(|access| {
            metadata.is_plan_stale(host(1), access, (table(&metadata, "t").id, epoch), || {
                TokenRange::FULL
            })
        })
    };
    assert_eq!(
        (is_stale(cluster().epoch), is_stale(metadata.epoch)),
        ([false, true], [false, false])
    );
}

#[test]
fn generation_is_recorded_once_and_outlives_the_feeds() {
    let begin = |millis| Transformation::Feed(FeedChange::BeginGeneration { millis });
    let metadata = applied(&applied(&with_feed(), &begin(5)), &enable(false));
    assert_eq!(
        applied(&metadata, &begin(6)).feeds.generation_millis,
        Some(5)
    );
}

#[test]
fn feed_remembers_its_latest_losses() {
    let mut metadata = with_feed();
    let loss = |number, table| {
        Transformation::Feed(FeedChange::RecordLoss {
            host: host(number),
            tables: [table].into(),
        })
    };
    assert!(
        feed(&applied(&metadata, &loss(1, feed(&metadata).log)))
            .losses
            .is_empty()
    );
    for number in (1..=20).rev() {
        metadata = applied(&metadata, &loss(number, table(&metadata, "t").id));
    }
    assert!(
        feed(&metadata)
            .losses
            .keys()
            .copied()
            .eq((1..=16).map(host))
    );
    assert_eq!(feed(&metadata).losses[&host(1)], metadata.epoch);
}

#[test]
fn removal_of_a_dead_node_is_one_loss_and_a_decommission_is_none() {
    for dead in [BTreeSet::new(), [host(4)].into()] {
        let start = MovementChange::Start {
            leaving: [host(4)].into(),
            dead: dead.clone(),
            late: BTreeSet::new(),
        };
        let started = applied(&with_feed(), &Transformation::Movement(start));
        let expected: BTreeMap<_, _> = dead.iter().map(|host| (*host, started.epoch)).collect();
        assert_eq!(feed(&finished(started)).losses, expected);
    }
}

/// The nodes are given as the digits of their numbers.
fn has_quorums(metadata: &Metadata, answered: &str, up: &str) -> bool {
    let among = |digits: &str, host: HostId| digits.contains(&host.0.as_u128().to_string());
    metadata.topology().has_read_quorums(
        table(metadata, "t").id,
        TokenRange::FULL,
        |host| among(answered, host),
        |host| among(up, host),
    )
}

#[test]
fn pass_needs_a_read_quorum_of_every_range_in_each_live_datacenter() {
    assert!(has_quorums(&cluster(), "123", "1234") && !has_quorums(&cluster(), "12", "1234"));
    let metadata = cluster_at(&[[("dc1", "r1"); 3], [("dc2", "r1"); 3]].concat());
    for (answered, up, expected) in [
        ("1245", "123456", true),
        ("1234", "123456", false),
        ("123", "1234", true),
        ("12", "12", true),
        ("14", "14", false),
        ("", "", true),
    ] {
        assert_eq!(
            has_quorums(&metadata, answered, up),
            expected,
            "{answered} of {up}"
        );
    }
}

#[test]
fn pass_follows_the_quorum_policy_of_the_table() {
    let metadata = finished(applied(
        &cluster(),
        &super::consistency::set("read_quorum", "3"),
    ));
    assert!(!has_quorums(&metadata, "123", "1234"));
}

fn dated(micros: u64, transformation: Transformation) -> Transformation {
    Transformation::Dated {
        micros,
        secret: None,
        undated: Undated(Box::new(transformation)),
    }
}

#[test]
fn dated_entries_record_the_start_of_a_feed_and_its_earlier_ttls() {
    let first = applied(&cluster(), &dated(5, enable(true)));
    let second = applied(&first, &dated(7, configure(&[("ttl", "60")])));
    let third = applied(&second, &alter_table("t", add("w int")));
    assert!(
        first.needs_date(&cluster()) && second.needs_date(&first) && !third.needs_date(&second)
    );
    let earlier = EarlierTtl {
        ttl_secs: 86_400,
        until_micros: 7,
    };
    assert_eq!(feed(&third).id.began_micros, Some(5));
    assert_eq!(feed(&third).earlier_ttls, [earlier]);

    let again = applied(&applied(&third, &enable(false)), &dated(9, enable(true)));
    assert_eq!(feed(&again).id.began_micros, Some(9));
    assert!(feed(&again).earlier_ttls.is_empty());
    assert!(Transformation::decode(&dated(1, dated(2, enable(true))).encode()).is_err());
}

fn raise_id_watermark(metadata: &Metadata, micros: u64) -> Transformation {
    let watermarks = [(feed(metadata).log, micros)].into();
    Transformation::Feed(FeedChange::RaiseIdWatermarks { watermarks })
}

#[test]
fn id_watermark_only_rises_and_marks_older_late_writes() {
    let mut metadata = with_feed();
    for micros in [5_000, 3_000] {
        metadata = applied(&metadata, &raise_id_watermark(&metadata, micros));
    }
    let base = table(&metadata, "t").id;
    let precedes = [(4, 9), (5, 9), (3, 4)]
        .map(|(created, now)| metadata.feeds.precedes_id_watermark(base, created, now));
    assert_eq!(precedes, [true, false, false]);
}

#[test]
fn times_of_feeds_need_their_format_level() {
    let mut before = cluster();
    before.level = Level::FEEDS;
    let (metadata, _) = before.apply(&enable(true)).unwrap();
    assert!(!metadata.needs_date(&before));
    assert_refused(&before, &dated(5, enable(true)), "level 6");
    assert_refused(&metadata, &raise_id_watermark(&metadata, 1), "level 6");
}
