//! Tests of snapshots, jobs, schedules and the publication of restores.

use crate::testing::{self, create_keyspace, create_role, create_table, definition, grant, node};
use crate::*;
use quorate_types::{Epoch, Permission};
use std::collections::BTreeSet;
use std::sync::Arc;
use uuid::Uuid;

/// A cluster of three nodes with the table `k.t`, on which the role `reader` may select.
struct Cluster(Metadata);

fn current_node(number: u32) -> Node {
    Node {
        build: Level::NEWEST.build("test"),
        ..node(number, "dc1", "r1")
    }
}

fn selection(text: &str) -> Selection {
    let (keyspace, table) = text.split_once('.').unwrap_or((text, ""));
    Selection {
        keyspace: keyspace.to_owned(),
        table: table.to_owned(),
    }
}

fn options(selected: &str, renamed: Option<&str>) -> RestoreOptions {
    RestoreOptions {
        selection: selection(selected),
        rename_to: renamed.map(selection),
        ..RestoreOptions::default()
    }
}

impl Cluster {
    fn new() -> Self {
        let mut cluster = Self(testing::cluster_of(
            "c",
            (1..=3).map(current_node).collect(),
        ));
        cluster.apply(&create_keyspace(
            "k",
            &[("class", "SimpleStrategy"), ("replication_factor", "3")],
        ));
        cluster.create_table("t");
        cluster.apply(&create_role("reader", false));
        cluster.apply(&grant(
            "reader",
            Resource::table("k", "t"),
            &[Permission::Select],
        ));
        cluster
    }

    fn try_apply(&mut self, transformation: &Transformation) -> Result<Change, Refused> {
        assert_eq!(
            Transformation::decode(&transformation.encode()).as_ref(),
            Ok(transformation)
        );
        let (next, change) = self.0.apply(transformation)?;
        assert_eq!(Metadata::decode(&next.encode()).as_ref(), Ok(&next));
        self.0 = next;
        Ok(change)
    }

    fn apply(&mut self, transformation: &Transformation) -> Change {
        self.try_apply(transformation).unwrap()
    }

    fn change(&mut self, change: BackupChange) -> Result<Change, Refused> {
        self.try_apply(&Transformation::Backup(change))
    }

    fn create_table(&mut self, name: &str) {
        self.apply(&create_table(definition(name, "a int, b int", "a", "")));
    }

    fn drop_table(&mut self, name: &str) {
        let (keyspace, table) = ("k".to_owned(), name.to_owned());
        self.apply(&Transformation::Schema(SchemaChange::DropTable {
            keyspace,
            table,
            if_exists: false,
        }));
    }

    fn truncation(&self) -> Transformation {
        Transformation::Schema(SchemaChange::Truncate {
            table: testing::table(&self.0, "t").id,
        })
    }

    fn start(
        &mut self,
        task: Task,
        started_secs: u32,
        is_scheduled: bool,
    ) -> Result<Change, Refused> {
        let job = Arc::new(Job {
            task,
            started_secs,
            is_scheduled,
            is_paused: false,
        });
        self.change(BackupChange::StartJob { job, failure: None })
    }

    fn undrop(&mut self, options: &RestoreOptions) -> Result<Change, Refused> {
        let (epoch, _) = self
            .0
            .backups
            .snapshot_to_undrop(&options.selection)
            .unwrap();
        let catalog = self.0.restore_catalog(
            &self.0.backups.snapshot_catalog(epoch)?,
            "it",
            options,
            &mut Vec::new(),
        )?;
        let plan = RestorePlan {
            source: RestoreSource::Snapshot {
                epoch,
                allows_partial: false,
            },
            catalog: catalog.encode(),
            seed: Uuid::from_u64_pair(self.0.epoch.0 << 32, 0),
            replaces: options.replaces,
            adds_roles: false,
        };
        self.start(
            Task::Restore {
                plan,
                state: RestoreState::default(),
            },
            0,
            false,
        )
    }

    fn next_report(&self, has_snapshot: bool) -> BackupChange {
        let (.., state) = self.0.backups.restore().unwrap();
        let report = RestoreReport {
            attempt: state.attempt,
            step: state.step,
            host: *state.waits_for.first().unwrap(),
            missing: state
                .tables
                .iter()
                .filter(|_| !has_snapshot)
                .map(|table| table.id)
                .collect(),
            expired_cells: 0,
            now_secs: 1,
        };
        BackupChange::ReportRestore { report }
    }

    fn finish_restore(&mut self) -> JobOutcome {
        while self.0.backups.restore().is_some() {
            assert_ne!(self.change(self.next_report(true)), Ok(Change::None));
        }
        self.0.backups.history.values().last().unwrap().outcome
    }

