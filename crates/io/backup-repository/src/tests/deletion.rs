//! The deletion of one backup.

use super::*;

fn prune(repository: &Repository, secs: u32) -> Result<PruneReport, RepositoryError> {
    now(repository.prune(&"9".parse().unwrap(), None, secs, false))
}

#[test]
fn deleting_an_unreadable_backup_lets_pruning_continue_and_keeps_shared_objects() {
    let ((store, repository), mut kept) = (create(b"a"), rows(0..50, 50, 2));
    back_up(&repository, "1", &rows(0..50, 50, 1), 0);
    back_up(&repository, "2", &kept, 0);
    kept.extend(rows(0..1, 50, 3));
    back_up(&repository, "3", &kept, 0);
    lock(&store.0).insert("manifests/2".to_owned(), Bytes::new());
    let error = prune(&repository, 0).unwrap_err().to_string();
    assert!(
        error.contains("`quorate admin backup delete test/2`"),
        "{error}"
    );

    for id in ["1", "2"] {
        now(repository.check_deletable(id)).unwrap();
        // A job can be repeated.
        for _ in 0..2 {
            now(repository.delete_backup(id, 0)).unwrap();
        }
    }
    for id in ["1", "", "../repository.json"] {
        let error = now(repository.check_deletable(id)).unwrap_err().to_string();
        assert!(error.contains("has no complete backup"), "{error}");
    }
    assert_eq!(prune(&repository, 0).unwrap().kept, ["3"]);
    assert!(prune(&repository, DAY).unwrap().objects_deleted > 0);
    assert_eq!(restore(&repository, "3"), Ok(kept));
}

#[test]
fn a_backup_that_another_copy_can_restore_is_not_deleted() {
    let (store, repository) = create(b"a");
    let branch = |numbers: &[u64]| {
        let timelines = numbers.iter().map(|number| Timeline {
            id: TimelineId::new(CLUSTER, *number),
            began_secs: 10 * *number as u32,
            cause: TimelineCause::Backup { closes_gap: false },
        });
        Branch {
            cluster: CLUSTER,
            lineage: Lineage(timelines.collect()),
        }
    };
    let [common, foreign] = [1, 4].map(|number| {
        let timeline = TimelineId::new(CLUSTER, number);
        format!("20260101T00000{number}Z-00000000-{timeline}")
    });
    for id in [&common, &foreign] {
        back_up(&repository, id, &rows(0..5, 5, 1), 0);
    }
    now(repository.publish(&branch(&[1, 2, 4, 5]))).unwrap();
    let repository = repository.following(branch(&[1, 2, 3]));
    let is_refused = |id: &str| {
        now(repository.delete_backup(id, 0))
            .is_err_and(|error| error.to_string().contains("--drop-timeline"))
    };
    assert!(is_refused(&common) && is_refused(&foreign));

    for id in [&common, &foreign] {
        lock(&store.0).insert(format!("manifests/{id}"), Bytes::new());
    }
    assert!(!is_refused(&common) && is_refused(&foreign));
    assert_eq!(now(repository.all_backup_ids()).unwrap(), [foreign]);
}
