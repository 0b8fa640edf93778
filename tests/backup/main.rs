//! Tests of snapshots, backups and restores on real nodes.

#[cfg(target_arch = "x86_64")]
mod architectures;
mod archive_gaps;
mod backups;
mod changes;
mod choice;
mod damage;
mod datacenters;
mod encryption_at_rest;
mod keys;
mod large_schema;
mod majority;
mod model;
mod point_in_time;
mod purged_tombstones;
mod repository;
mod restored_logins;
mod restored_schema;
mod s3;
mod shop;
mod snapshots;
mod stores;
mod timelines;
mod transactions;
mod under_load;