    fn finish_job(&mut self, outcome: JobOutcome) -> &'static str {
        let (job, running) = self.0.backups.jobs.first_key_value().unwrap();
        let (job, kind) = (*job, running.task.kind());
        self.change(BackupChange::FinishJob {
            job,
            outcome,
            message: String::new(),
            now_secs: 0,
        })
        .unwrap();
        kind
    }

    fn may_read(&self, keyspace: &str, table: &str) -> bool {
        self.0
            .roles
            .authorize(
                "reader",
                Permission::Select,
                &Resource::table(keyspace, table),
            )
            .is_ok()
    }
}

#[test]
fn undrop_publishes_the_table_and_its_grants_with_the_last_report() {
    let mut cluster = Cluster::new();
    let old = testing::table(&cluster.0, "t");
    cluster.drop_table("t");
    cluster.undrop(&options("k.t", None)).unwrap();
    let staged = cluster.0.backups.staging_schemas().pop().unwrap();
    for _ in 0..9 {
        assert_eq!(cluster.0.keyspaces.directory().table_count(), 0, "BK1");
        cluster.change(cluster.next_report(true)).unwrap();
    }
    let new = testing::table(&cluster.0, "t");
    assert_eq!(
        (new.id, new.truncated, new.columns()),
        (staged.id, staged.truncated, old.columns())
    );
    assert_ne!(new.id, old.id);
    assert!(cluster.may_read("k", "t"));
}

#[test]
fn a_revocation_and_a_mask_during_a_restore_apply_to_its_copy() {
    let mut cluster = Cluster::new();
    cluster.apply(&grant(
        "reader",
        Resource::Keyspace("k".to_owned()),
        &[Permission::Select],
    ));
    cluster.apply(&cluster.truncation());
    cluster.undrop(&options("k.t", Some("other.u"))).unwrap();
    for resource in [
        Resource::Keyspace("k".to_owned()),
        Resource::table("k", "t"),
    ] {
        cluster.apply(&Transformation::Role(RoleChange::RevokePermissions {
            role: "reader".to_owned(),
            resource,
            permissions: [Permission::Select].into(),
        }));
    }
    let mask = Some(Mask {
        function: "mask_null".to_owned(),
        arguments: Vec::new(),
    });
    let change = TableChange::MaskColumn {
        name: "b".to_owned(),
        mask: mask.clone(),
        if_exists: false,
    };
    cluster.apply(&testing::alter_table("t", change));
    assert_eq!(cluster.finish_restore(), JobOutcome::Succeeded);
    assert!(!cluster.may_read("other", "u"));
    assert_eq!(
        cluster.0.table("other", "u").unwrap().regulars()[0].mask,
        mask
    );
}

/// Masks `k.t.b`, and revokes the reader's grant. Returns the mask.
fn protect(cluster: &mut Cluster) -> Mask {
    cluster.apply(&Transformation::Role(RoleChange::RevokePermissions {
        role: "reader".to_owned(),
        resource: Resource::table("k", "t"),
        permissions: [Permission::Select].into(),
    }));
    mask_column(cluster, "b")
}

fn mask_column(cluster: &mut Cluster, name: &str) -> Mask {
    let mask = Mask {
        function: "mask_null".to_owned(),
        arguments: Vec::new(),
    };
    let change = TableChange::MaskColumn {
        name: name.to_owned(),
        mask: Some(mask.clone()),
        if_exists: false,
    };
    cluster.apply(&testing::alter_table("t", change));
    mask
}

fn drop_without_snapshot(cluster: &mut Cluster) {
    let option = testing::properties(&[("allow_auto_snapshot", "false")]);
    cluster.apply(&testing::alter_table("t", TableChange::SetOptions(option)));
    cluster.drop_table("t");
}

/// Returns the catalog and the warnings for a restore of `k.t` from a backup.
fn restored(live: &Metadata, backup: &Metadata, adds_roles: bool) -> (Cluster, String) {
    let options = RestoreOptions {
        adds_roles,
        ..options("k.t", None)
    };
    let mut warnings = Vec::new();
    let catalog = live.restore_catalog(backup, "the backup", &options, &mut warnings);
    (Cluster(catalog.unwrap()), warnings.join("\n"))
}

fn mask_of(metadata: &Metadata, keyspace: &str, table: &str) -> Option<Mask> {
    metadata.table(keyspace, table).unwrap().regulars()[0]
        .mask
        .clone()
}

