//! The two encodings of table options and optional sections: tagged lists from level 6, and fixed positions before.

use super::{documented, small};
use crate::codec::wire::{Coded, Reader, Writer};
use crate::{
    CorruptMetadata, FeedOptions, History, HistoryMark, Level, Metadata, NodeChange, RateLimit,
    TableConsistency, TableOptions, TransactionalMode, Transformation, testing,
};
use bytes::Bytes;
use quorate_types::Epoch;
use std::collections::{BTreeMap, BTreeSet};

/// The snapshot that a node of release 0.5.0 wrote. It has every section, and tables with every option.
const RELEASED_5: &[u8] = include_bytes!("level-5.snapshot");
/// The snapshot of the same cluster after it was finalized to level 6.
const RELEASED_6: &[u8] = include_bytes!("level-6.snapshot");

const LEVELS: [Level; 2] = [Level(5), Level(6)];

fn encoded(level: Level, value: &impl Coded) -> Bytes {
    let mut out = Writer::new(level);
    value.write(&mut out);
    out.finish()
}

fn decoded_options(level: Level, bytes: &[u8]) -> Result<TableOptions, CorruptMetadata> {
    let mut reader = Reader::new(level, bytes);
    let options = TableOptions::read(&mut reader)?;
    reader.finish()?;
    Ok(options)
}

/// The options of the documented example.
fn example_options() -> TableOptions {
    TableOptions {
        caching: BTreeMap::new(),
        compaction: BTreeMap::new(),
        compression: BTreeMap::new(),
        cdc: Some(FeedOptions::default()),
        consistency: TableConsistency {
            read_quorum: Some(2),
            ..TableConsistency::default()
        },
        per_partition_rate_limit: RateLimit {
            reads: Some(7),
            writes: None,
        },
        transactional_mode: TransactionalMode::Full,
        ..TableOptions::default()
    }
}

fn at_level(mut metadata: Metadata, level: Level) -> Metadata {
    metadata.level = level;
    metadata
}

/// Replaces the empty tagged list at the end of `bytes`.
fn with_list(bytes: &[u8], entries: &[(u16, &[u8])]) -> Vec<u8> {
    let entries: Vec<_> = entries
        .iter()
        .map(|(tag, value)| (*tag, Bytes::copy_from_slice(value)))
        .collect();
    let fixed = bytes.strip_suffix(&[0; 4]).unwrap();
    [fixed, &encoded(Level(6), &entries)[..]].concat()
}

#[test]
fn table_options_match_the_documented_bytes() {
    for level in LEVELS {
        let bytes = documented(&format!("options-{level}"));
        assert_eq!(encoded(level, &example_options()), bytes, "LV1");
        assert_eq!(decoded_options(level, &bytes), Ok(example_options()));
        for length in 0..bytes.len() {
            assert!(decoded_options(level, &bytes[..length]).is_err(), "MC1");
        }
    }
}

#[test]
fn optional_sections_match_the_documented_bytes() {
    for level in LEVELS {
        let mut metadata = at_level(small(), level);
        let mark = HistoryMark {
            epoch: Epoch(2),
            hash: 7,
        };
        metadata.history = History([mark].into());
        let mut bytes = metadata.encode_without_sections().to_vec();
        bytes.extend(documented(&format!("sections-{level}")));
        assert_eq!(metadata.encode(), bytes, "LV1");
        assert_eq!(Metadata::decode(&bytes), Ok(metadata));
    }
}

#[test]
fn released_snapshots_keep_their_bytes() {
    for (level, bytes) in LEVELS.into_iter().zip([RELEASED_5, RELEASED_6]) {
        let metadata = Metadata::decode(bytes).unwrap();
        assert_eq!(metadata.level, level);
        assert_eq!(metadata.encode(), bytes, "LV1");
        testing::check_derived(&metadata);
        let options = &testing::table(&metadata, "t").options;
        assert_eq!(options.cdc.unwrap().streams, 2);
        assert_eq!(options.consistency.staleness_slo_ppm, Some(990_000));
        assert_eq!(options.per_partition_rate_limit.writes, Some(2000));
        assert!(!options.allow_auto_snapshot && !options.incremental_backups);
        let mode = testing::table(&metadata, "x").options.transactional_mode;
        assert_eq!(mode, TransactionalMode::Full);
    }
}

#[test]
fn every_combination_of_options_reads_back() {
    let (set, unset) = (example_options(), TableOptions::default());
    for (level, bits) in LEVELS
        .into_iter()
        .flat_map(|level| (0..64_u8).map(move |bits| (level, bits)))
    {
        let from = |bit: u8| if bits & bit == 0 { &unset } else { &set };
        let options = TableOptions {
            cdc: from(1).cdc,
            consistency: from(2).consistency,
            per_partition_rate_limit: from(4).per_partition_rate_limit,
            transactional_mode: from(8).transactional_mode,
            allow_auto_snapshot: bits & 16 == 0,
            incremental_backups: bits & 32 == 0,
            ..TableOptions::default()
        };
        let bytes = encoded(level, &options);
        assert_eq!(decoded_options(level, &bytes), Ok(options));
    }
}

