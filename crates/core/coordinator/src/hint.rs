//! Hinted handoff policy: whether to store a hint for a write that a replica missed, and when the hint expires.

use std::time::Duration;

/// The settings that limit the storing of hints.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HintPolicy {
    /// If false, replicas that missed writes depend on read repair and anti-entropy repair.
    pub enabled: bool,
    /// A node down for longer gets no more hints: it must be repaired.
    pub window: Duration,
    /// The maximum size of the hints for one node, in bytes.
    pub bytes_per_host_max: u64,
}

/// The reason that no hint was stored. The replica then lacks the write until its range is repaired.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HintRefusal {
    /// Hinted handoff is off.
    Disabled,
    /// The node has been down for longer than the window.
    WindowOver,
    /// The node's hints have reached the size limit.
    Full,
}

impl HintPolicy {
    /// Checks whether a hint may be stored for a node that has been down for `down_for` (zero if it is up but slow)
    /// and has `bytes` of stored hints. The age of those hints is irrelevant: a hint that the node rejects can
    /// remain long after the node has returned.
    ///
    /// # Errors
    /// Returns the reason that the hint must not be stored.
    pub fn check(&self, down_for: Duration, bytes: u64) -> Result<(), HintRefusal> {
        if !self.enabled {
            Err(HintRefusal::Disabled)
        } else if down_for > self.window {
            Err(HintRefusal::WindowOver)
        } else if bytes >= self.bytes_per_host_max {
            Err(HintRefusal::Full)
        } else {
            Ok(())
        }
    }
}

/// Returns whether a write made at `created_millis` is older than the table's `gc_grace_seconds`. Tombstones that
/// cover the write may have been purged by now, so delivering it could resurrect deleted rows.
pub const fn is_past_gc_grace(created_millis: u64, gc_grace_secs: u32, now_millis: u64) -> bool {
    created_millis.saturating_add(gc_grace_secs as u64 * 1_000) <= now_millis
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_hours(1);

    fn policy() -> HintPolicy {
        HintPolicy {
            enabled: true,
            window: 3 * HOUR,
            bytes_per_host_max: 1000,
        }
    }

    #[test]
    fn hint_is_refused_after_downtime_exceeds_window() {
        assert_eq!(policy().check(3 * HOUR, 0), Ok(()));
        assert_eq!(policy().check(4 * HOUR, 0), Err(HintRefusal::WindowOver));
    }

    #[test]
    fn hint_is_refused_when_full_or_disabled() {
        assert_eq!(policy().check(HOUR, 1000), Err(HintRefusal::Full));
        let off = HintPolicy {
            enabled: false,
            ..policy()
        };
        assert_eq!(off.check(HOUR, 0), Err(HintRefusal::Disabled));
    }

    #[test]
    fn hint_expires_after_gc_grace() {
        assert!(!is_past_gc_grace(5_000, 10, 14_999));
        assert!(is_past_gc_grace(5_000, 10, 15_000));
        assert!(is_past_gc_grace(5_000, 0, 5_000));
        assert!(!is_past_gc_grace(u64::MAX, 10, 15_000));
    }
}