#[test]
fn dropped_table_is_restored_with_its_last_masks_and_grants() {
    let mut cluster = Cluster::new();
    cluster.apply(&create_role("kept", false));
    let resource = Resource::table("k", "t");
    cluster.apply(&grant("kept", resource.clone(), &[Permission::Select]));
    let backup = cluster.0.catalog(&Selection::default(), |_| true);
    let mask = protect(&mut cluster);
    drop_without_snapshot(&mut cluster);
    for adds_roles in [false, true] {
        let (catalog, warnings) = restored(&cluster.0, &backup, adds_roles);
        assert_eq!(mask_of(&catalog.0, "k", "t").as_ref(), Some(&mask));
        let roles = &catalog.0.roles;
        assert!(!roles.is_granted("reader", Permission::Select, &resource));
        assert!(roles.is_granted("kept", Permission::Select, &resource));
        assert_eq!(warnings.lines().count(), 2, "{warnings}");
    }

    // Another cluster finds the record in a later backup.
    let mut later = cluster.0.catalog(&Selection::default(), |_| true);
    later.protection.keep_removals_of(&cluster.0.protection);
    let mut elsewhere = backup;
    elsewhere.follow_later_catalogs(vec![&later], true, &mut Vec::new());
    assert_eq!(mask_of(&elsewhere, "k", "t"), Some(mask));
    assert!(!Cluster(elsewhere).may_read("k", "t"));
}

#[test]
fn dropped_column_is_restored_with_its_last_mask() {
    let mut cluster = Cluster::new();
    let backup = cluster.0.catalog(&Selection::default(), |_| true);
    let mask = mask_column(&mut cluster, "b");
    cluster.apply(&testing::alter_table("t", testing::drop_columns(&["b"])));
    let (catalog, _) = restored(&cluster.0, &backup, false);
    assert_eq!(mask_of(&catalog.0, "k", "t"), Some(mask));
}

#[test]
fn restore_warns_if_the_last_masks_and_grants_are_unknown() {
    let mut cluster = Cluster::new();
    cluster.0.level = Level(5);
    let backup = cluster.0.catalog(&Selection::default(), |_| true);
    drop_without_snapshot(&mut cluster);
    assert_eq!(cluster.0.protection, Protection::default(), "LV1");
    let (catalog, warnings) = restored(&cluster.0, &backup, false);
    assert!(warnings.contains("newer than the backup"), "{warnings}");
    assert!(!catalog.may_read("k", "t"));
}

#[test]
fn copy_keeps_the_protection_of_an_original_that_is_dropped_during_the_restore() {
    let mut cluster = Cluster::new();
    cluster.apply(&cluster.truncation());
    cluster.undrop(&options("k.t", Some("other.u"))).unwrap();
    let mask = protect(&mut cluster);
    drop_without_snapshot(&mut cluster);
    assert_eq!(cluster.finish_restore(), JobOutcome::Succeeded);
    assert!(!cluster.may_read("other", "u"));
    assert_eq!(mask_of(&cluster.0, "other", "u"), Some(mask));
}

#[test]
fn copy_records_its_origins_through_further_copies() {
    let mut cluster = Cluster::new();
    // The snapshot has the format of release 0.5.0.
    cluster.0.level = Level(5);
    cluster.drop_table("t");
    let level = Level(6);
    cluster.apply(&Transformation::Nodes(NodeChange::Finalize { level }));
    cluster.undrop(&options("k.t", Some("k.u"))).unwrap();
    assert_eq!(cluster.finish_restore(), JobOutcome::Succeeded);
    cluster.drop_table("u");
    assert!(cluster.0.protection.origins.is_empty());
    cluster.undrop(&options("k.u", Some("other.v"))).unwrap();
    assert_eq!(cluster.finish_restore(), JobOutcome::Succeeded);
    let metadata = &cluster.0;
    let origins = metadata
        .protection
        .origins_of(&metadata.keyspaces, "other", "v");
    let expected = ["t", "u"].map(|name| ("k".to_owned(), name.to_owned()));
    assert_eq!(origins, Some(&BTreeSet::from(expected)));
}

#[test]
fn position_key_is_created_once_and_stays_out_of_catalogs() {
    let mut cluster = Cluster::new();
    let lacks_key = |metadata: &Metadata| {
        let protection = &metadata.protection;
        protection.lacks_key(metadata.level, &metadata.keyspaces)
    };
    mask_column(&mut cluster, "b");
    assert!(!lacks_key(&cluster.0));
    mask_column(&mut cluster, "a");
    assert!(lacks_key(&cluster.0));
    for (byte, role) in [(1, "first"), (2, "second")] {
        cluster.apply(&Transformation::Dated {
            micros: 0,
            secret: Some(Secret([byte; 32])),
            undated: Undated(Box::new(create_role(role, false))),
        });
        let key = cluster.0.protection.key.as_ref().unwrap();
        assert_eq!(key.secret, Secret([1; 32]));
    }
    assert!(!lacks_key(&cluster.0));
    assert_eq!(cluster.0.archive_catalog().protection.key, None);
}

