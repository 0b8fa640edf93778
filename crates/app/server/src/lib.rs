//! The server process: its settings, the production implementation of `World`, and the commands that read the
//! settings. Start reading at [`serve`].
//!
//! The node's generic code is instantiated here, which makes this the slowest crate to compile. Two rules keep it from
//! being compiled again after every commit or change to a client:
//!
//! * A public function that reaches the node is not generic, `async` or `#[inline]`. The body of such a function is
//!   compiled in the crate that calls it.
//! * The crate does not embed the commit, and does not depend on the command-line clients.

mod addresses;
mod budget;
pub mod check_config;
mod data_directory;
mod disk_advice;
mod disk_id;
mod first_start;
#[cfg(test)]
mod generated;
mod keyring;
mod limits;
mod logs;
mod memory_guard;
mod metadata_renewal;
mod monitor;
mod monitoring;
mod permissions;
mod request_timer;
pub mod serve;
mod settings;
mod signals;
mod stalled_exit;
pub mod status;
mod systemd;
mod telemetry;
mod threads;
mod token_keys;
pub mod verify_backup;
mod world;

pub use permissions::LOST_AND_FOUND;
pub use settings::{DOCUMENTED, Settings};

/// The allocator of the whole program. In this crate, the compiler can inline it into the node's code.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;
