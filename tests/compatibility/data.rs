//! Opens data directories that were written by each released format. See `README.md` for the fixtures.

mod blobs;
mod changes;
mod clock;
mod feeds;
mod fixture;
mod locks;
mod newer_format;
mod single_node;
mod snapshots;
mod three_nodes;
mod transactions;
mod transcript;
mod upgrade;
