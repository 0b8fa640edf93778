//! Implements [`Store`] with an `ObjectStore`: paces requests and classifies errors.

use crate::directory::Root;
use crate::error::{SettingsError, describe, invalid};
use crate::link::{Link, Progress};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt};
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{Error, GetOptions, ObjectStore, ObjectStoreExt, PutMode};
use quorate_limiter::{Outcome, Stalled};
use quorate_repository::{Runtime, Store, StoreError, StoreResult};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::Instant;

/// The maximum number of threads for files, compression and encryption.
const BLOCKING_THREADS_MAX: usize = 16;
/// The nice value of those threads, relative to the node's. It equals that of compactions.
const NICENESS: i32 = 5;

/// Limits the threads that compress, encrypt or decode, however many requests are in flight.
static CPU_PERMITS: Semaphore = Semaphore::const_new(4);

/// The maximum length of a store's error text.
const MESSAGE_CHARS_MAX: usize = 600;

/// The threads of all stores, which start when the first repository is opened.
#[derive(Clone, Copy)]
pub(crate) struct Threads(pub(crate) &'static tokio::runtime::Runtime);

impl Threads {
    pub(crate) fn get() -> Result<Self, SettingsError> {
        static RUNTIME: OnceLock<tokio::runtime::Runtime> = OnceLock::new();
        loop {
            if let Some(runtime) = RUNTIME.get() {
                return Ok(Self(runtime));
            }
            let niceness = rustix::process::getpriority_process(None);
            let mut builder = tokio::runtime::Builder::new_multi_thread();
            builder
                .worker_threads(1)
                .max_blocking_threads(BLOCKING_THREADS_MAX)
                .thread_name("backup")
                // Linux has a priority for each thread. If this fails, backups compete with requests as equals.
                .on_thread_start(move || {
                    _ = niceness.and_then(|niceness| {
                        rustix::process::setpriority_process(None, niceness + NICENESS)
                    });
                })
                .enable_all();
            if let Err(second) = RUNTIME.set(builder.build().map_err(invalid)?) {
                second.shutdown_background();
            }
        }
    }
}

impl Runtime for Threads {
    fn fill_random(&self, buffer: &mut [u8]) {
        rand::fill(buffer);
    }

    fn offload(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        let task = self.0.spawn(async {
            let _permit = CPU_PERMITS.acquire().await;
            tokio::task::spawn_blocking(work).await
        });
        task.map(drop).boxed()
    }
}

type Opener = Arc<dyn Fn() -> Result<Arc<dyn ObjectStore>, Error> + Send + Sync>;

/// A directory, a bucket or a container.
#[derive(Clone)]
pub(crate) struct Adapter {
    threads: Threads,
    open: Opener,
    /// The directory, unless the store is remote.
    root: Option<Arc<Root>>,
    link: Arc<Link>,
}

/// The window for which a request waits.
#[derive(Clone, Copy)]
enum Traffic {
    /// An upload of this many bytes.
    Upload(usize),
    Download,
    /// A request that transfers no object, and does not wait.
    Control,
}

impl Adapter {
    pub(crate) fn local(threads: Threads, root: PathBuf, open: Opener) -> Self {
        Self {
            threads,
            open,
            root: Some(Arc::new(Root::new(root))),
            link: Arc::new(Link::new()),
        }
    }

    pub(crate) fn remote(threads: Threads, store: impl ObjectStore, prefix: &str) -> Self {
        let store = Arc::new(PrefixStore::new(store, prefix));
        Self {
            threads,
            open: Arc::new(move || Ok(store.clone())),
            root: None,
            link: Arc::new(Link::new()),
        }
    }

    fn request<T, F>(
        &self,
        name: &str,
        traffic: Traffic,
        send: impl FnOnce(Arc<dyn ObjectStore>, Path) -> F + Send + 'static,
    ) -> StoreResult<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        let adapter = self.clone();
        let open = self.open.clone();
        let path = Path::from(name);
        let request = async move {
            let store = tokio::task::spawn_blocking(move || open()).await??;
            send(store, path).await
        };
        let (caller, abandoned) = oneshot::channel();
        let task = self
            .threads
            .0
            .spawn(adapter.run(traffic, abandoned, request.boxed()));
        Box::pin(async move {
            let result = task.await;
            drop(caller);
            result.map_err(|panic| StoreError::Refused(panic.to_string()))?
        })
    }

    /// Runs a request when its window has room. `abandoned` closes when nothing waits for the result.
    async fn run<T>(
        self,
        traffic: Traffic,
        abandoned: oneshot::Receiver<()>,
        request: BoxFuture<'static, Result<T, Error>>,
    ) -> Result<T, StoreError> {
        let window = match traffic {
            Traffic::Upload(bytes) => Some((&self.link.uploads, bytes as u64)),
            Traffic::Download => Some((&self.link.downloads, 1)),
            Traffic::Control => None,
        };
        let mut permit = match window {
            None => None,
            Some((limiter, amount)) => tokio::select! {
                // The queue of a cancelled job would otherwise occupy a slow link for minutes.
                _ = abandoned => return Err(StoreError::Unavailable("the request was cancelled".to_owned())),
                permit = limiter.acquire(amount, Instant::now()) => Some(permit.map_err(unavailable)?),
            },
        };
        let result = match (traffic, &mut permit) {
            (Traffic::Upload(_), Some(permit)) => self.link.watch_upload(permit, request).await,
            _ => self.link.watch(request).await,
        };
        let result = match result {
            Some(result) => result.map_err(|error| self.classify(&error)),
            None => Err(StoreError::Unavailable(
                "the request timed out without progress".to_owned(),
            )),
        };
        if let Some(permit) = permit {
            permit.finish(match &result {
                Err(StoreError::Unavailable(_)) => Outcome::Overloaded,
                Ok(_) | Err(_) => Outcome::Replied,
            });
        }
        result
    }

    fn classify(&self, error: &Error) -> StoreError {
        let text = describe(error);
        // The crate exposes the status of a response only as text.
        let status = text
            .split_once("status code: ")
            .and_then(|(_, rest)| rest.get(..3)?.parse::<u16>().ok());
        let is_refusal = matches!(status, Some(300..=407 | 410..=428 | 501 | 507))
// The job waits for the token to be renewed.
&& !text.contains("ExpiredToken") && !text.contains("TokenRefreshRequired")
            || text.contains("peer certificate")
            || text.contains("Received redirect");
        if text.contains("InvalidObjectState")
            || text.contains("BlobArchived")
            || text.contains("BlobBeingRehydrated")
        {
            return StoreError::Archived;
        }
        let lacks_bucket = text.contains("NoSuchBucket");
        let lacks_container = text.contains("ContainerNotFound");
        let text: String = text
            .replace(
                "Unable to canonicalize filesystem root:",
                "cannot open the directory",
            )
            .replace(char::is_control, " ")
            .chars()
            .take(MESSAGE_CHARS_MAX)
            .collect();
        match error {
            _ if lacks_bucket => StoreError::Refused("the bucket does not exist".to_owned()),
            _ if lacks_container => StoreError::Refused("the container does not exist".to_owned()),
            Error::NotFound { .. } => StoreError::NotFound,
            _ if matches!(status, Some(401 | 403)) => {
                StoreError::Refused(format!("access was denied; check the credentials: {text}"))
            }
            Error::Generic { .. } if self.root.is_none() && !is_refusal => {
                StoreError::Unavailable(text)
            }
            _ if self.root.is_some() && text.contains("Permission denied") => {
                StoreError::Refused(format!(
                    "{text}; nodes with different user IDs need a common group, and a directory with mode 2770"
                ))
            }
            _ => StoreError::Refused(text),
        }
    }
}

