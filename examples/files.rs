//! Storage for files that are too large for one row. Every listed file can be read.
//!
//! A file is split into chunks, each stored under its hash. A chunk never changes, so a replica can lack it but cannot
//! have an old version. That makes it safe to read at ONE. The manifest, which lists the chunks, is written last.
//!
//! The naive variant writes the manifest first, so an interrupted upload leaves a file that cannot be read.

use anyhow::Result;
use quorate_client::ConsistencyLevel::{One, Quorum};
use quorate_examples::{Example, run};
use ring::digest::{SHA256, digest};
use std::process::ExitCode;

const TABLES: [&str; 2] = [
    "CREATE TABLE chunks (hash blob PRIMARY KEY, data blob)",
    "CREATE TABLE manifests (name text PRIMARY KEY, hashes frozen<list<blob>>)",
];
const CHUNK_BYTES: usize = 256 << 10;

type Manifest = (String, Vec<Vec<u8>>);

fn hash(chunk: &[u8]) -> Vec<u8> {
    digest(&SHA256, chunk).as_ref().to_vec()
}

/// Uploads a file. With `crash_at`, the uploader stops before that chunk.
async fn upload(store: &Example, name: &str, crash_at: Option<usize>) -> Result<()> {
    let file = sample_file(name);
    let hashes: Vec<_> = file.chunks(CHUNK_BYTES).map(hash).collect();
    let manifest = store.cql("UPDATE manifests SET hashes = ? WHERE name = ?");
    let manifest = manifest.bind((hashes, name));
    if store.is_naive {
        run("write manifest", manifest.clone()).await?;
    }
    for (number, chunk) in file.chunks(CHUNK_BYTES).enumerate() {
        if crash_at == Some(number) {
            return Ok(());
        }
        let insert = store.cql("INSERT INTO chunks (hash, data) VALUES (?, ?)");
        run("write chunk", insert.bind((hash(chunk), chunk))).await?;
    }
    // A quorum has every chunk now, so whoever sees the manifest can find them.
    if !store.is_naive {
        run("write manifest", manifest).await?;
    }
    Ok(())
}

/// Reads a chunk from the nearest replica, or from a quorum if that replica does not have it yet.
async fn read_chunk(store: &Example, hash: &[u8]) -> Result<Option<Vec<u8>>> {
    for level in [One, Quorum] {
        let query = store.cql("SELECT data FROM chunks WHERE hash = ?");
        let found = run("read chunk", query.bind((hash,)).consistency(level)).await?;
        if let Some((data,)) = found.optional()? {
            return Ok(Some(data));
        }
    }
    Ok(None)
}

/// Returns about a megabyte of text that depends on the name.
fn sample_file(name: &str) -> Vec<u8> {
    let lines = (0..50_000).map(|line| format!("line {line} of {name}\n"));
    lines.flat_map(String::into_bytes).collect()
}

#[tokio::main]
async fn main() -> Result<ExitCode> {
    let store = Example::start(&TABLES).await?;
    upload(&store, "a.txt", None).await?;
    upload(&store, "b.txt", Some(2)).await?;
    store.pause("Kill a node")?;
    upload(&store, "c.txt", None).await?;

    let mut violations = Vec::new();
    let list = store.cql("SELECT name, hashes FROM manifests");
    for (name, hashes) in run("list files", list).await?.all::<Manifest>()? {
        let mut file = Vec::new();
        for hash in hashes {
            file.extend(read_chunk(&store, &hash).await?.unwrap_or_default());
        }
        if file != sample_file(&name) {
            violations.push(format!("{name} is listed but incomplete"));
        }
    }
    store
        .finish("every listed file is readable", &violations)
        .await
}
