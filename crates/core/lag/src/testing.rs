//! Constructors for unit tests.

use quorate_types::{HostId, TableId, Token, TokenRange};
use uuid::Uuid;

pub(crate) const fn host(number: u128) -> HostId {
    HostId(Uuid::from_u128(number))
}

pub(crate) const fn table(number: u128) -> TableId {
    TableId(Uuid::from_u128(number))
}

pub(crate) fn range(start: i64, end: i64) -> TokenRange {
    TokenRange::new(start, Token::new(end)).unwrap()
}
