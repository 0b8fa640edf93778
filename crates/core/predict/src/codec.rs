//! Encodes sample queries and their replies for internode messages. Numbers are big-endian.
//!
//! ```text
//! query  = window_millis:u64 limit:u32 table:u128*
//! reply  = (table:u128 writes:list reads:list)*
//! list   = count:u32 sample*
//! sample = token:i64 level:u16 weight:f64 count:u16 (host:u128 micros:u32)*
//! ```

use crate::{Sample, SampleQuery, SamplesByTable, TableSamples};
use bytes::{Buf, BufMut, Bytes, TryGetError};
use quorate_types::{ConsistencyLevel, HostId, TableId, Token};
use smallvec::SmallVec;
use std::collections::BTreeSet;
use std::time::Duration;
use uuid::Uuid;

/// A message is truncated or contains an invalid value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a message with request samples is corrupt")]
pub struct CorruptSamples;

impl From<TryGetError> for CorruptSamples {
    fn from(_: TryGetError) -> Self {
        Self
    }
}

impl SampleQuery {
    /// Encodes the query.
    pub fn encode(&self) -> Bytes {
        let mut output = Vec::<u8>::new();
        output.put_u64(u64::try_from(self.window.as_millis()).unwrap_or(u64::MAX));
        output.put_u32(self.limit);
        for table in &self.tables {
            output.put_u128(table.0.as_u128());
        }
        output.into()
    }

    /// Decodes a query.
    pub fn decode(mut input: &[u8]) -> Result<Self, CorruptSamples> {
        let window = Duration::from_millis(input.try_get_u64()?);
        let limit = input.try_get_u32()?;
        let mut tables = BTreeSet::new();
        while !input.is_empty() {
            tables.insert(TableId(Uuid::from_u128(input.try_get_u128()?)));
        }
        Ok(Self {
            tables,
            window,
            limit,
        })
    }
}

/// Encodes the samples of one coordinator.
pub fn encode_samples(tables: &SamplesByTable) -> Bytes {
    let mut output = Vec::<u8>::new();
    for (table, samples) in tables {
        output.put_u128(table.0.as_u128());
        encode_list(&samples.writes, &mut output);
        encode_list(&samples.reads, &mut output);
    }
    output.into()
}

fn encode_list(samples: &[Sample], output: &mut Vec<u8>) {
    output.put_u32(samples.len() as u32);
    for sample in samples {
        output.put_i64(sample.token.value());
        output.put_u16(sample.level.code());
        output.put_f64(sample.weight);
        output.put_u16(sample.replies.len() as u16);
        for (host, time) in &sample.replies {
            output.put_u128(host.0.as_u128());
            output.put_u32(*time);
        }
    }
}

/// Decodes the samples that `coordinator` sent.
pub fn decode_samples(
    coordinator: HostId,
    mut input: &[u8],
) -> Result<SamplesByTable, CorruptSamples> {
    let mut tables = SamplesByTable::new();
    while !input.is_empty() {
        let table = TableId(Uuid::from_u128(input.try_get_u128()?));
        let writes = decode_list(coordinator, &mut input)?;
        let reads = decode_list(coordinator, &mut input)?;
        tables.insert(table, TableSamples { writes, reads });
    }
    Ok(tables)
}

fn decode_list(coordinator: HostId, input: &mut &[u8]) -> Result<Vec<Sample>, CorruptSamples> {
    let mut samples = Vec::new();
    for _ in 0..input.try_get_u32()? {
        let token = Token::new(input.try_get_i64()?);
        let level =
            ConsistencyLevel::from_code(input.try_get_u16()?).map_err(|_| CorruptSamples)?;
        let weight = input.try_get_f64()?;
        if !(weight.is_finite() && weight > 0.0) {
            return Err(CorruptSamples);
        }
        let mut replies = SmallVec::new();
        for _ in 0..input.try_get_u16()? {
            replies.push((
                HostId(Uuid::from_u128(input.try_get_u128()?)),
                input.try_get_u32()?,
            ));
        }
        samples.push(Sample {
            coordinator,
            token,
            level,
            weight,
            replies,
        });
    }
    Ok(samples)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NEVER;
    use crate::tests::{host, sample, table_id};

    #[test]
    fn messages_round_trip_and_truncation_is_detected() {
        let query = SampleQuery {
            tables: [1, 2].map(table_id).into(),
            window: Duration::from_secs(7),
            limit: 9,
        };
        assert_eq!(
            SampleQuery::decode(&query.encode()[..20]),
            Err(CorruptSamples)
        );
        assert_eq!(SampleQuery::decode(&query.encode()), Ok(query));
        let samples = TableSamples {
            writes: vec![sample(&[1, 2, NEVER, 4]), sample(&[])],
            reads: vec![sample(&[5])],
        };
        let tables = SamplesByTable::from([(table_id(1), samples)]);
        let encoded = encode_samples(&tables);
        assert_eq!(decode_samples(host(1), &encoded), Ok(tables));
        for length in 1..encoded.len() {
            assert_eq!(
                decode_samples(host(1), &encoded[..length]),
                Err(CorruptSamples)
            );
        }
    }
}
