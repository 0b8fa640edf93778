//! Reads the footer of a file. Statistics, indexes and fields of unexpected types are skipped.

use crate::compression::Codec;
use crate::schema_check::read_schema;
use crate::thrift::{BINARY, I32, I64, Input, LIST, STRUCT};
use crate::{Error, arrow, calendar, checksum, pandas};
use parquet::schema::types::SchemaDescPtr;
use std::collections::BTreeMap;
use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;

pub(crate) const FOOTER_BYTES_MAX: usize = 128 << 20;

/// The maximum number of row groups and column chunks together.
pub(crate) const CHUNKS_MAX: usize = 2_000_000;

/// The pages of one leaf in one row group.
pub(crate) struct Chunk {
    pub(crate) codec: Codec,
    pub(crate) bytes: Range<u64>,
}

pub(crate) struct RowGroup {
    /// The indexes of its rows in the file.
    pub(crate) rows: Range<u64>,
    pub(crate) chunks: Vec<Chunk>,
}

pub(crate) struct Footer<'b> {
    pub(crate) schema: SchemaDescPtr,
    pub(crate) groups: Vec<RowGroup>,
    pub(crate) created_by: &'b [u8],
    /// The key-value metadata that this crate interprets.
    pub(crate) metadata: BTreeMap<&'static str, &'b [u8]>,
}

/// Returns the bytes of the footer.
pub(crate) fn load(file: &File) -> Result<Vec<u8>, Error> {
    let end = file
        .metadata()?
        .len()
        .checked_sub(8)
        .ok_or_else(Error::malformed)?;
    let mut length = [0; 4];
    file.read_exact_at(&mut length, end)?;
    let length = u32::from_le_bytes(length);
    let start = end
        .checked_sub(length.into())
        .ok_or_else(Error::malformed)?;
    if length as usize > FOOTER_BYTES_MAX {
        return Err(Error::too_large("the footer", FOOTER_BYTES_MAX));
    }
    let mut bytes = vec![0; length as usize];
    file.read_exact_at(&mut bytes, start)?;
    Ok(bytes)
}

impl<'b> Footer<'b> {
    pub(crate) fn parse(bytes: &'b [u8]) -> Result<Self, Error> {
        let mut schema = None;
        let mut rows: Option<u64> = None;
        let mut groups = None;
        let mut created_by: &[u8] = &[];
        let mut metadata = BTreeMap::new();
        Input(bytes).fields(|input, id, kind| {
            match (id, kind) {
                (2, LIST) if schema.is_none() => schema = Some(read_schema(input)?),
                (3, I64) => rows = Some(input.integer()?),
                (4, LIST) => groups = Some(read_groups(input)?),
                (5, LIST) => metadata = read_metadata(input)?,
                (6, BINARY) => created_by = input.binary()?,
                _ => input.skip(kind)?,
            }
            Ok(())
        })?;
        let (Some(schema), Some(rows), Some(groups)) = (schema, rows, groups) else {
            return Err(Error::malformed());
        };
        // Some writers leave the total at zero.
        if rows != 0 && groups.last().map(|group| group.rows.end) != Some(rows) {
            return Err(Error::corrupt(
                "the row counts in its footer are inconsistent",
            ));
        }
        if groups
            .iter()
            .any(|group| group.chunks.len() != schema.num_columns())
        {
            return Err(Error::corrupt("a row group does not match the schema"));
        }
        Ok(Self {
            schema,
            groups,
            created_by,
            metadata,
        })
    }
}

fn read_groups(input: &mut Input<'_>) -> Result<Vec<RowGroup>, Error> {
    let mut total = 0;
    let mut read_count = |input: &mut Input<'_>| {
        let count = input.structs()?;
        total += count;
        if total > CHUNKS_MAX {
            return Err(Error(format!(
                "the file has more than {CHUNKS_MAX} row groups and column chunks"
            )));
        }
        Ok(count)
    };
    let mut groups = Vec::new();
    let mut start = 0_u64;
    for _ in 0..read_count(input)? {
        let mut end = None;
        let mut chunks = Vec::new();
        input.fields(|input, id, kind| {
            match (id, kind) {
                (1, LIST) => {
                    for _ in 0..read_count(input)? {
                        chunks.push(read_chunk(input)?);
                    }
                }
                (3, I64) => end = start.checked_add(input.integer()?),
                _ => input.skip(kind)?,
            }
            Ok(())
        })?;
        let end = end.ok_or_else(Error::malformed)?;
        groups.push(RowGroup {
            rows: start..end,
            chunks,
        });
        start = end;
    }
    Ok(groups)
}

fn read_chunk(input: &mut Input<'_>) -> Result<Chunk, Error> {
    let mut chunk = None;
    input.fields(|input, id, kind| {
        match (id, kind) {
            (3, STRUCT) => chunk = Some(read_chunk_metadata(input)?),
            _ => input.skip(kind)?,
        }
        Ok(())
    })?;
    chunk.ok_or_else(Error::malformed)
}

fn read_chunk_metadata(input: &mut Input<'_>) -> Result<Chunk, Error> {
    let mut codec = None;
    let mut length = 0_u64;
    let mut data = 0_i64;
    let mut dictionary = 0_i64;
    input.fields(|input, id, kind| {
        match (id, kind) {
            (4, I32) => codec = Codec::from_number(input.integer()?),
            (7, I64) => length = input.integer()?,
            (9, I64) => data = input.integer()?,
            (11, I64) => dictionary = input.integer()?,
            _ => input.skip(kind)?,
        }
        Ok(())
    })?;
    // Some writers give the offset zero to a page that does not exist.
    let offsets = [data, dictionary].into_iter().filter(|offset| *offset > 0);
    let start = offsets.min().unwrap_or(0).unsigned_abs();
    Ok(Chunk {
        codec: codec.ok_or_else(Error::malformed)?,
        bytes: start..start + length,
    })
}

fn read_metadata<'b>(input: &mut Input<'b>) -> Result<BTreeMap<&'static str, &'b [u8]>, Error> {
    let mut metadata = BTreeMap::new();
    for _ in 0..input.structs()? {
        let mut key: &[u8] = &[];
        let mut value: &[u8] = &[];
        input.fields(|input, id, kind| {
            match (id, kind) {
                (1, BINARY) => key = input.binary()?,
                (2, BINARY) => value = input.binary()?,
                _ => input.skip(kind)?,
            }
            Ok(())
        })?;
        for name in [arrow::KEY, checksum::KEY, pandas::KEY]
            .into_iter()
            .chain(calendar::KEYS)
        {
            if name.as_bytes() == key {
                metadata.insert(name, value);
            }
        }
    }
    Ok(metadata)
}
