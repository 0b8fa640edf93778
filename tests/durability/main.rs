//! Durability tests: acknowledged writes survive crashes and disk faults.

mod bad_disks;
mod batches;
mod clean_stop;
mod clock;
mod corruption;
mod failing_log;
mod fencing;
mod foreign_files;
mod forks;
mod keyed_counters;
mod kill;
mod quota;
mod stalled_disk;
mod truncate;
mod undecided_lwts;
