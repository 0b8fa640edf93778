//! Follows the changes of a credentials file while a job runs.
//!
//! The file is read again only after a request has failed. Reading it for every request could replace working
//! credentials with those of a half-written file.

use crate::adapter::Threads;
use crate::error::{SettingsError, read};
use bytes::Bytes;
use quorate_repository::{Store, StoreError, StoreResult};
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::Mutex;
use tokio::task::JoinSet;

type Connect = Box<dyn Fn() -> Result<Arc<dyn Store>, SettingsError> + Send + Sync>;

/// A store that repeats a failed request if its credentials file has changed.
pub(crate) struct RenewingStore {
    threads: Threads,
    source: Arc<Source>,
}

struct Source {
    file: PathBuf,
    connect: Connect,
    client: Mutex<Client>,
}

struct Client {
    /// The contents of the file just before `store` was created.
    credentials: Vec<u8>,
    store: Arc<dyn Store>,
}

impl Source {
    /// Returns the store for the file's present contents, or the last one if those are unusable.
    fn renew(&self) -> Arc<dyn Store> {
        let mut client = self.client.blocking_lock();
        if let Ok(credentials) = read(&self.file)
            && credentials != client.credentials
            && let Ok(store) = (self.connect)()
        {
            *client = Client { credentials, store };
        }
        client.store.clone()
    }
}

impl RenewingStore {
    pub(crate) fn new(
        threads: Threads,
        file: PathBuf,
        connect: Connect,
    ) -> Result<Self, SettingsError> {
        let client = Mutex::new(Client {
            credentials: read(&file)?,
            store: connect()?,
        });
        Ok(Self {
            threads,
            source: Arc::new(Source {
                file,
                connect,
                client,
            }),
        })
    }

    fn request<T: Send + 'static>(
        &self,
        name: &str,
        send: impl Fn(&dyn Store, &str) -> StoreResult<T> + Send + 'static,
    ) -> StoreResult<T> {
        let source = self.source.clone();
        let name = name.to_owned();
        let request = async move {
            let store = source.client.lock().await.store.clone();
            let result = send(&*store, &name).await;
            if matches!(result, Ok(_) | Err(StoreError::NotFound)) {
                return result;
            }
            match tokio::task::spawn_blocking(move || source.renew()).await {
                Ok(renewed) if !Arc::ptr_eq(&renewed, &store) => send(&*renewed, &name).await,
                _ => result,
            }
        };
        // Dropping the set aborts its task, so that a request that is still queued is not sent.
        let mut task = JoinSet::new();
        task.spawn_on(request, self.threads.0.handle());
        Box::pin(async move {
            match task.join_next().await {
                Some(Ok(result)) => result,
                Some(Err(panic)) => Err(StoreError::Refused(panic.to_string())),
                None => unreachable!("the set has one task"),
            }
        })
    }
}

impl Store for RenewingStore {
    fn put(&self, name: &str, bytes: Bytes) -> StoreResult<()> {
        self.request(name, move |store, name| store.put(name, bytes.clone()))
    }

    fn put_if_absent(&self, name: &str, bytes: Bytes) -> StoreResult<()> {
        self.request(name, move |store, name| {
            store.put_if_absent(name, bytes.clone())
        })
    }

    fn get(&self, name: &str) -> StoreResult<Bytes> {
        self.request(name, |store, name| store.get(name))
    }

    fn size(&self, name: &str) -> StoreResult<u64> {
        self.request(name, |store, name| store.size(name))
    }

    fn list(&self, directory: &str) -> StoreResult<Vec<String>> {
        self.request(directory, |store, directory| store.list(directory))
    }

    fn delete(&self, name: &str) -> StoreResult<()> {
        self.request(name, |store, name| store.delete(name))
    }
}
