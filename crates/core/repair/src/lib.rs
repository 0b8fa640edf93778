//! Repair watermarks.

mod watermarks;

pub use watermarks::{RepairWatermark, RepairWatermarks};
