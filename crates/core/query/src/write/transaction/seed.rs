//! Derives the results of `uuid()`, `now()` and `current_timestamp()` from a transaction's seed, so that every node and
//! every evaluation gets the same keys and values.
//!
//! Each part of the transaction numbers its calls from zero. A part evaluates its partition key first and its clustering
//! key next, both when it is bound and when it is evaluated.

use crate::digest::murmur3;
use crate::term::Context;
use crate::write::batch::with_values;
use uuid::{Builder, Uuid};

/// The parts of a transaction that call functions.
#[derive(Debug, Clone, Copy)]
pub(super) enum Caller {
    /// The query with this index.
    Select(usize),
    Conditions,
    Result,
    /// The write with this index.
    Statement(usize),
}

/// A unique time UUID.
#[derive(Debug, Clone, Copy)]
pub(super) struct Seed(pub(super) Uuid);

impl Seed {
    /// Calls `act` with a copy of `context` that has no values, and takes its UUIDs and its time from the seed.
    pub(super) fn run<T>(
        self,
        caller: Caller,
        context: &mut Context<'_>,
        act: impl FnOnce(&mut Context<'_>) -> T,
    ) -> T {
        let (kind, index) = match caller {
            Caller::Select(index) => (0, index as u64),
            Caller::Conditions => (1, 0),
            Caller::Result => (2, 0),
            Caller::Statement(index) => (3, index as u64),
        };
        let (mut random_calls, mut timed_calls) = (0, 0);
        let mut uuids = || {
            random_calls += 1;
            let bits = self.hash([0, kind, index, random_calls]);
            Builder::from_random_bytes(bits.to_be_bytes()).into_uuid()
        };
        let mut time_uuids = || {
            timed_calls += 1;
            self.time_uuid(kind, index, timed_calls)
        };
        let (secs, nanos) = self.0.get_timestamp().map_or((0, 0), |time| time.to_unix());
        act(&mut Context {
            uuids: &mut uuids,
            time_uuids: &mut time_uuids,
            now_millis: secs as i64 * 1_000 + i64::from(nanos / 1_000_000),
            ..with_values(context, &[])
        })
    }

    /// Returns a UUID with the time of the seed. Those of the writes ascend with the statement and the call.
    fn time_uuid(self, kind: u64, index: u64, call: u64) -> Uuid {
        /// Marks the node field as random instead of a MAC address.
        const MULTICAST: u64 = 1 << 40;
        const VARIANT: u64 = 0b10 << 62;
        let random = self.hash([1, kind, index >> 16, call >> 16]) as u64 >> 34 << 32;
        // Time UUIDs sort by signed bytes.
        let number = ((index & 0xffff) << 16 | call & 0xffff) ^ 0x8080_8080;
        Uuid::from_u64_pair(
            self.0.as_u64_pair().0,
            VARIANT | MULTICAST | random | number,
        )
    }

    fn hash(self, numbers: [u64; 4]) -> u128 {
        let mut input = self.0.as_bytes().to_vec();
        input.extend(numbers.into_iter().flat_map(u64::to_be_bytes));
        murmur3(&input)
    }
}
