//! Tests of snapshots, backups and restores on real nodes.

mod backups;
mod point_in_time;
mod repository;
mod s3;
mod shop;
mod snapshots;
mod under_load;
