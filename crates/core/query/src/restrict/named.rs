//! How much a WHERE names with several INs: each list repeats what all others say, so that without a
//! limit a few short ones would fill the memory.

use crate::error::invalid;
use quorate_types::RequestError;

/// What all keys or rows that one statement names may take.
const BYTES_MAX: usize = 16 << 20;
/// What each of them takes beside its values.
const OVERHEAD_BYTES: usize = 64;

/// Keys or rows, and the bytes of their values.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Named {
    count: usize,
    value_bytes: usize,
}

impl Named {
    /// One, of which no value is known yet.
    pub(crate) const ONE: Self = Self {
        count: 1,
        value_bytes: 0,
    };

    /// Each of them with each of these values, told by their bytes.
    pub(crate) fn times(self, values: impl Iterator<Item = usize>) -> Result<Self, RequestError> {
        let (mut count, mut value_bytes) = (0_usize, 0_usize);
        for bytes in values {
            count += 1;
            value_bytes = value_bytes.saturating_add(bytes);
        }
        let repeated = self.value_bytes.saturating_mul(count);
        let named = Self {
            count: self.count.saturating_mul(count),
            value_bytes: repeated.saturating_add(value_bytes.saturating_mul(self.count)),
        };
        let overhead = named.count.saturating_mul(OVERHEAD_BYTES);
        // One key that is too long has a refusal of its own.
        if named.count > 1 && named.value_bytes.saturating_add(overhead) > BYTES_MAX {
            return Err(invalid(format!(
                "The IN restrictions select {} keys or rows in combination, which is too many for one statement: split the statement",
                named.count
            )));
        }
        Ok(named)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_multiply() {
        let ten = || std::iter::repeat_n(4, 10);
        let named = Named::ONE.times(ten()).and_then(|named| named.times(ten()));
        let named = named.unwrap();
        assert_eq!((named.count, named.value_bytes), (100, 800));
        let thousand = || std::iter::repeat_n(4, 1_000);
        let refused = Named::ONE.times(thousand()).unwrap().times(thousand());
        assert_eq!(
            refused.unwrap_err().to_string(),
            "The IN restrictions select 1000000 keys or rows in combination, which is too many for one statement: split the statement"
        );
    }

    #[test]
    fn a_long_value_counts_with_each_that_follows_it() {
        let long = Named::ONE.times(std::iter::once(60_000)).unwrap();
        assert!(long.times(std::iter::repeat_n(4, 100)).is_ok());
        assert!(long.times(std::iter::repeat_n(4, 10_000)).is_err());
    }
}
