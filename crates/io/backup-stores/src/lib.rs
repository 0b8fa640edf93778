//! The stores of backup repositories: a directory, an S3 bucket or an Azure container, through the `object_store` crate.
//!
//! Requests run on threads of their own, because TLS and signatures over large objects would delay client requests.

mod adapter;
mod azure;
mod credentials;
mod directory;
mod error;
mod http;
mod link;
mod renewal;
mod s3;
mod settings;
#[cfg(test)]
mod tests;
mod transport;

pub use error::SettingsError;
pub use settings::RepositorySettings;