#[test]
fn a_recreated_role_gets_no_old_grants() {
    let mut cluster = Cluster::new();
    cluster.drop_table("t");
    cluster.apply(&testing::drop_role("reader"));
    cluster.apply(&create_role("reader", false));
    cluster.undrop(&options("k.t", None)).unwrap();
    assert_eq!(cluster.finish_restore(), JobOutcome::Succeeded);
    assert!(!cluster.may_read("k", "t"));
}

#[test]
fn a_live_table_is_replaced_only_on_request_and_is_snapshotted() {
    let mut cluster = Cluster::new();
    cluster.apply(&cluster.truncation());
    assert!(
        cluster
            .undrop(&options("k.t", None))
            .unwrap_err()
            .to_string()
            .contains("--replace")
    );
    for bad in ["k.a b", "system.t", "other"] {
        assert!(cluster.undrop(&options("k.t", Some(bad))).is_err(), "{bad}");
    }
    cluster.undrop(&options("k.t", Some("other.u"))).unwrap();
    cluster.finish_restore();
    assert!(cluster.may_read("other", "u"));

    let option = testing::properties(&[("allow_auto_snapshot", "false")]);
    cluster.apply(&testing::alter_table("t", TableChange::SetOptions(option)));
    let live = testing::table(&cluster.0, "t").id;
    cluster
        .undrop(&RestoreOptions {
            replaces: true,
            ..options("k.t", None)
        })
        .unwrap();
    cluster.finish_restore();
    let (_, snapshot) = cluster
        .0
        .backups
        .snapshot_to_undrop(&selection("k.t"))
        .unwrap();
    assert_eq!(snapshot.cause, SnapshotCause::Truncate);
    let snapshot = cluster.0.backups.snapshots.values().last().unwrap();
    assert_eq!(snapshot.cause, SnapshotCause::Replace);
    assert!(snapshot.tables.iter().map(|table| table.id).eq([live]));
}

#[test]
fn a_restore_fails_if_its_name_is_taken_meanwhile() {
    let mut cluster = Cluster::new();
    cluster.drop_table("t");
    cluster.undrop(&options("k.t", None)).unwrap();
    cluster.create_table("t");
    let live = testing::table(&cluster.0, "t");
    assert_eq!(cluster.finish_restore(), JobOutcome::Failed);
    assert_eq!(testing::table(&cluster.0, "t"), live);
}

#[test]
fn a_restore_needs_the_snapshot_on_two_of_three_replicas() {
    for (lacking, outcome) in [(1, JobOutcome::Succeeded), (2, JobOutcome::Failed)] {
        let mut cluster = Cluster::new();
        cluster.drop_table("t");
        cluster.undrop(&options("k.t", None)).unwrap();
        for _ in 0..lacking {
            cluster.change(cluster.next_report(false)).unwrap();
        }
        assert_eq!(cluster.finish_restore(), outcome);
    }
}

#[test]
fn a_change_of_placement_starts_a_restore_over() {
    let replication = Some(testing::texts(&[
        ("class", "SimpleStrategy"),
        ("replication_factor", "2"),
    ]));
    for change in [
        Transformation::Nodes(NodeChange::Join {
            node: current_node(4),
            num_tokens: 4,
        }),
        Transformation::Schema(SchemaChange::AlterKeyspace {
            name: "k".to_owned(),
            replication,
            durable_writes: None,
            if_exists: false,
        }),
    ] {
        let mut cluster = Cluster::new();
        cluster.drop_table("t");
        cluster.undrop(&options("k.t", None)).unwrap();
        cluster.change(cluster.next_report(true)).unwrap();
        let stale = cluster.next_report(true);
        cluster.apply(&change);
        let (.., state) = cluster.0.backups.restore().unwrap();
        assert_eq!(
            (state.attempt, state.waits_for.len()),
            (cluster.0.epoch, cluster.0.nodes.len()),
            "BK2"
        );
        assert_eq!(cluster.change(stale), Ok(Change::None));
    }
}

