//! Format levels: the version of the disk and wire formats that a cluster writes.
//!
//! A build reads the formats of every level up to its own, and the legacy format. It writes those of the cluster's
//! level, which only [`NodeChange::Finalize`](crate::NodeChange::Finalize) raises. Until then, nodes can be
//! downgraded to the previous build.
//!
//! | level | since | what is new |
//! |---|---|---|
//! | 1 | 0.1.0 | |
//! | 2 | 0.2.0 | version 10 of the metadata: the entry that finalizes, and that builds which are too old are refused |
//! | 3 | 0.3.0 | version 11 of the metadata: indexes; functions and aggregates, and permissions on them |
//! | 4 | 0.4.0 | version 12 of the metadata: tokenizing indexes; types nested more than 16 deep; two-phase TRUNCATE; snapshots and backups; purged Paxos state; the `consistency` table option, replica lag and sessions; reports, live settings and rate limits |
//! | 5 | 0.5.0 | version 13 of the metadata: the hash chain; timelines; packs in backups; restores of large schemas; backups from some datacenters; SHA-512 crypt password hashes; dropped columns added again with another type; cells with the written form of a key; records of data loss; fences of one table; restores from several backups; repair participation; the bound on unknown LWT outcomes; the clocks of earlier runs; column constraints; transactions; change feeds |
//! | 6 | 0.6.0 | version 14 of the metadata: tagged lists of table options and of snapshot sections; the queue of range movements; replicas that are behind on a table; the peers that a node does not reach; service levels; `ALTER KEYSPACE` keeps omitted factors; checkpoints of repairs that decide open LWTs; range movements without a node; commits at both `QUORUM` and another level; retries of scheduled backups; a timestamp for each partition of a transaction; kept results; idempotency keys across datacenters; expiry checks of LWTs; extracts and read budgets in Paxos rounds; parts, selected cells and measurements of large rows; replies that omit dead rows; the start of a backup in the commit log archive; journal cursors for the snapshots of backups; the deletion of one backup; identities, CIDR groups, restricted roles and second passwords; the UUID of a node's volume; the start times, earlier retention periods, ID watermarks, datacenters, images, rescans, wakeups and stubs of change feeds; the masks and grants of dropped objects, the origins of restored tables, and encrypted paging states and cursors |
//!
//! # Invariants
//!
//! * **LV1** At a level, bytes and decisions are those of the first build of that level.
//! * **LV2** No member of a cluster is known to run a build that is older than the cluster's level.

use crate::{Change, Nodes, Refused};
use std::fmt;

/// Between the version and the level in the name of a build.
const LEVEL_SEPARATOR: &str = "+level.";

/// A format level: one version number for all disk and wire formats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Level(pub u8);

impl Level {
    /// The level of builds whose name has no level.
    pub const FIRST: Self = Self(1);
    /// The level of this build.
    pub const NEWEST: Self = Self(6);

