//! Features built on reads and writes: LWTs, counters, views, repair, range movement, recovery,
//! catching up, backups, tombstone GC, barriers, verification and diagnostics.

pub(crate) mod backup;
pub(crate) mod barriers;
pub(crate) mod catch_up;
pub(crate) mod counters;
pub(crate) mod feed;
pub(crate) mod lwt;
pub(crate) mod movement;
pub(crate) mod movement_progress;
pub(crate) mod prepared;
pub(crate) mod recovery;
pub(crate) mod repair;
pub(crate) mod reports;
pub(crate) mod request_monitor;
pub(crate) mod tombstone_gc;
pub(crate) mod transactions;
pub(crate) mod verify;
pub(crate) mod views;