#[test]
fn automatic_snapshots_expire_after_a_day_unless_in_use() {
    let mut cluster = Cluster::new();
    cluster.drop_table("t");
    let epoch = cluster.0.epoch;
    cluster
        .change(BackupChange::DateSnapshots {
            times: [(epoch, 100)].into(),
        })
        .unwrap();
    assert!(cluster.0.backups.expired_snapshots(86_499).is_empty());
    assert_eq!(
        cluster.0.backups.expired_snapshots(86_500),
        BTreeSet::from([epoch])
    );
    cluster.undrop(&options("k.t", None)).unwrap();
    assert!(cluster.0.backups.expired_snapshots(86_500).is_empty());
    assert!(
        cluster
            .change(BackupChange::DropSnapshots {
                epochs: [epoch].into()
            })
            .is_err()
    );
}

#[test]
fn no_automatic_snapshot_is_taken_if_disabled_or_below_level_4() {
    let mut disabled = Cluster::new();
    let option = testing::properties(&[("allow_auto_snapshot", "false")]);
    disabled.apply(&testing::alter_table("t", TableChange::SetOptions(option)));
    for mut cluster in [disabled, Cluster(testing::with_tables())] {
        cluster.drop_table("t");
        assert_eq!(cluster.0.backups, BackupState::default());
    }
}

#[test]
fn frequent_truncation_does_not_evict_the_snapshots_of_other_tables() {
    let mut cluster = Cluster::new();
    cluster.create_table("u");
    cluster.drop_table("u");
    for _ in 0..1_010 {
        cluster.0 = cluster.0.apply(&cluster.truncation()).unwrap().0;
    }
    assert_eq!(cluster.0.backups.snapshots.len(), 1_000);
    assert!(
        cluster
            .0
            .backups
            .snapshot_to_undrop(&selection("k.u"))
            .is_some()
    );
}

#[test]
fn a_schedule_runs_once_per_slot_and_prunes_only_after_verification() {
    let mut cluster = Cluster::new();
    let (repository, selection) = ("r".to_owned(), Selection::default());
    let schedule = Schedule {
        every_secs: 100,
        selection: selection.clone(),
        verifies_deeply: false,
        keep: Some("7d".to_owned()),
        since_secs: 0,
    };
    cluster
        .change(BackupChange::SetSchedule {
            repository: repository.clone(),
            schedule: Some(schedule),
        })
        .unwrap();
    let backup = Task::Backup {
        repository,
        backup: "b".to_owned(),
        selection,
        tables: Vec::new(),
        datacenters: Vec::new(),
    };
    let next = Epoch(cluster.0.epoch.0 + 1);
    assert_eq!(
        cluster.start(backup.clone(), 150, true),
        Ok(Change::JobStarted(next))
    );
    assert!(cluster.start(backup.clone(), 150, false).is_err());
    assert_eq!(
        [(); 3].map(|()| cluster.finish_job(JobOutcome::Succeeded)),
        ["backup", "verify", "prune"]
    );
    assert_eq!(cluster.start(backup.clone(), 199, true), Ok(Change::None));

    cluster.start(backup, 950, true).unwrap();
    cluster.finish_job(JobOutcome::Succeeded);
    cluster.finish_job(JobOutcome::Failed);
    assert!(cluster.0.backups.jobs.is_empty());
    let state = cluster.0.backups.repositories.get("r").unwrap();
    assert!(state.failed.contains("verify") && !state.is_due(999, Level::NEWEST));
}

#[test]
fn the_deletion_of_a_backup_excludes_other_jobs_of_its_repository() {
    let mut cluster = Cluster::new();
    let delete = Task::Delete {
        repository: "r".to_owned(),
        backup: "b".to_owned(),
    };
    let verify = |repository: &str| Task::Verify {
        repository: repository.to_owned(),
        backup: "b".to_owned(),
        is_deep: false,
    };
    cluster.start(verify("r"), 0, false).unwrap();
    assert!(cluster.start(delete.clone(), 0, false).is_err());
    cluster.finish_job(JobOutcome::Succeeded);
    cluster.start(delete, 0, false).unwrap();
    assert!(cluster.start(verify("r"), 0, false).is_err());
    cluster.start(verify("other"), 0, false).unwrap();
    assert_eq!(cluster.finish_job(JobOutcome::Failed), "delete");
    let state = cluster.0.backups.repositories.get("r").unwrap();
    assert!(state.failed.is_empty());
}