#[test]
fn every_combination_of_sections_reads_back() {
    let (set, unset) = (Metadata::decode(RELEASED_5).unwrap(), Metadata::empty(""));
    for level in LEVELS {
        let mut encodings = BTreeSet::new();
        for bits in 0..64_u8 {
            let from = |bit: u8| if bits & bit == 0 { &unset } else { &set };
            let mut metadata = at_level(set.clone(), level);
            metadata.backups.clone_from(&from(1).backups);
            metadata.settings.clone_from(&from(2).settings);
            metadata.history.clone_from(&from(4).history);
            metadata.lineage.clone_from(&from(8).lineage);
            metadata.transactions.clone_from(&from(16).transactions);
            metadata.feeds.clone_from(&from(32).feeds);
            let bytes = metadata.encode();
            assert_eq!(Metadata::decode(&bytes), Ok(metadata));
            encodings.insert(bytes);
        }
        assert_eq!(encodings.len(), 64, "the snapshot must use every section");
    }
}

#[test]
fn truncated_snapshot_of_level_6_is_refused_at_every_length() {
    for length in 0..RELEASED_6.len() {
        assert!(Metadata::decode(&RELEASED_6[..length]).is_err(), "{length}");
    }
    let longer = Metadata::decode(&[RELEASED_6, &[0]].concat());
    assert_eq!(longer.unwrap_err().0, "1 bytes after the end");
}

/// Level 5 has no count of sections, so only the checksum of the file detects a cut between two of them.
#[test]
fn truncated_snapshot_of_level_5_is_read_only_between_sections() {
    let whole = Metadata::decode(RELEASED_5).unwrap();
    let readable: Vec<_> = (0..RELEASED_5.len())
        .filter(|length| Metadata::decode(&RELEASED_5[..*length]).is_ok())
        .collect();
    let level = whole.level;
    let mut boundary = 0;
    let boundaries = [
        whole.encode_without_sections(),
        encoded(level, &whole.backups),
        encoded(level, &whole.settings),
        encoded(level, &whole.history),
        encoded(level, &whole.lineage),
        encoded(level, &whole.transactions),
    ]
    .map(|part| {
        boundary += part.len();
        boundary
    });
    assert_eq!(readable, boundaries);
}

#[test]
fn invalid_option_entries_are_refused_by_tag() {
    let plain = encoded(Level(6), &TableOptions::default());
    let limit = encoded(Level(6), &example_options().per_partition_rate_limit);
    let error = |entries: &[(u16, &[u8])]| {
        let refused = decoded_options(Level(6), &with_list(&plain, entries));
        refused.unwrap_err().0.replace("table option with ", "")
    };
    assert_eq!(error(&[(0, &[])]), "tag 0: the tag is unknown");
    assert_eq!(
        error(&[(3, &[2]), (300, &[1])]),
        "tag 300: the tag is unknown"
    );
    assert_eq!(error(&[(3, &[2]), (3, &[2])]), "tag 3: the tag is repeated");
    assert_eq!(
        error(&[(3, &[2]), (2, &limit[..])]),
        "tag 2: the tag follows tag 3"
    );
    assert_eq!(error(&[(3, &[2, 0])]), "tag 3: 1 bytes after the end");
    assert_eq!(error(&[(3, &[])]), "tag 3: 1 bytes expected, 0 are left");
    assert_eq!(error(&[(3, &[0])]), "tag 3: the value is the default");
    assert_eq!(error(&[(3, &[9])]), "tag 3: unknown transactional mode 9");
}

#[test]
fn invalid_section_entries_are_refused_by_tag() {
    let plain = at_level(small(), Level(6)).encode();
    let error = |entries: &[(u16, &[u8])]| {
        let refused = Metadata::decode(&with_list(&plain, entries));
        refused.unwrap_err().0
    };
    assert_eq!(
        error(&[(999, &[1])]),
        "section with tag 999: the tag is unknown"
    );
    let zero_hash = encoded(Level(6), &vec![(1_u64, 0_u64)]);
    assert_eq!(
        error(&[(3, &zero_hash[..])]),
        "section with tag 3: the hash chain is invalid"
    );
    assert_eq!(
        error(&[(4, &[0; 4])]),
        "section with tag 4: the value is the default"
    );
}

#[test]
fn each_level_refuses_the_options_of_the_other() {
    let extended = decoded_options(Level(6), &documented("options-5"));
    assert_eq!(extended.unwrap_err().0, "invalid boolean 3");
    assert!(decoded_options(Level(5), &documented("options-6")).is_err());
}

#[test]
fn finalize_changes_the_encoding_but_not_the_state() {
    let mut before = Metadata::decode(RELEASED_5).unwrap();
    for node in before.nodes.values_mut() {
        node.build = Level(6).build("0.6.0");
    }
    let finalize = Transformation::Nodes(NodeChange::Finalize { level: Level(6) });
    // This also checks that the cached sizes of the tables follow the level.
    let after = testing::applied(&before, &finalize).unwrap();
    let mut read = Metadata::decode(&after.encode()).unwrap();
    assert_eq!(read, after);
    (read.level, read.epoch) = (before.level, before.epoch);
    assert_eq!(read.encode(), before.encode());
}
