//! Connects to an S3 bucket.
//!
//! Without credentials, `object_store` asks the instance metadata service. Every other mode therefore fails before a
//! client exists if its credentials are incomplete, and has no client that is allowed to contact that service.

use crate::credentials::{Environment, Values};
use crate::error::{SettingsError, describe, invalid, read};
use crate::http::{Connector, Endpoint, retries};
use object_store::CredentialProvider;
use object_store::aws::{
    AmazonS3, AmazonS3Builder, AmazonS3ConfigKey, AwsCredential, AwsCredentialProvider, Checksum,
};
use object_store::client::HttpClient;
use std::path::Path;
use std::sync::Arc;

/// The settings of a bucket.
pub(crate) struct Bucket<'a> {
    pub(crate) name: &'a str,
    pub(crate) region: &'a str,
    pub(crate) endpoint: Endpoint,
    pub(crate) credentials: Credentials<'a>,
    /// Whether uploads have the header `x-amz-checksum-sha256`.
    pub(crate) sends_checksums: bool,
}

/// The source of the access key.
pub(crate) enum Credentials<'a> {
    /// A credentials file, or else the environment.
    Static(Option<&'a Path>),
    /// The Security Token Service (STS), in exchange for a token file that the environment names.
    WebIdentity(Endpoint),
    /// The instance metadata service, version 2.
    Instance(Endpoint),
}

impl Bucket<'_> {
    pub(crate) fn connect(
        &self,
        transport: &HttpClient,
        environment: Environment,
    ) -> Result<AmazonS3, SettingsError> {
        // The bucket and the credentials service have separate clients, each limited to its own endpoint.
        let client_of = |endpoint: &Endpoint| {
            AmazonS3Builder::new()
                .with_bucket_name(self.name)
                .with_region(self.region)
                .with_endpoint(self.endpoint.as_str())
                .with_disable_bulk_delete(true)
                .with_retry(retries())
                .with_http_connector(Connector {
                    transport: transport.clone(),
                    allowed: endpoint.clone(),
                })
        };
        let provider = match &self.credentials {
            Credentials::Static(file) => {
                let values = Values::load(*file, environment)?;
                Arc::new(object_store::StaticCredentialProvider::new(AwsCredential {
                    key_id: values.required("aws_access_key_id")?,
                    secret_key: values.required("aws_secret_access_key")?,
                    token: values.optional("aws_session_token")?,
                }))
            }
            Credentials::WebIdentity(service) => {
                let values = Values::Environment(environment);
                let role = values.required("aws_role_arn")?;
                let token_file = values.required("aws_web_identity_token_file")?;
                // An unreadable file would otherwise be reported later, as an unavailable store.
                read(Path::new(&token_file))?;
                let client = client_of(service)
                    .with_config(AmazonS3ConfigKey::RoleArn, role)
                    .with_config(AmazonS3ConfigKey::RoleSessionName, "quorate")
                    .with_config(AmazonS3ConfigKey::WebIdentityTokenFile, token_file)
                    .with_config(AmazonS3ConfigKey::StsEndpoint, service.as_str());
                TemporaryCredentials::provider(client, service)?
            }
            Credentials::Instance(service) => {
                let client = client_of(service).with_metadata_endpoint(service.as_str());
                TemporaryCredentials::provider(client, service)?
            }
        };
        let mut client = client_of(&self.endpoint).with_credentials(provider);
        if self.sends_checksums {
            // A bucket with Object Lock refuses uploads without a checksum.
            client = client.with_checksum_algorithm(Checksum::SHA256);
        }
        client.build().map_err(invalid)
    }
}

/// Names the credentials service in its errors, which would otherwise appear to come from the bucket.
#[derive(Debug)]
struct TemporaryCredentials {
    inner: AwsCredentialProvider,
    service: Endpoint,
}

impl TemporaryCredentials {
    fn provider(
        client: AmazonS3Builder,
        service: &Endpoint,
    ) -> Result<AwsCredentialProvider, SettingsError> {
        Ok(Arc::new(Self {
            inner: client.build().map_err(invalid)?.credentials().clone(),
            service: service.clone(),
        }))
    }
}

#[async_trait::async_trait]
impl CredentialProvider for TemporaryCredentials {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        self.inner.get_credential().await.map_err(|error| {
            let (service, cause) = (self.service.as_str(), describe(&error));
            object_store::Error::Generic {
                store: "S3",
                source: format!("cannot get credentials from {service}: {cause}").into(),
            }
        })
    }
}
