//! The promise: what was acknowledged is there, whatever befell the processes.

mod batches;
mod clean_stop;
mod damage;
mod failing_log;
mod fencing;
mod kill;
mod stalled_disk;
mod truncate;
