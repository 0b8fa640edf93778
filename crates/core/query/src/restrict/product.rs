//! Limits the size of the Cartesian product of IN lists. Without a limit, a few short lists could select
//! enough keys or rows to exhaust memory.

use crate::error::invalid;
use quorate_types::RequestError;

/// The maximum total size of the keys or rows that one statement selects.
const BYTES_MAX: usize = 16 << 20;
/// The memory overhead of each key or row.
const OVERHEAD_BYTES: usize = 64;

/// The size of a Cartesian product: the number of keys or rows, and the total size of their values.
#[derive(Debug, Clone, Copy)]
pub(crate) struct KeyProduct {
    count: usize,
    value_bytes: usize,
}

impl KeyProduct {
    /// The empty product: one key without components.
    pub(crate) const ONE: Self = Self {
        count: 1,
        value_bytes: 0,
    };

    /// Returns the memory of the product if each key or row takes `overhead` bytes in addition to its values.
    pub(crate) const fn bytes(self, overhead: usize) -> usize {
        self.value_bytes + self.count * overhead
    }

    /// Multiplies the product by a list of values, given by their sizes. Fails if it exceeds the limit.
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
        // A single key that is too long is rejected elsewhere, with its own message.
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
    fn in_list_sizes_multiply_up_to_the_limit() {
        let ten = || std::iter::repeat_n(4, 10);
        let named = KeyProduct::ONE
            .times(ten())
            .and_then(|named| named.times(ten()));
        let named = named.unwrap();
        assert_eq!((named.count, named.value_bytes), (100, 800));
        let thousand = || std::iter::repeat_n(4, 1_000);
        let refused = KeyProduct::ONE.times(thousand()).unwrap().times(thousand());
        assert_eq!(
            refused.unwrap_err().to_string(),
            "The IN restrictions select 1000000 keys or rows in combination, which is too many for one statement: split the statement"
        );
    }

    #[test]
    fn long_key_component_counts_once_per_combination() {
        let long = KeyProduct::ONE.times(std::iter::once(60_000)).unwrap();
        assert!(long.times(std::iter::repeat_n(4, 100)).is_ok());
        assert!(long.times(std::iter::repeat_n(4, 10_000)).is_err());
    }
}
