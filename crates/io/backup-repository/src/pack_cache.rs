//! Keeps the packs that a job has read most recently, so that it downloads a pack once and not for each chunk.

use crate::{Repository, RepositoryError};
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use quorate_backup::ObjectRef;
use quorate_types::sync::lock;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use uuid::Uuid;

/// A restore reads table by table, and so alternates between the packs of all nodes that wrote its ranges.
const CACHE_BYTES: u64 = 64 << 20;

/// The packs, least recently used first.
#[derive(Default)]
pub(crate) struct PackCache(Mutex<VecDeque<CachedPack>>);

type Download = Shared<BoxFuture<'static, Result<Bytes, RepositoryError>>>;

struct CachedPack {
    id: Uuid,
    bytes: u64,
    download: Download,
}

impl PackCache {
    fn download(&self, repository: &Repository, object: &ObjectRef, bytes: u64) -> Download {
        let mut packs = lock(&self.0);
        let position = packs.iter().rposition(|pack| pack.id == object.id);
        let pack = match position.and_then(|position| packs.remove(position)) {
            Some(pack) if !matches!(pack.download.peek(), Some(Err(error)) if error.is_transient()) => {
                pack
            }
            _ => {
                // A download that referred to the cache would keep it alive.
                let mut repository = repository.clone();
                repository.packs = None;
                let name = object.name();
                let download = async move { repository.read(&name).await };
                CachedPack {
                    id: object.id,
                    bytes,
                    download: download.boxed().shared(),
                }
            }
        };
        let download = pack.download.clone();
        packs.push_back(pack);
        while packs.iter().map(|pack| pack.bytes).sum::<u64>() > CACHE_BYTES {
            packs.pop_front();
        }
        download
    }
}

impl Repository {
    /// Returns a handle with a new cache. It serves one job, because it would hide later damage from the next.
    #[must_use]
    pub fn with_pack_cache(&self) -> Self {
        let mut repository = self.clone();
        repository.packs = Some(Arc::default());
        repository
    }

    /// Returns the contents of an object, or a chunk's slice of a pack.
    pub(crate) async fn read_object(&self, object: &ObjectRef) -> Result<Bytes, RepositoryError> {
        let name = object.name();
        let Some(slice) = object.slice else {
            return self.read(&name).await;
        };
        let pack = match &self.packs {
            Some(cache) => {
                cache
                    .download(self, object, slice.pack_bytes.into())
                    .await?
            }
            None => self.read(&name).await?,
        };
        let start = slice.offset as usize;
        // A copy, so that one small chunk does not keep an evicted pack in memory.
        pack.get(start..start + slice.bytes as usize)
            .map(Bytes::copy_from_slice)
            .ok_or_else(|| {
                RepositoryError::corrupt(&name, "it is shorter than the manifest states")
            })
    }
}