    /// The first level at which table options and the optional sections of a snapshot are tagged lists.
    pub(crate) const TAGGED_LISTS: Self = Self(6);
    /// The first level at which a schema change can wait for its range movement in a queue.
    pub const MOVEMENT_QUEUE: Self = Self(6);
    /// The first level at which a majority can finish work on a table, and leave the other replicas behind.
    pub const CATCH_UP: Self = Self(6);
    /// The first level at which a range movement can go on without a node, which hands over its rows later.
    pub const ABSENCES: Self = Self(6);
    /// The first level at which the log applies a replication map by today's rules.
    pub(crate) const KEPT_FACTORS: Self = Self(6);
    /// The first level at which a leader commits to a transactional table at both `QUORUM` and the requested level.
    pub const JOINT_COMMITS: Self = Self(6);
    /// The first level at which a Paxos write supersedes rows with future timestamps, and keeps those to its partition.
    pub const OWN_TIMESTAMPS: Self = Self(6);
    /// The first level at which an LWT at `LOCAL_SERIAL` settles its idempotency key in the other datacenters.
    pub const KEYS_ACROSS_DATACENTERS: Self = Self(6);
    /// The first level with `RETURNING APPLIED`, and at which small results of transactions are kept for retries.
    pub const KEPT_RESULTS: Self = Self(6);
    /// The first level at which every leader refuses a step that exceeds its budget, and never returns a part of its rows.
    pub const READ_BUDGETS: Self = Self(6);
    /// The first level at which an LWT on a transactional table is repeated if a value expires while it waits.
    pub const LWT_EXPIRY: Self = Self(6);
    /// The first level at which the reads of a Paxos round return timestamps and extracts instead of whole rows.
    pub const EXTRACTS: Self = Self(6);
    /// The first level at which a leader sends the proposals of several Forgets in one message.
    pub const FORGET_BATCHES: Self = Self(6);
    /// The first level at which a leader notices that another has released a lock, so that a coordinator can stand in.
    pub const STAND_INS: Self = Self(6);
    /// The first level at which decided Paxos state has its oldest timestamp, and a leader fetches its rows in parts.
    pub const DECIDED_PARTS: Self = Self(6);
    /// The first level at which every repair decides the open Paxos proposals, and its checkpoint records that.
    pub const PAXOS_REPAIR: Self = Self(6);
    /// The first level at which the commit log has groups of records, which replace the batch log of a lone replica.
    pub const LOG_GROUPS: Self = Self(6);
    /// The first level at which a read can ask for a part of a large row, or for the growth that a write would cause.
    pub const LARGE_ROWS: Self = Self(6);
    /// The first level at which a replica can leave deleted and expired rows out of its reply.
    pub const OMITTED_ROWS: Self = Self(6);
    /// The first level at which nodes gossip the peers that they do not reach.
    pub const LINKS: Self = Self(6);
    /// The first level with service levels, and with requests that name theirs to a replica.
    pub(crate) const SERVICE_LEVELS: Self = Self(6);
    /// The first level at which a failed scheduled backup is repeated within its interval.
    pub(crate) const BACKUP_RETRIES: Self = Self(6);
    /// The first level at which the commit log archive shows exactly which writes precede a backup.
    pub const BACKUP_STARTS: Self = Self(6);
    /// The first level at which a node reports that it is uploading a part of its commit log.
    pub const ARCHIVE_UPLOADS: Self = Self(6);
    /// The first level at which a part of a backup records that it has even the purgeable tombstones.
    pub const PART_TOMBSTONES: Self = Self(6);
    /// The first level at which a node takes a cursor of each change journal before it exports the snapshot of a backup.
    pub const SNAPSHOT_CURSORS: Self = Self(6);
    /// The first level with the job that deletes one backup.
    pub(crate) const BACKUP_DELETION: Self = Self(6);
    /// The first level at which a node stores the device-mapper UUID of its volume.
    pub const VOLUME_UUIDS: Self = Self(6);
    /// The first level at which a change feed records its start, its earlier retention periods and its ID watermark.
    pub const FEED_TIMES: Self = Self(6);
    /// The first level at which a change feed can be published within one datacenter.
    pub(crate) const FEED_DATACENTER: Self = Self(6);
    /// The first level at which changes can have the images of their rows.
    pub const FEED_IMAGES: Self = Self(6);
    /// The first level at which a consumer's cursor lists the rows that it must read again from all replicas.
    pub const FEED_RESCANS: Self = Self(6);
    /// The first level at which nodes wake the sequencer of an idle stream, and offer it stubs for large changes.
    pub const FEED_WAKEUPS: Self = Self(6);
    /// The first level at which the log of a change feed stores named consumers.
    pub const FEED_CONSUMERS: Self = Self(6);
    /// The first level at which the read of a view entry's base row is sent as a client's read, not as maintenance.
    pub const VIEW_LOOKUPS_FOR_CLIENTS: Self = Self(6);
    /// The first level with the records of [`Protection`](crate::Protection), and with encrypted positions.
    pub const PROTECTION: Self = Self(6);
    /// The first level with identities, CIDR groups, restricted roles and second passwords.
    pub const LOGIN_RULES: Self = Self(6);
    /// The first level at which rows store the written form of their keys ([`quorate_data::spelling`]).
    pub const SPELLINGS: Self = Self(5);
    /// The first level at which a dropped column can be added again with a different type.
    pub(crate) const COMPATIBLE_TYPES: Self = Self(5);
    /// The first level with column constraints.
    pub const CONSTRAINTS: Self = Self(5);
    /// The first level with transactions.
    pub const TRANSACTIONS: Self = Self(5);
    /// The first level at which a leader rejects a repeated LWT only after a majority has stored the rejection.
    pub const STORED_REJECTIONS: Self = Self(5);
    /// The first level at which a backup records the epoch of its start, and a restore can cut the logs by ballot.
    pub const LOG_CUTS: Self = Self(5);
    /// The first level with change feeds.
    pub const FEEDS: Self = Self(5);
    /// The first level with secondary indexes.
    pub(crate) const INDEXES: Self = Self(3);
    /// The first level with user-defined functions and aggregates, and permissions on them.
    pub(crate) const ROUTINES: Self = Self(3);
    /// The first level with materialized views.
    pub(crate) const VIEWS: Self = Self(3);
    /// The first level with tokenizing indexes.
    pub(crate) const ANALYZERS: Self = Self(4);
    /// The first level with types nested more than 16 deep.
    pub(crate) const DEEP_TYPES: Self = Self(4);
    /// The first level at which TRUNCATE has two phases.
    pub const PREPARED_TRUNCATE: Self = Self(4);
    /// The first level with snapshots, backups and restores.
    pub const BACKUPS: Self = Self(4);
    /// The first level at which backups have packs, and can be limited to some datacenters.
    pub const PACKED_BACKUPS: Self = Self(5);
    /// The first level at which a restore can have more than 1 MiB of schema and roles.
    pub(crate) const LARGE_RESTORES: Self = Self(5);
    /// The first level at which Paxos state is purged.
    pub const PAXOS_PURGE: Self = Self(4);
    /// The first level with restores from several or damaged backups, and with the alerts `deep_verify` and `coverage`.
    pub const BACKUP_CHOICE: Self = Self(5);
    /// The first level at which a node records when it last took part in a repair.
    pub const REPAIR_PARTICIPATION: Self = Self(5);
    /// Nodes store the time up to which a range movement may have hidden the outcomes of LWTs from them.
    pub const OUTCOME_BOUND: Self = Self(5);
    /// The first level with change journals, and the repairs and backups that use them.
    pub const JOURNALS: Self = Self(5);
    /// The first level with the `consistency` table option, replica lag and the reads that depend on it.
    pub const CONSISTENCY: Self = Self(4);
    /// The first level at which nodes store and exchange the clocks of finished runs.
    pub const RUN_CLOCKS: Self = Self(5);
    /// The first level at which every coordinator claims the idempotency key of a counter update.
    pub const KEY_CLAIMS: Self = Self(5);
    /// The first level at which nodes exchange reports and reply trailers.
    pub const REPORTS: Self = Self(4);
    /// The first level with settings in the metadata log.
    pub(crate) const LIVE_SETTINGS: Self = Self(4);
    /// The first level with the `per_partition_rate_limit` table option.
    pub(crate) const RATE_LIMITS: Self = Self(4);
    /// The first level with a hash chain over the metadata log, and with records of data loss.
    pub const HISTORY: Self = Self(5);
    /// The first level with timelines in backup repositories.
    pub const TIMELINES: Self = Self(5);
    /// The first level with SHA-512 crypt password hashes.
    pub(crate) const SHA_CRYPT: Self = Self(5);
    /// The first level at which a restore keeps the revocations and masks that were made while it ran.
    pub(crate) const PROTECTED_RESTORES: Self = Self(5);
    /// More than 1,000 tables.
    pub(crate) const MANY_TABLES: Self = Self(4);