#[test]
fn failed_scheduled_backup_is_repeated_with_growing_pauses() {
    const DAY: u32 = 86_400;
    let mut state = RepositoryState {
        schedule: Some(Schedule {
            every_secs: DAY,
            selection: Selection::default(),
            verifies_deeply: false,
            keep: None,
            since_secs: 0,
        }),
        last_scheduled_secs: Some(DAY),
        last_backup_secs: Some(0),
        failed: ["backup".to_owned()].into(),
    };
    assert!(!state.is_due(2 * DAY - 1, Level(5)));
    let mut minutes = Vec::new();
    for minute in 0..=200 {
        if state.is_due(DAY + 60 * minute, Level::NEWEST) {
            state.last_scheduled_secs = Some(DAY + 60 * minute);
            minutes.push(minute);
        }
    }
    assert_eq!(minutes, [5, 10, 20, 40, 80, 140, 200]);
    state.last_backup_secs = Some(DAY + 60);
    assert!(!state.is_due(2 * DAY - 1, Level::NEWEST));
}

#[test]
fn restore_keeps_the_consistency_option_if_it_has_the_replicas() {
    let mut cluster = Cluster::new();
    cluster.apply(&super::consistency::set("read_quorum", "3"));
    cluster.0 = super::consistency::finished(cluster.0);
    cluster.drop_table("t");
    let smaller = RestoreOptions {
        replication: Some(testing::texts(super::SIMPLE)),
        ..options("k.t", Some("small.t"))
    };
    cluster.undrop(&smaller).unwrap();
    assert_eq!(cluster.finish_restore(), JobOutcome::Succeeded);
    let small = cluster.0.table("small", "t").unwrap();
    assert_eq!(small.options.consistency.read_quorum, None);
    cluster.undrop(&options("k.t", None)).unwrap();
    assert_eq!(cluster.finish_restore(), JobOutcome::Succeeded);
    assert_eq!(
        testing::table(&cluster.0, "t")
            .options
            .consistency
            .read_quorum,
        Some(3)
    );
}

impl Cluster {
    /// Adds the transactional table `k.bank`, and starts a backup of the keyspace after a drain. Returns the job's ID.
    fn start_transactional_backup(&mut self) -> Epoch {
        let mut bank = definition("bank", "a int, b int", "a", "");
        bank.options = testing::properties(&[(TransactionalMode::NAME, "full")]);
        let tables = BTreeSet::from([bank.id]);
        self.apply(&create_table(bank));
        let backup = Task::Backup {
            repository: "r".to_owned(),
            backup: "b".to_owned(),
            selection: selection("k"),
            tables: Vec::new(),
            datacenters: Vec::new(),
        };
        assert_eq!(
            self.start(backup.clone(), 0, false),
            Err(Refused::NeedsDrain(tables.clone()))
        );
        let owner = quorate_types::HostId(Uuid::nil());
        self.apply(&Transformation::Drain(DrainChange::Start { tables, owner }));
        self.apply(&Transformation::Drain(DrainChange::Advance {
            drain: self.0.epoch,
            step: DrainStep::Confirmed,
        }));
        self.start(backup, 0, false).unwrap();
        self.0.epoch
    }
}

#[test]
fn backup_keeps_a_snapshot_of_its_transactional_tables_until_it_ends() {
    for outcome in [
        JobOutcome::Succeeded,
        JobOutcome::Failed,
        JobOutcome::Cancelled,
    ] {
        let mut cluster = Cluster::new();
        let job = cluster.start_transactional_backup();
        let [copy] = cluster.0.backups.snapshot_copies(job).try_into().unwrap();
        assert_eq!(copy.source, testing::table(&cluster.0, "bank").id, "BK3");
        assert!(
            SnapshotCopy::may_have_id(copy.id)
                && !cluster
                    .0
                    .backups
                    .stores_table(&cluster.0.keyspaces, copy.id)
        );
        assert_eq!(
            cluster
                .0
                .backups
                .snapshot_copy_schemas(&cluster.0.catch_up,)
                .len(),
            1
        );

        let backups = &cluster.0.backups;
        assert!(backups.snapshot_to_undrop(&selection("k.bank")).is_none());
        assert!(backups.expired_snapshots(u32::MAX).is_empty());
        let epochs = BTreeSet::from([job]);
        let refused = cluster.change(BackupChange::DropSnapshots { epochs });
        assert!(refused.unwrap_err().to_string().contains("is reading"));

        cluster.finish_job(outcome);
        assert!(cluster.0.backups.snapshots.is_empty());
        assert!(
            cluster
                .0
                .backups
                .snapshot_copy_schemas(&cluster.0.catch_up,)
                .is_empty()
        );
    }
}

