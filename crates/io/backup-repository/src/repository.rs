//! Creates and opens a repository, and stores its objects and manifests.

use crate::error::failed_to;
use crate::pack_cache::PackCache;
use crate::sealing::{CONTENT_BYTES_MAX, seal, seal_json, unseal, unseal_json};
use crate::timelines::Viewpoint;
use crate::{Key, RepositoryError, Runtime, Store, StoreError};
use bytes::Bytes;
use quorate_backup::{Manifest, base64_field};
use quorate_types::ClusterId;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::sync::{Arc, mpsc};
use uuid::Uuid;

/// The object that makes a store a repository.
pub const DESCRIPTOR: &str = "repository.json";
const FORMAT: u32 = 1;
pub(crate) const MANIFESTS: &str = "manifests/";
pub(crate) const PARTS: &str = "parts/";
pub(crate) const DATA: &str = "data/";
/// The object that maps each unreferenced object to the time at which pruning first found it.
pub(crate) const UNREFERENCED: &str = "unreferenced";

/// Everything that is needed to open a repository.
#[derive(Clone)]
pub struct RepositoryAccess {
    /// The name in the node's configuration.
    pub name: String,
    /// The objects.
    pub store: Arc<dyn Store>,
    /// The source of randomness and of threads.
    pub runtime: Arc<dyn Runtime>,
    /// The configured keys, of which one must fit. Empty for a repository without encryption.
    pub keys: Vec<Key>,
}

/// An open repository. A clone is another handle to it.
#[derive(Clone)]
pub struct Repository {
    pub(crate) access: RepositoryAccess,
    pub(crate) packs: Option<Arc<PackCache>>,
    master: Option<Key>,
    owner: ClusterId,
    pub(crate) viewpoint: Viewpoint,
}

/// The contents of `repository.json`.
#[derive(Serialize, Deserialize)]
struct Descriptor {
    format: u32,
    owner: Uuid,
    /// The master key, sealed with each of the key files.
    keys: Vec<WrappedKey>,
}

