//! The keys of a `[repositories.NAME]` section.

use crate::adapter::{Adapter, Threads};
use crate::azure::Container;
use crate::credentials::Environment;
use crate::error::{SettingsError, invalid, read};
use crate::http::{self, Endpoint};
use crate::renewal::RenewingStore;
use crate::s3::{Bucket, Credentials};
use object_store::client::HttpClient;
use object_store::local::LocalFileSystem;
use quorate_repository::{Key, RepositoryAccess, RepositoryError, Store};
use serde::Deserialize;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The EC2 instance metadata service, which only `credentials = "instance"` uses.
const INSTANCE_METADATA: &str = "http://169.254.169.254";

/// The location, keys and credentials of a repository.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RepositorySettings {
    url: String,
    #[serde(default)]
    key_files: Vec<PathBuf>,
    credentials: Option<String>,
    credentials_file: Option<PathBuf>,
    credentials_endpoint: Option<String>,
    account: Option<String>,
    region: Option<String>,
    endpoint: Option<String>,
    authority: Option<PathBuf>,
    upload_checksums: Option<bool>,
}

enum Location<'a> {
    Directory(&'a Path),
    Bucket {
        bucket: Bucket<'a>,
        prefix: &'a str,
    },
    Container {
        container: Container<'a>,
        prefix: &'a str,
    },
}

impl RepositorySettings {
    /// Returns the settings of a repository in the directory with this absolute path.
    pub fn directory(path: &str, key_files: Vec<PathBuf>) -> Self {
        Self {
            url: format!("file://{path}"),
            key_files,
            ..Self::default()
        }
    }

    /// Checks the settings without reading any file.
    pub fn validate(&self) -> Result<(), SettingsError> {
        self.location().map(drop)
    }

    /// Reads the keys and credentials. No request is made to the store yet.
    pub fn open(&self, name: &str) -> Result<RepositoryAccess, RepositoryError> {
        http::transport(self.authority.as_deref())
            .and_then(|transport| self.access(name, &transport, &|name| std::env::var(name).ok()))
            .map_err(|error| RepositoryError::Unusable {
                name: name.to_owned(),
                problem: format!("cannot be opened: {error}"),
            })
    }

    pub(crate) fn access(
        &self,
        name: &str,
        transport: &HttpClient,
        environment: Environment,
    ) -> Result<RepositoryAccess, SettingsError> {
        let threads = Threads::get()?;
        let store: Arc<dyn Store> = if let Some(file) = &self.credentials_file {
            self.validate()?;
            let settings = self.clone();
            let transport = transport.clone();
            let connect = move || settings.connect(threads, &transport, &|_| None);
            Arc::new(RenewingStore::new(
                threads,
                file.clone(),
                Box::new(connect),
            )?)
        } else {
            self.connect(threads, transport, environment)?
        };
        let keys = self.key_files.iter().map(|path| {
            Key::new(&read(path)?).ok_or_else(|| {
                invalid(format!(
                    "the key in {} is shorter than {} characters",
                    path.display(),
                    Key::BYTES_MIN
                ))
            })
        });
        Ok(RepositoryAccess {
            name: name.to_owned(),
            store,
            runtime: Arc::new(threads),
            keys: keys.collect::<Result<_, _>>()?,
        })
    }

    fn connect(
        &self,
        threads: Threads,
        transport: &HttpClient,
        environment: Environment,
    ) -> Result<Arc<dyn Store>, SettingsError> {
        let store = match self.location()? {
            Location::Bucket { bucket, prefix } => {
                Adapter::remote(threads, bucket.connect(transport, environment)?, prefix)
            }
            Location::Container { container, prefix } => {
                Adapter::remote(threads, container.connect(transport, environment)?, prefix)
            }
            Location::Directory(root) => {
                let path = root.to_owned();
                // Resolving the path can block on a network file system, so it is left to the store's threads.
                let open = move || {
                    let directory = LocalFileSystem::new_with_prefix(&path)?;
                    // Empty directories are kept, because removing one fails a concurrent write to it.
                    Ok(Arc::new(directory.with_fsync(true)) as _)
                };
                Adapter::local(threads, root.to_owned(), Arc::new(open))
            }
        };
        Ok(Arc::new(store))
    }

