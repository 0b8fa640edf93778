//! Connects to a container of Azure Blob Storage. This store is experimental.
//!
//! The client is always given an account key, so `object_store` never asks for a managed identity.

use crate::credentials::{Environment, Values};
use crate::error::{SettingsError, invalid};
use crate::http::{Connector, Endpoint, retries};
use object_store::StaticCredentialProvider;
use object_store::azure::{AzureAccessKey, AzureCredential, MicrosoftAzure, MicrosoftAzureBuilder};
use object_store::client::HttpClient;
use std::path::Path;
use std::sync::Arc;

/// The settings of a container.
pub(crate) struct Container<'a> {
    pub(crate) name: &'a str,
    pub(crate) account: &'a str,
    pub(crate) endpoint: Endpoint,
    /// Without a file, the key is in the environment.
    pub(crate) credentials_file: Option<&'a Path>,
}

impl Container<'_> {
    pub(crate) fn connect(
        &self,
        transport: &HttpClient,
        environment: Environment,
    ) -> Result<MicrosoftAzure, SettingsError> {
        let key =
            Values::load(self.credentials_file, environment)?.required("azure_storage_key")?;
        // The decoder's error would quote a part of the key.
        let key = AzureAccessKey::try_new(&key)
            .map_err(|_| invalid("azure_storage_key is not valid Base64"))?;
        MicrosoftAzureBuilder::new()
            .with_account(self.account)
            .with_container_name(self.name)
            .with_endpoint(self.endpoint.as_str().to_owned())
            .with_credentials(Arc::new(StaticCredentialProvider::new(
                AzureCredential::AccessKey(key),
            )))
            .with_retry(retries())
            .with_http_connector(Connector {
                transport: transport.clone(),
                allowed: self.endpoint.clone(),
            })
            .build()
            .map_err(invalid)
    }
}