/// Returns whether the read of a range failed only because the object is empty or the server ignores ranges.
fn rejects_range(error: &Error) -> bool {
    let text = describe(error);
    [
        "status code: 416",
        "non-partial response",
        "range starting at",
        // Azurite describes an empty object as "bytes 0--1/0".
        "value for CONTENT_RANGE header",
    ]
    .iter()
    .any(|sign| text.contains(sign))
}

fn unavailable(stalled: Stalled) -> StoreError {
    StoreError::Unavailable(stalled.to_string())
}

async fn put_file(root: Arc<Root>, path: &Path, bytes: Bytes, replaces: bool) -> Result<(), Error> {
    let name = path.to_string();
    let write = tokio::task::spawn_blocking(move || {
        root.write(&name, &bytes, replaces)
            .map_err(|error| format!("cannot write in {}: {error}", root.path.display()))
    });
    write.await?.map_err(|error| Error::Generic {
        store: "directory",
        source: error.into(),
    })
}

impl Store for Adapter {
    fn put(&self, name: &str, bytes: Bytes) -> StoreResult<()> {
        let root = self.root.clone();
        let traffic = Traffic::Upload(bytes.len());
        self.request(name, traffic, |store, path| async move {
            if let Some(root) = root {
                return put_file(root, &path, bytes, true).await;
            }
            store.put(&path, bytes.into()).await?;
            Progress::current().on_stored();
            Ok(())
        })
    }

