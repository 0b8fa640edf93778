//! The contract of `Store`, checked against a directory, SeaweedFS and Azurite.

use super::server::{BUCKET, SECRET, Server, WRONG_SECRET, installed, reserve_port};
use super::{assert_fails, open, settings};
use bytes::Bytes;
use futures_util::future::join_all;
use object_store::azure::{AzureAccessKey, AzureAuthorizer, AzureCredential};
use object_store::client::{HttpRequest, HttpRequestBody};
use quorate_repository::Store;
use std::process::Command;

async fn check_contract(store: &dyn Store) {
    assert_fails(store.get("data/a").await, "NotFound", "");
    assert_fails(store.size("data/a").await, "NotFound", "");
    store.delete("data/a").await.unwrap();
    assert!(store.list("data/").await.unwrap().is_empty());

    for size in [9 << 20, 0, 5] {
        let bytes: Bytes = (0..size).map(|index| (index % 251) as u8).collect();
        store.put("data/a", bytes.clone()).await.unwrap();
        store
            .put_if_absent("data/a", "ignored".into())
            .await
            .unwrap();
        assert!(store.get("data/a").await.unwrap() == bytes);
        assert_eq!(store.size("data/a").await.unwrap(), size);
    }

    for name in ["data/b/c", "database/d"] {
        store.put(name, "x".into()).await.unwrap();
    }
    let mut names = store.list("data/").await.unwrap();
    names.sort();
    assert_eq!(names, ["data/a", "data/b/c"]);
    store.delete("data/b/c").await.unwrap();
    assert_fails(store.get("data/b/c").await, "NotFound", "");
    assert_eq!(store.list("data/").await.unwrap(), ["data/a"]);

    // All racing writers read back the value of the same winner. SeaweedFS delays each loser by about a second.
    for round in 0..3 {
        let name = &format!("race/{round}");
        let values = join_all((0..4).map(|writer| async move {
            store
                .put_if_absent(name, vec![writer; 4].into())
                .await
                .unwrap();
            store.get(name).await.unwrap()
        }))
        .await;
        assert!(values.iter().all(|value| *value == values[0]), "{values:?}");
    }

    // Deleting the last object of a directory does not disturb other requests for that directory.
    join_all((0..4).map(|writer| async move {
        let name = format!("busy/deep/{writer}");
        for _ in 0..25 {
            store.put(&name, "x".into()).await.unwrap();
            store.delete(&name).await.unwrap();
            assert!(!store.list("busy/").await.unwrap().contains(&name));
        }
    }))
    .await;
}

async fn check_refuses(store: &dyn Store, cause: &str) {
    assert_fails(store.get("a").await, "Refused", cause);
    assert_fails(store.list("data/").await, "Refused", cause);
}

async fn check_remote(scheme: &str, keys: &str, missing: &str) {
    let at = |bucket, prefix, secret| {
        open(
            &format!("url = '{scheme}://{bucket}/{prefix}'; {keys}"),
            secret,
        )
    };
    check_contract(&*at(BUCKET, "a/b", SECRET)).await;
    assert_fails(
        at(BUCKET, "other", SECRET).get("data/a").await,
        "NotFound",
        "",
    );
    assert_eq!(at(BUCKET, "", SECRET).size("a/b/data/a").await.unwrap(), 5);
    check_refuses(&*at("missing", "", SECRET), missing).await;

    let (denied, cause) = (at(BUCKET, "a/b", WRONG_SECRET), "check the credentials");
    check_refuses(&*denied, cause).await;
    assert_fails(denied.put("a", "x".into()).await, "Refused", cause);
    assert_fails(denied.size("a").await, "Refused", cause);
    assert_fails(denied.delete("a").await, "Refused", cause);
}

#[tokio::test]
async fn a_directory_meets_the_contract() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().display().to_string();
    let store = settings(&format!("url = 'file://{path}'"))
        .open("test")
        .unwrap()
        .store;
    check_contract(&*store).await;
    directory.close().unwrap();
    check_refuses(&*store, &path).await;
    assert_fails(store.put("a", "x".into()).await, "Refused", &path);
}

#[tokio::test]
#[ignore = "release tier: s3"]
async fn an_s3_bucket_meets_the_contract() {
    let server = Server::s3().unwrap();
    let keys = format!("endpoint = '{}'", server.endpoint());
    check_remote("s3", &keys, "the bucket does not exist").await;
}

#[tokio::test]
#[ignore = "release tier: s3"]
async fn an_azure_container_meets_the_contract() {
    let port = reserve_port().unwrap();
    let mut command = Command::new(installed("azurite/node_modules/.bin/azurite-blob").unwrap());
    command
        .env("AZURITE_ACCOUNTS", format!("test:{SECRET}"))
        .args(["--blobHost", "127.0.0.1", "--blobPort", &port.to_string()])
        .args(["--disableTelemetry", "--inMemoryPersistence"]);
    let server = Server::start(command, port).unwrap();
    let endpoint = format!("{}/test", server.endpoint());

    let mut create = HttpRequest::new(HttpRequestBody::empty());
    *create.method_mut() = reqwest::Method::PUT;
    *create.uri_mut() = format!("{endpoint}/{BUCKET}?restype=container")
        .parse()
        .unwrap();
    let key = AzureCredential::AccessKey(AzureAccessKey::try_new(SECRET).unwrap());
    AzureAuthorizer::new(&key, "test")
        .try_authorize(&mut create)
        .unwrap();
    let client = crate::http::transport(None).unwrap();
    assert_eq!(client.execute(create).await.unwrap().status(), 201);

    let keys = format!("account = 'test'; endpoint = '{endpoint}'");
    check_remote("az", &keys, "the container does not exist").await;
}
