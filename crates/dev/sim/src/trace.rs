//! The trace of a run: a rolling hash over the times of its events and the order of its tasks. The text of an event
//! is formatted only if a sink receives it.

use std::fmt;

/// A callback that receives the lines of a trace.
pub type TraceSink = Box<dyn FnMut(&str) + Send>;

/// The rolling hash, with an optional sink for the lines.
#[derive(Default)]
pub struct Trace {
    hash: u64,
    events: u64,
    sink: Option<TraceSink>,
}

impl fmt::Debug for Trace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Trace({:016x})", self.hash)
    }
}

impl Trace {
    /// Returns an empty trace.
    pub fn new(sink: Option<TraceSink>) -> Self {
        Self {
            hash: 0xcbf2_9ce4_8422_2325,
            events: 0,
            sink,
        }
    }

    /// Returns the hash of all events so far.
    pub const fn hash(&self) -> u64 {
        self.hash
    }

    /// Returns the number of events so far, not counting calls of `mix`.
    pub const fn events(&self) -> u64 {
        self.events
    }

    /// Records an event in the trace.
    pub fn note(&mut self, now_micros: u64, event: fmt::Arguments<'_>) {
        self.events += 1;
        self.mix(now_micros);
        if let Some(sink) = &mut self.sink {
            sink(&format!(
                "{:>4}.{:06} {event}",
                now_micros / 1_000_000,
                now_micros % 1_000_000
            ));
        }
    }

    /// Adds a number to the hash without emitting a line.
    pub const fn mix(&mut self, number: u64) {
        self.hash = (self.hash ^ number).wrapping_mul(0x0000_0100_0000_01b3);
        self.hash ^= self.hash >> 29;
    }
}

/// Continues the FNV-1a hash `hash` over `bytes`.
pub fn hash_bytes(mut hash: u64, bytes: &[u8]) -> u64 {
    for byte in bytes {
        hash = (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
    }
    hash
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hash_of(events: &[(u64, &str)], sink: Option<TraceSink>) -> u64 {
        let mut trace = Trace::new(sink);
        for (now, event) in events {
            trace.note(*now, format_args!("{event}"));
        }
        trace.hash()
    }

    #[test]
    fn hash_depends_on_time_and_order_but_not_on_the_sink() {
        let base = hash_of(&[(1, "a"), (2, "b")], None);
        assert_eq!(base, hash_of(&[(1, "a"), (2, "b")], Some(Box::new(|_| {}))));
        assert_ne!(base, hash_of(&[(2, "b"), (1, "a")], None));
        assert_ne!(base, hash_of(&[(1, "a"), (3, "b")], None));
    }
}
