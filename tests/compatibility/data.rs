//! Opens data directories that were written by each released format. See `README.md` for the fixtures.

mod blobs;
mod fixture;
mod newer_format;
mod single_node;
mod snapshots;
mod three_nodes;
mod transcript;
mod upgrade;