#[derive(Serialize, Deserialize)]
struct WrappedKey(#[serde(with = "base64_field")] Bytes);

impl RepositoryAccess {
    pub(crate) fn unusable<T>(&self, problem: &str) -> Result<T, RepositoryError> {
        Err(RepositoryError::Unusable {
            name: self.name.clone(),
            problem: problem.to_owned(),
        })
    }

    pub(crate) fn random<const N: usize>(&self) -> [u8; N] {
        let mut bytes = [0; N];
        self.runtime.fill_random(&mut bytes);
        bytes
    }

    pub(crate) async fn list(&self, directory: &str) -> Result<Vec<String>, RepositoryError> {
        self.store
            .list(directory)
            .await
            .map_err(failed_to("list", directory))
    }

    async fn exists(&self, name: &str) -> Result<bool, RepositoryError> {
        match self.store.get(name).await {
            Err(StoreError::NotFound) => Ok(false),
            found => found.map(|_| true).map_err(failed_to("read", name)),
        }
    }

    /// Returns an existing object that a new repository would mistake for its own.
    async fn conflicting_object(&self) -> Result<Option<String>, RepositoryError> {
        if self.exists(UNREFERENCED).await? {
            return Ok(Some(UNREFERENCED.to_owned()));
        }
        let mut names = self.list(DATA).await?;
        names.extend(self.list(PARTS).await?);
        Ok(names.into_iter().find(|name| is_prunable(name)))
    }

    fn descriptor(&self, owner: ClusterId, master: Option<&Key>) -> Bytes {
        let wrap = |key| {
            Some(WrappedKey(seal(
                Some(key),
                DESCRIPTOR,
                self.random(),
                &master?.0,
            )))
        };
        to_json(&Descriptor {
            format: FORMAT,
            owner: owner.0,
            keys: self.keys.iter().filter_map(wrap).collect(),
        })
    }
}

impl Repository {
    /// Creates a repository, or wraps the master key of an existing one with the configured keys. With `adopts`, the
    /// cluster takes the repository over from another one.
    pub async fn init(
        access: RepositoryAccess,
        cluster: ClusterId,
        encrypts: bool,
        adopts: bool,
    ) -> Result<Self, RepositoryError> {
        if encrypts && access.keys.is_empty() {
            return access.unusable(
                "has no key_files in the configuration; add a key, or use --no-encryption",
            );
        } else if !encrypts && !access.keys.is_empty() {
            return access
                .unusable("has key_files in the configuration, which contradicts --no-encryption");
        }
        if !access.exists(DESCRIPTOR).await? {
            if !access.list(MANIFESTS).await?.is_empty() {
                return access.unusable("has backups but no repository.json; put that file back, or use an empty location");
            }
            if let Some(name) = access.conflicting_object().await? {
                return access.unusable(&format!("cannot be created beside the file {name}, which pruning would delete or overwrite; use an empty location"));
            }
            let master = encrypts.then(|| Key(Bytes::copy_from_slice(&access.random::<32>())));
            let created = access
                .store
                .put_if_absent(DESCRIPTOR, access.descriptor(cluster, master.as_ref()));
            created.await.map_err(failed_to("write", DESCRIPTOR))?;
        }
        let repository = Self::open(access.clone()).await?;
        if !adopts {
            repository.check_owner(cluster)?;
        }
        let rewritten = access.store.put(
            DESCRIPTOR,
            access.descriptor(cluster, repository.master.as_ref()),
        );
        rewritten.await.map_err(failed_to("write", DESCRIPTOR))?;
        Ok(Self {
            owner: cluster,
            ..repository
        })
    }

    /// Opens a repository, and checks that a configured key fits.
    pub async fn open(access: RepositoryAccess) -> Result<Self, RepositoryError> {
        let stored = match access.store.get(DESCRIPTOR).await {
            Err(StoreError::NotFound) => {
                return access.unusable("was not found at its url; check that this is the same directory or bucket on every machine, or run `quorate admin backup init` to create it");
            }
            stored => stored.map_err(failed_to("read", DESCRIPTOR))?,
        };
        let descriptor: Descriptor = from_json(DESCRIPTOR, &stored)?;
        if descriptor.format > FORMAT {
            return access.unusable("was written by a later release; upgrade this node");
        }
        let unwrap = |key| {
            descriptor
                .keys
                .iter()
                .find_map(|wrapped| unseal(Some(key), DESCRIPTOR, wrapped.0.clone()).ok())
        };
        let master = access.keys.iter().find_map(unwrap).map(Key);
        if descriptor.keys.is_empty() && !access.keys.is_empty() {
            // Otherwise, editing this one file would make later backups readable.
            return access.unusable("is not encrypted, although the configuration has key_files");
        } else if !descriptor.keys.is_empty() && master.is_none() {
            return access.unusable("is encrypted, and none of the keys in key_files opens it");
        }
        Ok(Self {
            access,
            packs: None,
            master,
            owner: ClusterId(descriptor.owner),
            viewpoint: Viewpoint::default(),
        })
    }

    /// Returns the number of configured keys.
    pub const fn key_count(&self) -> usize {
        self.access.keys.len()
    }

    /// Checks that a cluster may write to the repository.
    pub fn check_owner(&self, cluster: ClusterId) -> Result<(), RepositoryError> {
        if self.owner == cluster {
            return Ok(());
        }
        self.access.unusable(&format!("belongs to another cluster; if that cluster no longer uses it, run `quorate admin backup init {} --adopt`", self.access.name))
    }

    /// Writes the marker of a new backup.
    pub async fn begin(&self, backup: &str) -> Result<(), RepositoryError> {
        self.write(&marker(backup), Bytes::new()).await.map(drop)
    }

    /// Returns whether the marker of a backup exists.
    pub async fn has_begun(&self, backup: &str) -> Result<bool, RepositoryError> {
        self.access.exists(&marker(backup)).await
    }

    /// Records that a new backup must not reuse any earlier one.
    pub async fn require_full(&self, backup: &str) -> Result<(), RepositoryError> {
        let name = full_marker(backup);
        self.write(&name, Bytes::new()).await.map(drop)
    }

    /// Returns whether a running backup must not reuse any earlier one.
    pub async fn requires_full(&self, backup: &str) -> Result<bool, RepositoryError> {
        self.access.exists(&full_marker(backup)).await
    }

    /// Completes a backup, unless another node has done so (**BR1**).
    pub async fn commit(&self, backup: &str, manifest: &Manifest) -> Result<(), RepositoryError> {
        let name = format!("{MANIFESTS}{backup}");
        check_coverage(&name, manifest)?;
        let sealed = self.seal_json(&name, manifest.clone()).await;
        self.access
            .store
            .put_if_absent(&name, sealed)
            .await
            .map_err(failed_to("write", &name))
    }

    /// Returns the IDs of the complete backups of all branches in ascending order. Other files are ignored.
    pub async fn all_backup_ids(&self) -> Result<Vec<String>, RepositoryError> {
        Ok(backup_ids_among(&self.access.list(MANIFESTS).await?))
    }

    /// Returns the manifest of a complete backup.
    pub async fn manifest(&self, backup: &str) -> Result<Manifest, RepositoryError> {
        let name = format!("{MANIFESTS}{backup}");
        let manifest = self.read_json(&name).await?;
        check_coverage(&name, &manifest)?;
        Ok(manifest)
    }

    /// Runs CPU-heavy work without blocking the threads that serve requests.
    pub async fn offload<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        let (sender, result) = mpsc::channel();
        self.access
            .runtime
            .offload(Box::new(move || drop(sender.send(work()))))
            .await;
        result
            .try_recv()
            .expect("the offloaded work does not panic")
    }

    async fn seal(&self, name: &str, content: Bytes) -> Bytes {
        let (key, name, salt) = (self.master.clone(), name.to_owned(), self.access.random());
        self.offload(move || seal(key.as_ref(), &name, salt, &content))
            .await
    }

    async fn seal_json(&self, name: &str, value: impl Serialize + Send + 'static) -> Bytes {
        let key = self.master.clone();
        let name = name.to_owned();
        let salt = self.access.random();
        self.offload(move || seal_json(key.as_ref(), &name, salt, &value))
            .await
    }

    /// Stores a value of any size as JSON.
    pub(crate) async fn write_json(
        &self,
        name: &str,
        value: impl Serialize + Send + 'static,
    ) -> Result<(), RepositoryError> {
        let sealed = self.seal_json(name, value).await;
        self.access
            .store
            .put(name, sealed)
            .await
            .map_err(failed_to("write", name))
    }

    /// Stores an object, and returns its stored size.
    pub(crate) async fn write(&self, name: &str, content: Bytes) -> Result<u64, RepositoryError> {
        if content.len() as u64 > CONTENT_BYTES_MAX {
            return self.access.unusable(&format!(
                "cannot hold {name}: it has {} bytes, and the limit is {CONTENT_BYTES_MAX}",
                content.len()
            ));
        }
        let sealed = self.seal(name, content).await;
        let bytes = sealed.len() as u64;
        self.access
            .store
            .put(name, sealed)
            .await
            .map_err(failed_to("write", name))?;
        Ok(bytes)
    }

    pub(crate) async fn read(&self, name: &str) -> Result<Bytes, RepositoryError> {
        let stored = self
            .access
            .store
            .get(name)
            .await
            .map_err(failed_to("read", name))?;
        let (key, name) = (self.master.clone(), name.to_owned());
        self.offload(move || unseal(key.as_ref(), &name, stored))
            .await
    }

    pub(crate) async fn read_json<T: DeserializeOwned + Send + 'static>(
        &self,
        name: &str,
    ) -> Result<T, RepositoryError> {
        let stored = self
            .access
            .store
            .get(name)
            .await
            .map_err(failed_to("read", name))?;
        let key = self.master.clone();
        let name = name.to_owned();
        self.offload(move || unseal_json(key.as_ref(), &name, stored))
            .await
    }
}

