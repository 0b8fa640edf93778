//! The membership layer: the metadata log, gossip, readiness and departure from the cluster.

pub(crate) mod departure;
pub(crate) mod gossip;
pub(crate) mod metadata_log;
pub(crate) mod patterns;
pub(crate) mod readiness;
mod settings;
