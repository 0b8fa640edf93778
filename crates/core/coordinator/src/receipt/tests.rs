//! Tests of combining the parts of a request, and of the generated sentence.

use super::*;
use proptest::prelude::*;

fn part(answered: u32, replication_factor: u32, guarantees: &[Guarantee]) -> Receipt {
    Receipt {
        answered,
        replication_factor,
        guarantees: guarantees.iter().cloned().collect(),
        ..Receipt::new(Epoch(1), ConsistencyLevel::One)
    }
}

fn bounded(millis: u64) -> Guarantee {
    Guarantee::BoundedStaleness(Duration::from_millis(millis))
}

#[test]
fn weakest_part_is_not_the_one_with_the_fewest_answers() {
    let all = part(1, 1, &[Guarantee::QuorumCommitted(Scope::Cluster)]);
    let minority = part(2, 5, &[Guarantee::Eventual]);
    for both in [all.clone().and(minority.clone()), minority.and(all)] {
        assert_eq!(
            (both.answered, both.replication_factor, both.parts),
            (2, 5, 2)
        );
        assert_eq!(both.guarantees, Guarantees::eventual());
    }
}

#[test]
fn parts_combine_to_the_largest_bound_and_every_flag() {
    let mut fresh = part(2, 3, &[bounded(5), Guarantee::ReadYourWrites]);
    fresh.flags.approximate = true;
    let both = fresh.and(part(1, 3, &[bounded(70)]));
    assert_eq!(both.guarantees.to_string(), "bounded_staleness(70ms)");
    assert_eq!(both.flags.names(), ["approximate"]);
}

#[test]
fn two_serial_snapshots_are_not_linearizable() {
    let snapshot = part(
        2,
        3,
        &[
            Guarantee::Linearizable(Scope::Cluster),
            Guarantee::ReadAfterWrite(Scope::Cluster),
        ],
    );
    assert_eq!(
        snapshot.clone().and(snapshot).guarantees.to_string(),
        "read_after_write(cluster)"
    );
}

#[test]
fn two_transactions_are_not_one_but_keep_their_details() {
    let plain = part(2, 3, &[Guarantee::StrictlySerializable]);
    let mut detailed = plain.clone();
    detailed.transaction = Some(Box::new(TransactionReceipt {
        attempts: 2,
        ..TransactionReceipt::default()
    }));
    for both in [plain.clone().and(detailed.clone()), detailed.and(plain)] {
        assert_eq!(both.guarantees, Guarantees::eventual());
        assert_eq!(both.transaction.unwrap().attempts, 2);
    }
}

#[test]
fn sentence_of_a_transaction_names_the_false_condition() {
    let guarantees = [
        Guarantee::Linearizable(Scope::Cluster),
        Guarantee::StrictlySerializable,
    ];
    let mut receipt = part(2, 3, &guarantees);
    receipt.transaction = Some(Box::new(TransactionReceipt {
        false_condition: Some("a.balance >= 10".to_owned()),
        ..TransactionReceipt::default()
    }));
    assert_eq!(
        receipt.guarantee(),
        "read from 2 of 3 replicas; nothing was written, because the condition a.balance >= 10 did not hold; \
         strictly serializable with the transactions, LWTs and serial reads of all transactional tables"
    );
}

#[test]
fn one_hinted_part_makes_the_request_hinted() {
    let both = part(1, 3, &[Guarantee::Eventual]).and(part(0, 3, &[Guarantee::Hinted]));
    assert_eq!(both.guarantees.to_string(), "hinted");
}

#[test]
fn sentence_of_a_local_serial_read_names_only_local_levels() {
    let scope = Scope::Datacenter("dc1".into());
    let guarantees = [
        Guarantee::ReadAfterWrite(scope.clone()),
        Guarantee::Linearizable(scope),
    ];
    assert_eq!(
        part(2, 3, &guarantees).guarantee(),
        "read from 2 of 3 replicas; linearizable with the partition's LWTs and reads at LOCAL_SERIAL in dc1; \
         sees every earlier write acknowledged at LOCAL_QUORUM in dc1"
    );
}

#[test]
fn sentence_does_not_call_an_unsynced_write_durable() {
    let mut write = part(2, 3, &[Guarantee::QuorumCommitted(Scope::Cluster)]);
    write.timestamp = Some(WriteTimestamp::MIN);
    assert_eq!(
        write.guarantee(),
        "durable on 2 of 3 replicas; visible to every later read at QUORUM"
    );
    write.flags.unsynced = true;
    let sentence = write.guarantee();
    assert!(
        !sentence.contains("durable") && sentence.contains("power failure"),
        "{sentence}"
    );
}

#[test]
fn sentence_of_a_read_without_staleness_omits_the_weaker_clause() {
    let read = part(
        3,
        3,
        &[Guarantee::ReadAfterWrite(Scope::Cluster), bounded(0)],
    );
    assert_eq!(
        read.guarantee(),
        "read from 3 of 3 replicas; sees every earlier write acknowledged at ONE or above"
    );
}

fn any_guarantees() -> impl Strategy<Value = Guarantees> {
    let choices = vec![
        Guarantee::ReadAfterWrite(Scope::Cluster),
        Guarantee::ReadAfterWrite(Scope::Datacenter("dc1".into())),
        Guarantee::ReadAfterWrite(Scope::Datacenter("dc2".into())),
        bounded(1),
        bounded(2),
        Guarantee::Hinted,
        Guarantee::AtomicBatch,
    ];
    proptest::sample::subsequence(choices, 0..=4)
        .prop_map(|chosen| chosen.into_iter().chain([Guarantee::Eventual]).collect())
}

proptest! {
    #[test]
    fn intersection_does_not_depend_on_the_order_of_parts(
        a in any_guarantees(), b in any_guarantees(), c in any_guarantees(),
    ) {
        prop_assert_eq!(a.intersection(&b), b.intersection(&a));
        prop_assert_eq!(a.intersection(&b).intersection(&c), a.intersection(&b.intersection(&c)));
        prop_assert_eq!(&a.intersection(&a), &a);
    }

    #[test]
    fn intersection_claims_nothing_that_a_part_lacks(a in any_guarantees(), b in any_guarantees()) {
        for claim in &*a.intersection(&b) {
            let is_implied = match claim {
                Guarantee::Hinted => true,
                Guarantee::Eventual => !a.contains(&Guarantee::Hinted),
                Guarantee::BoundedStaleness(bound) => {
                    a.iter().filter_map(Guarantee::max_staleness).any(|own| own <= *bound)
                }
                _ => a.contains(claim),
            };
            prop_assert!(is_implied, "{} does not imply {}", a, claim);
        }
    }
}
