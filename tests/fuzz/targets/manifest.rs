//! A decrypted backup manifest, or the catalog that a manifest contains.

#![no_main]

use quorate_backup::Manifest;
use quorate_cluster::Metadata;
use quorate_fuzz as _;

libfuzzer_sys::fuzz_target!(|data: &[u8]| check(data));

fn check(data: &[u8]) {
    let Ok(manifest) = serde_json::from_slice::<Manifest>(data) else {
        return check_catalog(data);
    };
    check_catalog(&manifest.header.catalog);
    manifest.raw_bytes();
    manifest.stored_bytes();
    for table in &manifest.tables {
        table.covers_ring();
        table.chunks();
    }
    let json = serde_json::to_vec(&manifest).expect("a manifest is valid JSON");
    assert_eq!(serde_json::from_slice(&json).ok(), Some(manifest));
}

fn check_catalog(bytes: &[u8]) {
    if let Ok(catalog) = Metadata::decode(bytes) {
        catalog.encode();
    }
}