    fn location(&self) -> Result<Location<'_>, SettingsError> {
        if self.upload_checksums.is_some() && !self.url.starts_with("s3://") {
            return Err(invalid("only an S3 repository takes upload_checksums"));
        }
        if let Some(path) = self
            .url
            .strip_prefix("file://")
            .filter(|path| path.starts_with('/'))
        {
            let texts = [
                &self.credentials,
                &self.credentials_endpoint,
                &self.account,
                &self.region,
                &self.endpoint,
            ];
            if texts.into_iter().any(Option::is_some)
                || self.credentials_file.is_some()
                || self.authority.is_some()
            {
                return Err(invalid("a directory takes only url and key_files"));
            }
            return Ok(Location::Directory(Path::new(path)));
        }
        let (scheme, rest) = self.url.split_once("://").unwrap_or_default();
        let (name, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        match scheme {
            // A query could hold a signature, which would then appear in object names and errors.
            "s3" | "az" if rest.contains('?') => Err(invalid("url must not have a query")),
            "s3" => self
                .bucket(name)
                .map(|bucket| Location::Bucket { bucket, prefix }),
            "az" => self
                .container(name)
                .map(|container| Location::Container { container, prefix }),
            _ => Err(invalid(
                "url must be file:///DIRECTORY, s3://BUCKET/PREFIX or az://CONTAINER/PREFIX",
            )),
        }
    }

    fn bucket<'a>(&'a self, name: &'a str) -> Result<Bucket<'a>, SettingsError> {
        if self.account.is_some() {
            return Err(invalid("an S3 repository takes no account"));
        }
        let region = match (&self.region, &self.endpoint) {
            (Some(region), _) => plain("region", region)?,
            (None, Some(_)) => "us-east-1",
            (None, None) => return Err(invalid("an S3 repository needs a region or an endpoint")),
        };
        let service = |default: &str| {
            Endpoint::parse(
                "credentials_endpoint",
                self.credentials_endpoint.as_deref().unwrap_or(default),
            )
        };
        let credentials = match (
            self.credentials.as_deref(),
            self.credentials_file.as_deref(),
        ) {
            (Some("file" | "environment"), _) if self.credentials_endpoint.is_some() => {
                return Err(invalid(
                    "credentials_endpoint needs credentials = \"web-identity\" or \"instance\"",
                ));
            }
            (Some("file"), Some(path)) => Credentials::Static(Some(path)),
            (Some("environment"), None) => Credentials::Static(None),
            (Some("instance"), None) => Credentials::Instance(service(INSTANCE_METADATA)?),
            (Some("web-identity"), None) => {
                // A token for another provider must not be sent to Amazon by default.
                if self.endpoint.is_some() && self.credentials_endpoint.is_none() {
                    return Err(invalid(
                        "a web identity with an endpoint also needs a credentials_endpoint",
                    ));
                }
                let service = service(&format!("https://sts.{region}.amazonaws.com"))?;
                if !service.as_str().starts_with("https:") {
                    return Err(invalid(
                        "the credentials_endpoint of a web identity must use https",
                    ));
                }
                Credentials::WebIdentity(service)
            }
            _ => {
                return Err(invalid(
                    "an S3 repository needs credentials = \"file\" with a credentials_file, \
                     or \"environment\", \"web-identity\" or \"instance\" without one",
                ));
            }
        };
        Ok(Bucket {
            name: plain("bucket", name)?,
            region,
            endpoint: self.endpoint_or(&format!("https://s3.{region}.amazonaws.com"))?,
            credentials,
            sends_checksums: self.upload_checksums.unwrap_or(true),
        })
    }