#[test]
fn restored_table_has_a_new_feed_and_snapshots_omit_its_log() {
    let mut cluster = Cluster::new();
    cluster.apply(&super::feeds::enable(true));
    cluster.apply(&cluster.truncation());
    let catalog = cluster.0.backups.snapshot_catalog(cluster.0.epoch).unwrap();
    assert_eq!(catalog.keyspaces.directory().table_count(), 1);
    let replacing = RestoreOptions {
        replaces: true,
        ..options("k.t", None)
    };
    for (name, options) in [("u", options("k.t", Some("k.u"))), ("t", replacing)] {
        let before = cluster.0.epoch;
        cluster.undrop(&options).unwrap();
        assert_eq!(cluster.finish_restore(), JobOutcome::Succeeded);
        let base = testing::table(&cluster.0, name);
        let log = testing::table(&cluster.0, &format!("{name}_scylla_cdc_log"));
        let feed = cluster.0.feed_of(base.id).unwrap();
        assert!(feed.id.epoch > before && feed.log == log.id);
        assert_eq!(cluster.0.feeds.by_table.len(), 2);
        testing::check_derived(&cluster.0);
    }
}

#[test]
fn restore_of_a_level_6_catalog_is_refused_until_finalize() {
    let mut cluster = Cluster::new();
    let options = options("k.t", Some("k.copy"));
    cluster.0.level = Level(6);
    cluster.drop_table("t");
    cluster.0.level = Level(5);
    let refused = cluster.undrop(&options).unwrap_err().to_string();
    assert!(refused.contains("requires format level 6"), "{refused}");
    cluster.0.level = Level(6);
    cluster.undrop(&options).unwrap();
    assert_eq!(cluster.finish_restore(), JobOutcome::Succeeded);
}

#[test]
fn restore_that_spans_finalize_keeps_its_catalog_and_options() {
    let mut cluster = Cluster::new();
    cluster.0.level = Level(5);
    let limit = Property::Map(testing::texts(&[("max_reads_per_second", "7")]));
    let limit = TableChange::SetOptions([(RateLimit::NAME.to_owned(), limit)].into());
    cluster.apply(&testing::alter_table("t", limit));
    let saved = testing::table(&cluster.0, "t").options.clone();
    cluster.drop_table("t");
    cluster.undrop(&options("k.t", None)).unwrap();
    let level = Level(6);
    cluster.apply(&Transformation::Nodes(NodeChange::Finalize { level }));
    let (_, plan, state) = cluster.0.backups.restore().unwrap();
    assert_eq!(Level::of_encoded(&plan.catalog), Some(Level(5)));
    assert_eq!(state.tables[0].options, saved);
    assert_eq!(cluster.finish_restore(), JobOutcome::Succeeded);
    assert_eq!(testing::table(&cluster.0, "t").options, saved);
}

/// Drops `k.t`, starts to undrop it, and returns the snapshot's epoch.
fn begin_undrop(cluster: &mut Cluster) -> Epoch {
    cluster.drop_table("t");
    let snapshot = cluster.0.epoch;
    cluster.undrop(&options("k.t", None)).unwrap();
    snapshot
}

/// Leaves out the nodes with these numbers as a node would, and returns whether the restore can do without them.
fn leave_out(cluster: &mut Cluster, down: &[u32]) -> bool {
    let is_down = |host| {
        down.iter()
            .any(|number| current_node(*number).host_id == host)
    };
    let Some(absent) =
        cluster
            .0
            .backups
            .nodes_to_leave_out(cluster.0.topology(), &cluster.0.catch_up, is_down)
    else {
        return false;
    };
    let attempt = cluster.0.backups.restore_attempt().unwrap();
    let change = BackupChange::LeaveOut {
        attempt,
        absent,
        now_secs: 1,
    };
    cluster.change(change) == Ok(Change::Backups)
}

#[test]
fn restore_leaves_out_a_minority_and_takes_it_back_if_another_node_fails() {
    let mut cluster = Cluster::new();
    begin_undrop(&mut cluster);
    assert!(!leave_out(&mut cluster, &[2, 3]));
    assert!(leave_out(&mut cluster, &[3]));
    assert!(!leave_out(&mut cluster, &[3]));
    assert!(!leave_out(&mut cluster, &[2, 3]));
    assert!(leave_out(&mut cluster, &[2]));
    assert_eq!(cluster.finish_restore(), JobOutcome::Succeeded);
    let (id, catch_up) = (testing::table(&cluster.0, "t").id, &cluster.0.catch_up);
    let behind = [1, 2, 3].map(|number| catch_up.is_behind(id, current_node(number).host_id));
    assert_eq!(behind, [false, true, false]);
    assert!(catch_up.left_out.is_empty());
}