/// Returns the IDs of the manifests in a listing, in ascending order.
pub(crate) fn backup_ids_among(names: &[String]) -> Vec<String> {
    let ids = names.iter().filter_map(|name| name.strip_prefix(MANIFESTS));
    let mut ids: Vec<String> = ids
        .filter(|id| {
            id.bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
        })
        .map(str::to_owned)
        .collect();
    ids.sort();
    ids
}

/// Returns whether a name has exactly the form of a data object, a part or a marker.
pub(crate) fn is_prunable(name: &str) -> bool {
    let part = name
        .strip_prefix(PARTS)
        .and_then(|rest| rest.split_once('/'));
    match part {
        Some((_, part)) => matches!(part, "begun" | "full") || is_id(part),
        None => name.strip_prefix(DATA).is_some_and(is_id),
    }
}

/// Returns whether text is a UUID as Quorate writes it. The parser alone would also accept an MD5 hash.
pub(crate) fn is_id(text: &str) -> bool {
    Uuid::try_parse(text).is_ok_and(|id| id.to_string() == text)
}

fn marker(backup: &str) -> String {
    format!("{PARTS}{backup}/begun")
}

fn full_marker(backup: &str) -> String {
    format!("{PARTS}{backup}/full")
}

fn check_coverage(name: &str, manifest: &Manifest) -> Result<(), RepositoryError> {
    match manifest.tables.iter().find(|table| !table.covers_ring()) {
        None => Ok(()),
        Some(table) => Err(RepositoryError::corrupt(
            name,
            format!("the parts of {} do not cover the ring", table.name),
        )),
    }
}

pub(crate) fn to_json(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value)
        .expect("all map keys are strings")
        .into()
}

fn from_json<T: DeserializeOwned>(name: &str, content: &[u8]) -> Result<T, RepositoryError> {
    serde_json::from_slice(content).map_err(|error| RepositoryError::corrupt(name, error))
}
