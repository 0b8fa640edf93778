//! Failures of a directory, and of a mock S3 server on the loopback interface.

use super::server::{KEY_ID, SECRET};
use super::{TOKEN, assert_fails, open};
use crate::adapter::{Adapter, Threads};
use bytes::Bytes;
use quorate_repository::{DESCRIPTOR, Store};
use std::sync::Arc;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

const OK: (u16, &str) = (200, "");
const SLOW_DOWN: (u16, &str) = (503, "SlowDown");

/// Opens a store whose server sends these statuses and error codes, and then stops. Requests must have no body.
async fn mock(responses: &'static [(u16, &str)]) -> Arc<dyn Store> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        for (status, code) in responses {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut lines = BufReader::new(&mut stream).lines();
            while !lines.next_line().await.unwrap().unwrap().is_empty() {}
            let response = format!(
                "HTTP/1.0 {status} X\r\nETag: \"1\"\r\nLocation: http://{address}/moved\r\n\r\n\
                 <Error><Code>{code}</Code><Message>{KEY_ID} {SECRET} {TOKEN}</Message></Error>"
            );
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    });
    open(
        &format!("url = 's3://certificates/redirects'; endpoint = 'http://{address}'"),
        SECRET,
    )
}

#[tokio::test]
async fn a_throttled_request_is_repeated() {
    let store = mock(&[SLOW_DOWN, SLOW_DOWN, OK, SLOW_DOWN, OK]).await;
    store.put("a", Bytes::new()).await.unwrap();
    store.put_if_absent("b", Bytes::new()).await.unwrap();
}

#[tokio::test]
async fn lasting_throttling_makes_the_store_unavailable() {
    let store = mock(&[SLOW_DOWN; 20]).await;
    assert_fails(store.get("a").await, "Unavailable", "SlowDown");
}

#[tokio::test]
async fn throttling_and_expired_tokens_with_status_400_are_temporary() {
    let store = mock(&[
        (400, "KMS.ThrottlingException"),
        OK,
        (400, "SlowDown"),
        (404, ""),
        (400, "ExpiredToken"),
    ])
    .await;
    store.put("a", Bytes::new()).await.unwrap();
    assert_fails(store.size("a").await, "NotFound", "");
    assert_fails(store.get("a").await, "Unavailable", "ExpiredToken");
}

#[tokio::test]
async fn a_stopped_server_makes_the_store_unavailable() {
    let store = mock(&[OK]).await;
    store.put("a", Bytes::new()).await.unwrap();
    assert_fails(store.get("a").await, "Unavailable", "Connection refused");
}

#[tokio::test]
async fn an_archived_object_fails_the_check_of_its_size() {
    let store = mock(&[(403, "InvalidObjectState"); 2]).await;
    assert_fails(store.size("a").await, "Archived", "");
    assert_fails(store.get("a").await, "Archived", "");
}

#[tokio::test]
async fn refusals_and_redirects_are_final() {
    let store = mock(&[
        (403, "InvalidAccessKeyId"),
        (400, "InvalidToken"),
        (404, "NoSuchBucket"),
        (307, "TemporaryRedirect"),
    ])
    .await;
    for cause in [
        "InvalidAccessKeyId",
        "InvalidToken",
        "bucket does not exist",
        "307 Temporary Redirect",
    ] {
        assert_fails(store.put("a", Bytes::new()).await, "Refused", cause);
    }
}

#[tokio::test]
async fn a_conflict_with_an_unfinished_write_is_temporary() {
    let store = mock(&[(409, "ConditionalRequestConflict"), (412, ""), (404, "")]).await;
    assert_fails(
        store.put_if_absent("a", Bytes::new()).await,
        "Unavailable",
        "concurrent write",
    );
}

#[tokio::test]
async fn a_write_does_not_recreate_a_directory_that_has_just_been_moved() {
    let parent = tempfile::tempdir().unwrap();
    let root = parent.path().join("objects");
    std::fs::create_dir(&root).unwrap();
    let opened = Arc::new(object_store::local::LocalFileSystem::new_with_prefix(&root).unwrap());
    std::fs::rename(&root, parent.path().join("moved")).unwrap();
    let store = Adapter::local(
        Threads::get().unwrap(),
        root.clone(),
        Arc::new(move || Ok(opened.clone() as _)),
    );
    for write in [
        store.put("log/a", "x".into()),
        store.put_if_absent("log/b", "x".into()),
    ] {
        assert_fails(write.await, "Refused", "No such file or directory");
    }
    assert!(!root.exists());
}

#[tokio::test]
async fn a_write_does_not_land_below_an_unmounted_repository() {
    let parent = tempfile::tempdir().unwrap();
    let (root, moved) = (parent.path().join("objects"), parent.path().join("moved"));
    std::fs::create_dir(&root).unwrap();
    let opened = Arc::new(object_store::local::LocalFileSystem::new_with_prefix(&root).unwrap());
    let store = Adapter::local(
        Threads::get().unwrap(),
        root.clone(),
        Arc::new(move || Ok(opened.clone() as _)),
    );
    store.put(DESCRIPTOR, "{}".into()).await.unwrap();
    store.get(DESCRIPTOR).await.unwrap();
    std::fs::rename(&root, &moved).unwrap();
    std::fs::create_dir(&root).unwrap();
    assert_fails(
        store.put("log/a", "x".into()).await,
        "Refused",
        "still mounted",
    );
    // This succeeds only if the mount point is empty.
    std::fs::rename(&moved, &root).unwrap();
    store.put("log/a", "x".into()).await.unwrap();
}