    fn container<'a>(&'a self, name: &'a str) -> Result<Container<'a>, SettingsError> {
        if self.region.is_some() || self.credentials_endpoint.is_some() {
            return Err(invalid(
                "an Azure repository takes no region or credentials_endpoint",
            ));
        }
        let credentials_file = self.credentials_file.as_deref();
        if !matches!(
            (self.credentials.as_deref(), credentials_file),
            (Some("file"), Some(_)) | (Some("environment"), None)
        ) {
            return Err(invalid(
                "an Azure repository needs credentials = \"file\" with a credentials_file, \
                 or \"environment\" without one",
            ));
        }
        let account = self
            .account
            .as_deref()
            .ok_or_else(|| invalid("an Azure repository needs an account"))?;
        Ok(Container {
            name: plain("container", name)?,
            account: plain("account", account)?,
            endpoint: self.endpoint_or(&format!("https://{account}.blob.core.windows.net"))?,
            credentials_file,
        })
    }

    fn endpoint_or(&self, default: &str) -> Result<Endpoint, SettingsError> {
        Endpoint::parse("endpoint", self.endpoint.as_deref().unwrap_or(default))
    }
}

/// Checks a name that becomes part of a URL.
fn plain<'a>(kind: &str, name: &'a str) -> Result<&'a str, SettingsError> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if name.is_empty() || !name.bytes().all(is_plain) {
        return Err(invalid(format!(
            "the {kind} must consist of letters, digits, dots, hyphens and underscores"
        )));
    }
    Ok(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(keys: &str) -> RepositorySettings {
        toml::from_str(&keys.replace("; ", "\n")).unwrap()
    }

    #[test]
    fn invalid_settings_are_rejected_without_echoing_secrets() {
        let s3 = "credentials = 'environment'; region = 'r'";
        let web = "url = 's3://b'; credentials = 'web-identity'; endpoint = 'http://127.0.0.1'";
        for (keys, expected) in [
            (web.to_owned(), "needs a credentials_endpoint"),
            (
                format!("{web}; credentials_endpoint = 'http://127.0.0.1'"),
                "must use https",
            ),
            (
                "url = 'az://c'; credentials = 'instance'".to_owned(),
                "needs credentials",
            ),
            (
                "url = 'az://c'; credentials = 'environment'".to_owned(),
                "needs an account",
            ),
            ("url = 'az://c/p?sig=hunter2'".to_owned(), "query"),
            (
                "url = 'az://c'; upload_checksums = false".to_owned(),
                "only an S3",
            ),
            ("url = 'backups'".to_owned(), "url must be"),
            ("url = 'file://relative'".to_owned(), "url must be"),
            ("url = 'file:///d'; region = 'r'".to_owned(), "only url"),
            (
                "url = 's3://b'; region = 'r'".to_owned(),
                "needs credentials",
            ),
            (
                "url = 's3://b'; region = 'r'; credentials = 'hunter2'".to_owned(),
                "needs credentials",
            ),
            (format!("url = 's3://id:hunter2@b'; {s3}"), "bucket"),
            (
                format!("url = 's3://b'; {s3}; endpoint = 'http://id:hunter2@127.0.0.1'"),
                "endpoint",
            ),
        ] {
            let error = parse(&keys).validate().unwrap_err().to_string();
            assert!(
                error.contains(expected) && !error.contains("hunter2"),
                "{error}"
            );
        }
    }

    #[test]
    fn incomplete_credentials_fail_before_a_client_exists() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let settings = parse(&format!(
            "url = 's3://b'; endpoint = 'http://127.0.0.1:1'; credentials = 'file'; credentials_file = '{}'",
            file.path().display()
        ));
        for contents in [
            "",
            "aws_access_key_id = a",
            "[other]\naws_access_key_id = a\naws_secret_access_key = b",
        ] {
            std::fs::write(file.path(), contents).unwrap();
            assert!(
                settings
                    .open("r")
                    .is_err_and(|error| error.to_string().contains("has no aws_")),
                "{contents}"
            );
        }
        std::fs::write(
            file.path(),
            "[default]\naws_access_key_id = a\naws_secret_access_key = b=",
        )
        .unwrap();
        assert!(settings.open("r").is_ok());
    }
}
