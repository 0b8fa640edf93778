//! Advertised addresses that lead elsewhere. Like nodes of release 0.4.0, the mocks send no identity headers.

use super::{answer, builder, client, speculating};
use quorate_mock::{MockCluster, ReservedPort};

fn advertising(addresses: &[String]) -> MockCluster {
    let cluster = MockCluster::start(addresses.len(), |_, request| answer(request));
    cluster.change(|snapshot| {
        for (node, address) in snapshot.nodes.iter_mut().zip(addresses) {
            node.client_address.clone_from(address);
        }
    });
    cluster
}

async fn assert_every_node_is_reached(client: &crate::Client, cluster: &MockCluster) {
    for node in &client.cluster().nodes {
        client
            .cql("TRUNCATE t")
            .coordinator(node.host_id)
            .execute()
            .await
            .unwrap();
    }
    assert_eq!(cluster.executed_on(), [0, 1]);
}

#[tokio::test]
async fn other_node_at_an_advertised_address_gets_no_request() {
    let other = MockCluster::start(4, |_, request| answer(request));
    let cluster = advertising(&[other.address(2), other.address(3)]);
    let client = client(&cluster).await;
    for _ in 0..4 {
        client.execute("DELETE", ()).await.unwrap();
    }
    let pinned = client
        .cql("TRUNCATE t")
        .coordinator(client.cluster().nodes[1].host_id);
    let error = pinned.execute().await.unwrap_err().to_string();
    assert!(error.contains("another node"), "{error}");
    assert_eq!(cluster.executed_on(), [0; 4]);
    assert_eq!(other.seen(), [], "DID1");
}

#[tokio::test]
async fn addresses_that_never_answer_do_not_hold_up_requests() {
    let port = ReservedPort::any();
    let _listener = port.listen();
    let cluster = advertising(&vec![port.address().to_string(); 5]);
    let client = speculating(&cluster).build().await.unwrap();
    for _ in 0..5 {
        client.execute("DELETE", ()).await.unwrap();
    }
    assert_eq!(cluster.executed_on(), [0; 5]);
}

#[tokio::test]
async fn advertised_addresses_are_translated() {
    let port = ReservedPort::any();
    let advertised = port.address().to_string();
    let cluster = advertising(&vec![advertised.clone(); 2]);
    let translated = cluster.address(1);
    let translate = move |address: &str| (address == advertised).then(|| translated.clone());
    let client = builder(&cluster)
        .translate_addresses(translate)
        .build()
        .await
        .unwrap();
    assert_every_node_is_reached(&client, &cluster).await;
}

#[tokio::test]
async fn contact_points_only_never_dials_an_advertised_address() {
    let port = ReservedPort::any();
    let listener = port.listen();
    let cluster = advertising(&vec![port.address().to_string(); 2]);
    let client = builder(&cluster)
        .contact_points([cluster.address(0), cluster.address(1)])
        .contact_points_only(true)
        .build()
        .await
        .unwrap();
    assert_every_node_is_reached(&client, &cluster).await;
    assert_eq!(
        listener.accept().unwrap_err().kind(),
        std::io::ErrorKind::WouldBlock
    );
}

#[tokio::test]
async fn silent_contact_point_is_overtaken_by_the_next() {
    let port = ReservedPort::any();
    let _listener = port.listen();
    let cluster = MockCluster::start(1, |_, request| answer(request));
    let builder =
        speculating(&cluster).contact_points([port.address().to_string(), cluster.address(0)]);
    let client = tokio::time::timeout(quorate_mock::HANG_LIMIT / 2, builder.build())
        .await
        .unwrap()
        .unwrap();
    assert_eq!(client.contact_address(), Some(cluster.address(0)));
}
