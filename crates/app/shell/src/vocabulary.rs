//! The words that the grammar treats as plain names: types, functions and options. Completion and hints share them.
//!
//! Each list is separated by spaces.

use quorate_cql::Expected;

/// The built-in types. Those with parameters end with `<`.
pub(crate) const TYPES: &str = "ascii bigint blob boolean counter date decimal double duration float inet int smallint \
    text time timestamp timeuuid tinyint uuid varchar varint frozen< list< map< set< tuple< vector<";

/// The built-in functions, except for those that convert blobs.
pub(crate) const FUNCTIONS: &str = "abs avg cast collection_avg collection_count collection_max collection_min \
    collection_sum count current_date current_time current_timestamp current_timeuuid exp floor from_json log log10 \
    map_keys map_values mask_default mask_hash mask_inner mask_null mask_outer mask_replace max max_timeuuid \
    maxwritetime min min_timeuuid now round similarity_cosine similarity_dot_product similarity_euclidean sum to_date \
    to_json to_timestamp to_unix_timestamp token ttl uuid writetime";

pub(crate) const KEYSPACE_OPTIONS: &str = "durable_writes replication";

pub(crate) const TABLE_OPTIONS: &str = "additional_write_policy allow_auto_snapshot bloom_filter_fp_chance caching cdc \
    comment compaction compression consistency crc_check_chance default_time_to_live extensions gc_grace_seconds \
    incremental_backups max_index_interval memtable memtable_flush_period_in_ms min_index_interval \
    per_partition_rate_limit read_repair speculative_retry transactional_mode";

/// Keywords that are never suggested: old synonyms, rare literals, and features that Quorate parses only to reject.
const OBSCURE_KEYWORDS: &str =
    "COLUMNFAMILY COLUMNFAMILIES COMPACT EXPR INFINITY MBEANS NAN TRIGGER";

/// Keywords that merely begin a term, for which [`Expected::Term`] already stands.
const TERM_KEYWORDS: &str = "CAST COUNT MAXWRITETIME NULL TOKEN TTL WRITETIME";

/// Returns whether a list has a word, in any case.
pub(crate) fn is_among(word: &str, list: &str) -> bool {
    list.split(' ')
        .any(|entry| entry.eq_ignore_ascii_case(word))
}

/// Returns the expected keywords that are worth suggesting.
pub(crate) fn keywords(expected: &[Expected]) -> impl Iterator<Item = &str> {
    let has_term = expected.contains(&Expected::Term);
    expected.iter().filter_map(move |element| match element {
        Expected::Keyword(word) if has_term && is_among(word, TERM_KEYWORDS) => None,
        Expected::Keyword(word) if !is_among(word, OBSCURE_KEYWORDS) => Some(word.as_str()),
        _ => None,
    })
}

/// Returns the keys of an option whose value is a map.
pub(crate) fn map_keys(option: &str) -> Option<&'static str> {
    Some(match option {
        "replication" => "class replication_factor",
        "caching" => "keys rows_per_partition",
        "compaction" => "class enabled max_threshold min_threshold",
        "compression" => "chunk_length_in_kb class enabled",
        "consistency" => {
            "max_staleness min_read_level min_write_level read_quorum staleness_slo target_latency"
        }
        "per_partition_rate_limit" => "max_reads_per_second max_writes_per_second",
        "options" => "ascii case_sensitive normalize similarity_function",
        _ => return None,
    })
}

/// Returns the usual strings for an option, or for one key of its map.
pub(crate) fn string_values(option: &str, key: Option<&str>) -> &'static str {
    match (option, key) {
        ("replication", Some("class")) => "NetworkTopologyStrategy SimpleStrategy",
        ("compaction", Some("class")) => {
            "LeveledCompactionStrategy SizeTieredCompactionStrategy TimeWindowCompactionStrategy UnifiedCompactionStrategy"
        }
        ("compression", Some("class")) => {
            "DeflateCompressor LZ4Compressor SnappyCompressor ZstdCompressor"
        }
        ("caching", Some(_)) => "ALL NONE",
        ("transactional_mode", None) => "full mixed_reads off",
        ("read_repair", None) => "BLOCKING NONE",
        ("speculative_retry" | "additional_write_policy", None) => "99p ALWAYS NEVER",
        (_, Some("min_read_level" | "min_write_level")) => {
            "ALL EACH_QUORUM LOCAL_ONE LOCAL_QUORUM ONE QUORUM THREE TWO"
        }
        (_, Some("similarity_function")) => "cosine dot_product euclidean",
        (_, Some("enabled" | "ascii" | "case_sensitive" | "normalize")) => "false true",
        _ => "",
    }
}

/// Returns the candidate of which `word` is most likely a misspelling. Case is ignored.
pub(crate) fn closest<'c>(
    word: &str,
    candidates: impl IntoIterator<Item = &'c str>,
) -> Option<&'c str> {
    let word = word.to_lowercase();
    let distance_max = ((word.len() + 1) / 4).min(3);
    candidates
        .into_iter()
        .filter(|candidate| candidate.len().abs_diff(word.len()) <= distance_max)
        .map(|candidate| {
            (
                strsim::osa_distance(&word, &candidate.to_lowercase()),
                candidate,
            )
        })
        .filter(|(distance, _)| *distance <= distance_max)
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, candidate)| candidate)
}
