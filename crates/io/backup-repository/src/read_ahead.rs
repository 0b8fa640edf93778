//! Sends the first requests of an operation together with the one that opens the repository.

use crate::damage::DAMAGED;
use crate::repository::MANIFESTS;
use crate::{RepositoryAccess, Store, StoreResult, log};
use bytes::Bytes;
use quorate_types::ClusterId;
use quorate_types::sync::lock;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// Something that an operation reads as soon as the repository is open.
#[derive(Debug, Clone, Copy)]
pub enum ReadAhead<'a> {
    /// The list of backups.
    Backups,
    /// The list of damaged objects.
    Damage,
    /// The list of a cluster's log objects.
    Log(ClusterId),
    /// The manifest of the backup with this ID.
    Manifest(&'a str),
}

/// A store with requests in flight. Each answers only the first call for its name, so later calls see later changes.
struct ReadAheadStore {
    store: Arc<dyn Store>,
    objects: Mutex<BTreeMap<String, StoreResult<Bytes>>>,
    listings: Mutex<BTreeMap<String, StoreResult<Vec<String>>>>,
}

impl RepositoryAccess {
    /// Starts requests whose answers the next reads will use.
    #[must_use]
    pub fn reading_ahead(mut self, reads: &[ReadAhead<'_>]) -> Self {
        let mut objects = BTreeMap::new();
        let mut listings = BTreeMap::new();
        for read in reads {
            let directory = match read {
                ReadAhead::Backups => MANIFESTS.to_owned(),
                ReadAhead::Damage => DAMAGED.to_owned(),
                ReadAhead::Log(cluster) => log::directory(*cluster),
                ReadAhead::Manifest(backup) => {
                    let name = format!("{MANIFESTS}{backup}");
                    let object = self.store.get(&name);
                    objects.insert(name, object);
                    continue;
                }
            };
            let listing = self.store.list(&directory);
            listings.insert(directory, listing);
        }
        self.store = Arc::new(ReadAheadStore {
            store: self.store,
            objects: Mutex::new(objects),
            listings: Mutex::new(listings),
        });
        self
    }
}

impl Store for ReadAheadStore {
    fn put(&self, name: &str, bytes: Bytes) -> StoreResult<()> {
        self.store.put(name, bytes)
    }

    fn put_if_absent(&self, name: &str, bytes: Bytes) -> StoreResult<()> {
        self.store.put_if_absent(name, bytes)
    }

    fn get(&self, name: &str) -> StoreResult<Bytes> {
        let started = lock(&self.objects).remove(name);
        started.unwrap_or_else(|| self.store.get(name))
    }

    fn size(&self, name: &str) -> StoreResult<u64> {
        self.store.size(name)
    }

    fn list(&self, directory: &str) -> StoreResult<Vec<String>> {
        let started = lock(&self.listings).remove(directory);
        started.unwrap_or_else(|| self.store.list(directory))
    }

    fn delete(&self, name: &str) -> StoreResult<()> {
        self.store.delete(name)
    }
}