    fn put_if_absent(&self, name: &str, bytes: Bytes) -> StoreResult<()> {
        let root = self.root.clone();
        let traffic = Traffic::Upload(bytes.len());
        self.request(name, traffic, |store, path| async move {
            if let Some(root) = root {
                return put_file(root, &path, bytes, false).await;
            }
            match store
                .put_opts(&path, bytes.into(), PutMode::Create.into())
                .await
            {
                // S3 also reports a conflict with a concurrent write, which may yet fail.
                Err(Error::AlreadyExists { .. }) => match store.head(&path).await {
                    Err(Error::NotFound { .. }) => Err(Error::Generic {
                        store: "store",
                        source: format!("a concurrent write of {path} has not finished").into(),
                    }),
                    found => found.map(drop),
                },
                created => created.map(|_| Progress::current().on_stored()),
            }
        })
    }

    fn get(&self, name: &str) -> StoreResult<Bytes> {
        let root = self.root.clone();
        self.request(name, Traffic::Download, |store, path| async move {
            let response = store.get(&path).await?;
            if let Some(root) = root {
                root.found(path.as_ref());
                // A file is read with one call, which shows no progress.
                Progress::current().on_backlog(response.meta.size);
            }
            response.bytes().await
        })
    }

    fn size(&self, name: &str) -> StoreResult<u64> {
        self.request(name, Traffic::Control, |store, path| async move {
            // HEAD also succeeds for an archived object.
            let first_byte = GetOptions {
                range: Some((0..1).into()),
                ..GetOptions::default()
            };
            match store.get_opts(&path, first_byte).await {
                Err(error) if rejects_range(&error) => Ok(store.head(&path).await?.size),
                response => {
                    let response = response?;
                    let size = response.meta.size;
                    response.bytes().await?;
                    Ok(size)
                }
            }
        })
    }

    fn list(&self, directory: &str) -> StoreResult<Vec<String>> {
        self.request(directory, Traffic::Control, |store, path| async move {
            let progress = Progress::current();
            let (mut objects, mut names) = (store.list(Some(&path)), Vec::new());
            while let Some(object) = objects.next().await {
                names.push(object?.location.into());
                progress.advance();
            }
            Ok(names)
        })
    }

    fn delete(&self, name: &str) -> StoreResult<()> {
        self.request(name, Traffic::Control, |store, path| async move {
            match store.delete(&path).await {
                Err(Error::NotFound { .. }) => Ok(()),
                deleted => deleted,
            }
        })
    }
}
