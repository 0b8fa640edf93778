//! The sort keys of `uuid` and `timeuuid` values, as integers.

/// The key that a uuid sorts by: version; then, for version 1, time, else the other high bits;
/// then the low bits.
pub(crate) fn uuid_sort_key(uuid: &[u8]) -> u128 {
    let (high, low) = halves(uuid);
    let version = (high >> 12) & 0xF;
    let high = if version == 1 {
        time_first(high)
    } else {
        (version << 60) | ((high >> 4) & 0x0FFF_FFFF_FFFF_F000) | (high & 0xFFF)
    };
    (u128::from(high) << 64) | u128::from(low)
}

pub(crate) fn uuid_from_sort_key(key: u128) -> [u8; 16] {
    let (high, low) = ((key >> 64) as u64, key as u64);
    let version = high >> 60;
    let high = if version == 1 {
        time_last(high)
    } else {
        ((high & 0x0FFF_FFFF_FFFF_F000) << 4) | (version << 12) | (high & 0xFFF)
    };
    ((u128::from(high) << 64) | u128::from(low)).to_be_bytes()
}

/// Each low byte of a timeuuid compares as a signed one.
const SIGNED_LOW_BYTES: u64 = 0x8080_8080_8080_8080;

/// The key that a timeuuid sorts by: version and time, then the low bytes, each signed.
pub(crate) fn timeuuid_sort_key(uuid: &[u8]) -> u128 {
    let (high, low) = halves(uuid);
    (u128::from(time_first(high)) << 64) | u128::from(low ^ SIGNED_LOW_BYTES)
}

pub(crate) fn timeuuid_from_sort_key(key: u128) -> [u8; 16] {
    let (high, low) = ((key >> 64) as u64, key as u64);
    let uuid = (u128::from(time_last(high)) << 64) | u128::from(low ^ SIGNED_LOW_BYTES);
    uuid.to_be_bytes()
}

fn halves(uuid: &[u8]) -> (u64, u64) {
    let uuid = u128::from_be_bytes(uuid.try_into().expect("the length was checked"));
    ((uuid >> 64) as u64, uuid as u64)
}

/// Reorders the high half of a version 1 UUID from low(32), mid(16), version and high(16) to
/// version and high, mid, low.
const fn time_first(high: u64) -> u64 {
    (high << 48) | ((high << 16) & 0xFFFF_0000_0000) | (high >> 32)
}

/// Undoes [`time_first`].
const fn time_last(key: u64) -> u64 {
    (key << 32) | ((key >> 16) & 0xFFFF_0000) | (key >> 48)
}
