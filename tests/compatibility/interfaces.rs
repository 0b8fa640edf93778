//! Compares the public interfaces of this build with those of the latest release.
//!
//! Each interface is described as a set of one-line facts, extracted from a running `quorate`
//! program. A test fails when a fact of the release is missing. See `interfaces/README.md`.

mod admin_json;
mod admin_mock;
mod baseline;
mod changes_json;
mod cli;
mod dev;
mod driver;
mod http;
mod import_json;
mod json;
mod json_shape;
mod metrics;
mod old_grpc_client;
mod protos;
mod reports;
mod settings;
