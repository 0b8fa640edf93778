//! Tests of the stores. Every endpoint in them is a loopback address.

mod contract;
mod failures;
mod modes;
mod server;

use crate::RepositorySettings;
use quorate_repository::{Store, StoreError};
use server::{KEY_ID, SECRET, WRONG_SECRET};
use std::fmt::Debug;
use std::sync::Arc;

const TOKEN: &str = "TestToken";

fn settings(keys: &str) -> RepositorySettings {
    toml::from_str(&keys.replace("; ", "\n")).unwrap()
}

/// Opens a remote store with a credentials file.
fn open(keys: &str, secret: &str) -> Arc<dyn Store> {
    let file = tempfile::NamedTempFile::new().unwrap();
    let text = format!(
        "aws_access_key_id={KEY_ID}\naws_secret_access_key={secret}\nazure_storage_key={secret}"
    );
    std::fs::write(&file, text).unwrap();
    let path = file.path().display();
    settings(&format!(
        "{keys}; credentials = 'file'; credentials_file = '{path}'"
    ))
    .open("test")
    .unwrap()
    .store
}

/// Checks that an error has the given variant, names its cause and contains no secret.
#[track_caller]
fn assert_fails<T: Debug>(result: Result<T, StoreError>, variant: &str, cause: &str) {
    let text = format!("{:?}", result.unwrap_err());
    assert!(text.starts_with(variant) && text.contains(cause), "{text}");
    for secret in [KEY_ID, SECRET, WRONG_SECRET, TOKEN] {
        assert!(!text.contains(secret), "{text}");
    }
}
