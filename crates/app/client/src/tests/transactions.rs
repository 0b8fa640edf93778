//! Tests of transactions, and of writes to transactional tables.

use super::policies::{WITHOUT_KEY, connect_all, wait};
use super::*;
use crate::{GuaranteeKind, PartitionRole};

/// Makes `shop.carts` transactional, and waits until the client knows it.
async fn set_mode(cluster: &MockCluster, client: &Client) {
    let mut views = client.cluster_changes();
    cluster.change(|snapshot| snapshot.keyspaces[0].tables[0].transactional = true);
    views
        .wait_for(|view| view.is_transactional("shop", "carts"))
        .await
        .unwrap();
}

#[tokio::test]
async fn response_and_receipt_describe_a_transaction() {
    let partition = |role: &str, lock_wait_micros| proto::receipt::Partition {
        table: "shop.carts".to_owned(),
        token: i64::MIN + 1,
        role: role.to_owned(),
        lock_wait_micros,
    };
    let receipt = proto::Receipt {
        guarantees: vec![proto::receipt::Guarantee {
            name: "strictly_serializable".to_owned(),
            ..Default::default()
        }],
        transaction: Some(Box::new(proto::receipt::Transaction {
            attempts: 2,
            partitions: vec![partition("write_lock", 1_500), partition("future", 0)],
            false_condition: "a.v = 'x'".to_owned(),
        })),
        ..Default::default()
    };
    let cluster = MockCluster::start(1, move |_, _| {
        Action::Answer(Response::Execute(proto::ExecuteResponse {
            applied: Some(false),
            receipt: Some(receipt.clone()),
            ..Default::default()
        }))
    });
    let response = client(&cluster).await.send("BEGIN").await.unwrap();
    assert_eq!(response.transaction_applied(), Some(false));
    assert!(!response.applied());
    let receipt = response.receipt().unwrap();
    assert!(receipt.has(GuaranteeKind::StrictlySerializable));
    let partitions = receipt.transaction().unwrap().partitions();
    assert_eq!(partitions[0].role(), Some(PartitionRole::WriteLock));
    assert_eq!(partitions[1].role(), None);
    let text = receipt.to_string();
    assert!(
        text.ends_with(
            "attempts     2
partitions   shop.carts token -9223372036854775807: write_lock, waited 1.50 ms
             shop.carts token -9223372036854775807: future
condition    a.v = 'x' did not hold"
        ),
        "{text}"
    );
}

#[tokio::test]
async fn write_prepared_before_the_mode_is_not_retried_after_a_possible_effect() {
    let cluster = MockCluster::start(2, |_, request| match request {
        Request::Prepare(_) => prepared(),
        _ => Action::Refuse(RequestError::Server("broken".to_owned())),
    });
    let client = client(&cluster).await;
    let statement = insert(&client).await;
    let retries_of_both = async || {
        let before = client.metrics().retries;
        let mut batch = Batch::unlogged();
        batch.push_prepared(&statement, (1, 2));
        for request in [crate::Statement::from(statement.bind((1, 2))), batch.into()] {
            let failure = client.send(request).await.unwrap_err();
            assert_eq!(failure.to_string(), "broken");
        }
        client.metrics().retries - before
    };
    assert_eq!(retries_of_both().await, 2);
    set_mode(&cluster, &client).await;
    assert_eq!(retries_of_both().await, 0);
}

#[tokio::test(start_paused = true)]
async fn write_to_a_transactional_table_is_not_speculated_even_if_declared_idempotent() {
    let _clock = hold_clock();
    let cluster = MockCluster::start(2, |_, request| answer(request));
    let client = speculating(&cluster).build().await.unwrap();
    let statement = insert(&client).await;
    set_mode(&cluster, &client).await;
    connect_all(&client).await;
    cluster.pause(&[0]);
    let options = RequestOptions {
        idempotent: Some(true),
        ..RequestOptions::default()
    };
    let mut write = pin!(client.send(statement.bind(WITHOUT_KEY).options(options)));
    wait(write.as_mut(), 1_000).await;
    cluster.pause(&[]);
    write.await.unwrap();
    assert_eq!(client.metrics().speculative_executions, 0);
}

#[tokio::test]
async fn retries_with_a_key_do_not_hide_that_a_transaction_is_applied() {
    let timeout = |block_for, is_applied| RequestError::ConditionalTimeout {
        level: ConsistencyLevel::Quorum,
        received: 0,
        block_for,
        contentions: 0,
        is_applied,
    };
    // A lost result is final, whereas missing acknowledgements are worth a retry.
    for (block_for, retries) in [(0, 0), (2, 1)] {
        let is_first = AtomicBool::new(true);
        let cluster = MockCluster::start(1, move |_, _| {
            Action::Refuse(timeout(block_for, is_first.swap(false, Ordering::SeqCst)))
        });
        let client = client(&cluster).await;
        let transaction = Query::new("BEGIN").options(RequestOptions {
            operation: Some(Operation::new()),
            ..RequestOptions::default()
        });
        let failure = client.send(transaction).await.unwrap_err();
        assert_eq!(failure.error(), &timeout(block_for, true).into());
        assert_eq!(client.metrics().retries, retries);
    }
}