#[test]
fn late_part_keeps_its_snapshot_until_it_is_loaded_or_truncated() {
    for truncates in [false, true] {
        let mut cluster = Cluster::new();
        let epochs = BTreeSet::from([begin_undrop(&mut cluster)]);
        assert!(leave_out(&mut cluster, &[3]));
        assert_eq!(cluster.finish_restore(), JobOutcome::Succeeded);
        let drop = BackupChange::DropSnapshots { epochs };
        assert!(cluster.change(drop.clone()).is_err(), "CU4");
        assert_eq!(
            cluster
                .0
                .backups
                .snapshot_copy_schemas(&cluster.0.catch_up,)
                .len(),
            1
        );
        let end = if truncates {
            cluster.truncation()
        } else {
            let tables = [(testing::table(&cluster.0, "t").id, cluster.0.epoch)].into();
            Transformation::CaughtUp {
                host: current_node(3).host_id,
                tables,
            }
        };
        cluster.apply(&end);
        assert!(
            cluster
                .0
                .backups
                .snapshot_copy_schemas(&cluster.0.catch_up,)
                .is_empty()
        );
        assert_eq!(cluster.change(drop), Ok(Change::Backups));
    }
}

#[test]
fn every_late_part_is_loaded_even_if_no_replica_stays_up_to_date() {
    let mut cluster = Cluster::new();
    let hosts = [1, 2, 3].map(|number| current_node(number).host_id);
    for host in &hosts[..2] {
        let owed = MissedRanges {
            host: *host,
            movement: cluster.0.epoch,
            tables: [testing::table(&cluster.0, "t").id].into(),
            ranges: vec![quorate_types::TokenRange::FULL],
        };
        cluster.0.absences.handovers.push(owed);
    }
    begin_undrop(&mut cluster);
    assert!(leave_out(&mut cluster, &[3]));
    assert_eq!(cluster.finish_restore(), JobOutcome::Succeeded);
    let id = testing::table(&cluster.0, "t").id;
    let (_, set) = cluster.0.topology().ranges_by_id(id).remove(0);
    let needs_no_source = hosts.map(|host| {
        let behind = cluster.0.catch_up.record(id, host).unwrap();
        assert!(behind.reasons.contains(&BehindReason::Restore));
        behind.can_catch_up(&set, host, &[])
    });
    assert_eq!(needs_no_source, [false, true, false]);
}

#[test]
fn only_tables_since_a_successful_restore_can_have_restored_writes() {
    let mut cluster = Cluster::new();
    cluster.create_table("other");
    begin_undrop(&mut cluster);
    cluster.finish_job(JobOutcome::Failed);
    assert!(
        cluster
            .0
            .backups
            .last_restore_until(cluster.0.epoch)
            .is_none()
    );
    cluster.undrop(&options("k.t", None)).unwrap();
    let job = cluster.0.epoch;
    assert!(leave_out(&mut cluster, &[3]));
    assert_eq!(cluster.finish_restore(), JobOutcome::Succeeded);
    let restore_of = |cluster: &Cluster, name| {
        let truncated = testing::table(&cluster.0, name).truncated;
        cluster
            .0
            .backups
            .last_restore_until(truncated)
            .map(|(id, _)| id)
    };
    assert_eq!(restore_of(&cluster, "t"), Some(job));
    assert_eq!(restore_of(&cluster, "other"), None);
    cluster.apply(&cluster.truncation());
    assert_eq!(restore_of(&cluster, "t"), Some(job));
}

#[test]
fn transactions_that_only_an_absent_node_has_are_a_lost_part() {
    let [first, _, third] = [1, 2, 3].map(|number| current_node(number).host_id);
    for (is_transactional, lacks_first, expected) in [
        (true, true, BTreeSet::from([first, third])),
        (true, false, BTreeSet::new()),
        (false, true, BTreeSet::from([first])),
    ] {
        let mut cluster = Cluster::new();
        begin_undrop(&mut cluster);
        assert!(leave_out(&mut cluster, &[3]));
        let (mut backups, left_out) = (
            cluster.0.backups.clone(),
            cluster.0.catch_up.left_out.clone(),
        );
        assert_eq!(cluster.finish_restore(), JobOutcome::Succeeded);
        let (job, _, state) = backups.restore().unwrap();
        let mut state = state.clone();
        state.tables[0]
            .missing_on
            .extend(lacks_first.then_some(first));
        if is_transactional {
            state.tables[0].options.transactional_mode = TransactionalMode::Full;
        }
        backups.set_restore_state(job, state);
        let parts = backups.lost_parts(cluster.0.topology(), &left_out);
        let hosts: BTreeSet<_> = parts.into_iter().flat_map(|part| part.hosts).collect();
        assert_eq!(hosts, expected);
    }
}