    /// Returns the name of a build with this level. Every build, including those that predate levels, writes its
    /// name to the metadata when it starts, so a downgraded node can be detected.
    pub fn build(self, version: &str) -> String {
        format!("{version}{LEVEL_SEPARATOR}{self}")
    }

    /// Reads [`Level::build`].
    pub fn of_build(build: &str) -> Self {
        let named = build
            .split_once(LEVEL_SEPARATOR)
            .and_then(|(_, level)| level.parse().ok());
        named.map_or(Self::FIRST, Self).max(Self::FIRST)
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Level {
    /// Rejects the use of a feature before the cluster has reached its format level.
    pub fn require_level(self, level: Level, feature: &str) -> Result<(), Refused> {
        if self >= level {
            return Ok(());
        }
        Err(Refused::Invalid(format!(
            "{feature} requires format level {level}, but the cluster is at level {self}: \
             upgrade all nodes, then run `quorate admin finalize`"
        )))
    }

    /// Rejects a build that is older than the cluster's format level (**LV2**).
    pub(crate) fn check_build(self, build: &str) -> Result<(), Refused> {
        if Level::of_build(build) >= self {
            return Ok(());
        }
        Err(Refused::Node(format!(
            "the cluster is at format level {self}, which version {build} cannot read: upgrade this node"
        )))
    }

    pub(crate) fn finalize(&mut self, nodes: &Nodes, level: Level) -> Result<Change, Refused> {
        if level <= *self {
            return Ok(Change::None);
        }
        if let Some(old) = nodes
            .present_nodes()
            .find(|node| Level::of_build(&node.build) < level)
        {
            return Err(Refused::Node(format!(
                "node {} runs version {}, which cannot read format level {level}: upgrade it first, or remove it from the cluster",
                old.internode, old.build
            )));
        }
        *self = level;
        Ok(Change::Nodes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cluster_of, node};
    use crate::{Metadata, Node, NodeChange, Transformation};

    const FINALIZE: Transformation = Transformation::Nodes(NodeChange::Finalize {
        level: Level::NEWEST,
    });

    fn started(metadata: &Metadata, number: u32, build: &str) -> Result<Metadata, Refused> {
        let node = node(number, "dc1", "r1");
        let update = Transformation::Nodes(NodeChange::Update {
            host_id: node.host_id,
            internode: node.internode,
            client: node.client,
            native: node.native,
            datacenter: node.datacenter,
            rack: node.rack,
            build: build.to_owned(),
        });
        assert_eq!(update.encode()[0], 9, "LV1");
        Ok(metadata.apply(&update)?.0)
    }

    #[test]
    fn finalize_raises_level_once_all_nodes_support_it() {
        let new = Level::NEWEST.build("0.3.0");
        let old = cluster_of("c", vec![node(1, "dc1", "r1"), node(2, "dc1", "r1")]);
        let mixed = started(&old, 1, &new).unwrap();
        assert!(mixed.apply(&FINALIZE).is_err());
        let upgraded = started(&mixed, 2, &new).unwrap();
        assert_eq!(upgraded.encode()[0], 9, "LV1");
        for old in ["0.1.0", "0.2.0+level.2"] {
            let back = started(&upgraded, 1, old).unwrap();
            assert!(back.apply(&FINALIZE).is_err());
        }

        let (finalized, _) = upgraded.apply(&FINALIZE).unwrap();
        assert_eq!(finalized.level, Level::NEWEST);
        assert_eq!((finalized.encode()[0], FINALIZE.encode()[0]), (14, 14));
        assert_eq!(Metadata::decode(&finalized.encode()).unwrap(), finalized);
        assert_eq!(Transformation::decode(&FINALIZE.encode()), Ok(FINALIZE));
        assert_eq!(finalized.apply(&FINALIZE).unwrap().1, Change::None);
        assert!(started(&finalized, 1, "0.2.0+level.2").is_err(), "LV2");
        let join = NodeChange::Join {
            node: node(3, "dc1", "r1"),
            num_tokens: 1,
        };
        assert!(
            finalized.apply(&Transformation::Nodes(join)).is_err(),
            "LV2"
        );
    }

    #[test]
    fn a_new_cluster_has_the_level_of_its_founder() {
        let founder = Node {
            build: Level::NEWEST.build("0.3.0"),
            ..node(1, "dc1", "r1")
        };
        assert_eq!(cluster_of("c", vec![founder]).level, Level::NEWEST);
    }

    #[test]
    fn newer_format_level_is_refused_with_upgrade_advice() {
        let newer = NodeChange::Finalize {
            level: Level(Level::NEWEST.0 + 1),
        };
        let refused = Transformation::decode(&Transformation::Nodes(newer).encode());
        assert!(
            refused
                .unwrap_err()
                .to_string()
                .contains("upgrade this node")
        );
    }
}
