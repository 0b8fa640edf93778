//! The stored form of a file's garbage statistics. See `docs/formats/garbage-summary.md`.

use super::histogram::{Bin, Histogram};
use super::samples::Sample;
use super::{Deletions, GarbageSummary, Samples};
use bytes::{Buf, BufMut, TryGetError};
use quorate_types::{Token, TokenRange};

impl GarbageSummary {
    /// Encodes the summary and the samples of a file.
    pub fn encode(&self, samples: &Samples) -> Vec<u8> {
        let mut out = Vec::new();
        out.put_u64(self.bytes);
        put_span(&mut out, self.tokens);
        put_span(&mut out, self.garbage_tokens);
        out.put_u64(self.deletions.covering);
        out.put_u64(self.deletions.rows);
        put_span(&mut out, self.deletions.tokens);
        for histogram in [&self.values, &self.tombstones, &self.paxos_states] {
            out.put_u16(histogram.0.len() as u16);
            for bin in &histogram.0 {
                out.put_u32(bin.expiry_secs);
                out.put_u32(bin.cutoff_secs);
                out.put_u64(bin.bytes);
            }
        }
        out.put_u16(samples.0.len() as u16);
        for sample in &samples.0 {
            out.put_u32(u32::try_from(sample.bytes).unwrap_or(u32::MAX));
            out.put_u16(sample.key.len() as u16);
            out.put_slice(&sample.key);
        }
        out
    }

    /// Decodes the result of [`Self::encode`]. Returns `None` if it is incomplete.
    pub fn decode(mut bytes: &[u8]) -> Option<(Self, Samples)> {
        Some((summary(&mut bytes).ok()?, samples(&mut bytes).ok()?))
    }
}

fn put_span(out: &mut Vec<u8>, span: Option<TokenRange>) {
    out.put_i64(span.map_or(0, TokenRange::start));
    out.put_i64(span.map_or(0, |span| span.end().value()));
}

fn summary(input: &mut &[u8]) -> Result<GarbageSummary, TryGetError> {
    Ok(GarbageSummary {
        bytes: input.try_get_u64()?,
        tokens: span(input)?,
        garbage_tokens: span(input)?,
        deletions: Deletions {
            covering: input.try_get_u64()?,
            rows: input.try_get_u64()?,
            tokens: span(input)?,
        },
        values: histogram(input)?,
        tombstones: histogram(input)?,
        paxos_states: histogram(input)?,
    })
}

fn span(input: &mut &[u8]) -> Result<Option<TokenRange>, TryGetError> {
    Ok(TokenRange::new(
        input.try_get_i64()?,
        Token::new(input.try_get_i64()?),
    ))
}

fn histogram(input: &mut &[u8]) -> Result<Histogram, TryGetError> {
    let count = usize::from(input.try_get_u16()?);
    let mut bins = Vec::with_capacity(count);
    for _ in 0..count {
        bins.push(Bin {
            expiry_secs: input.try_get_u32()?,
            cutoff_secs: input.try_get_u32()?,
            bytes: input.try_get_u64()?,
        });
    }
    Ok(Histogram(bins))
}

fn samples(input: &mut &[u8]) -> Result<Samples, TryGetError> {
    let mut samples = Vec::new();
    for _ in 0..input.try_get_u16()? {
        let bytes = u64::from(input.try_get_u32()?);
        let mut key = vec![0; usize::from(input.try_get_u16()?)];
        input.try_copy_to_slice(&mut key)?;
        samples.push(Sample { key, bytes });
    }
    Ok(Samples(samples))
}
