//! Encodes rows as a Parquet file. The caller writes the returned bytes to a file or a pipe.

use crate::Error;
use crate::checksum::{CREATOR, Checksum, JSON_BYTES_MAX, to_metadata};
use crate::datum::ROW_VALUES_MAX;
use crate::footer::{CHUNKS_MAX, FOOTER_BYTES_MAX};
use crate::leaf_buffer::{LeafBuffer, Levels, append};
use crate::leaf_reader::ROW_BYTES_MAX;
use crate::schema::{file_schema, leaf_count};
use bytes::Bytes;
use parquet::basic::Compression;
use parquet::file::metadata::KeyValue;
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::writer::SerializedFileWriter;
use quorate_value::CqlType;
use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;

/// The size of the buffered values at which a row group ends.
const ROW_GROUP_BYTES: usize = 32 << 20;

/// The metadata key of a JSON object with the CQL type of each column.
const TYPES_KEY: &str = "quorate.cql_types";

struct Column {
    name: String,
    cql_type: CqlType,
    leaves: Vec<LeafBuffer>,
    empty_values: u64,
}

/// The encoder of one file. It must not be used after an error.
pub struct Writer {
    file: SerializedFileWriter<Vec<u8>>,
    columns: Vec<Column>,
    checksums: Vec<Checksum>,
    has_large_row: bool,
}

/// The end of a file.
pub struct Ending {
    /// The last bytes.
    pub bytes: Vec<u8>,
    /// The part of the file that is near or above a limit of [`Reader`](crate::Reader). Other programs may read it.
    pub oversized: Option<&'static str>,
}

impl Writer {
    /// Starts a file with these column names and types.
    pub fn new(columns: Vec<(String, CqlType)>) -> Result<Self, Error> {
        let types: BTreeMap<_, _> = columns
            .iter()
            .map(|(name, of)| (name, of.to_string()))
            .collect();
        let types = KeyValue::new(TYPES_KEY.to_owned(), serde_json::to_string(&types).ok());
        // Page indexes would stay in memory until the end of the file.
        let properties = WriterProperties::builder()
            .set_created_by(format!(
                "{CREATOR} {} (build parquet-rs)",
                env!("CARGO_PKG_VERSION")
            ))
            .set_compression(Compression::SNAPPY)
            .set_statistics_enabled(EnabledStatistics::Chunk)
            .set_offset_index_disabled(true)
            .set_key_value_metadata(Some(vec![types]))
            .build();
        let file =
            SerializedFileWriter::new(Vec::new(), file_schema(&columns)?, Arc::new(properties))?;
        let columns = columns.into_iter().map(|(name, cql_type)| Column {
            leaves: (0..leaf_count(&cql_type))
                .map(|_| LeafBuffer::default())
                .collect(),
            name,
            cql_type,
            empty_values: 0,
        });
        Ok(Self {
            file,
            columns: columns.collect(),
            checksums: Vec::new(),
            has_large_row: false,
        })
    }

    /// Adds a row, given as the wire bytes of each column. Returns the next bytes of the file, which
    /// are empty unless the row completes a row group.
    pub fn write(&mut self, row: &[Option<Bytes>]) -> Result<Vec<u8>, Error> {
        let bytes_before = self.buffered_bytes();
        let entries_before = self.buffered_entries();
        for (column, wire) in self.columns.iter_mut().zip(row) {
            let value = (&column.cql_type, wire.as_deref());
            let appended = append(&mut column.leaves, value, Levels::default());
            column.empty_values += appended.map_err(|error| error.in_column(&column.name))?;
        }
        let bytes = self.buffered_bytes();
        // The reader also counts the collections and tuples around the entries.
        self.has_large_row |= bytes - bytes_before > ROW_BYTES_MAX
            || self.buffered_entries() - entries_before > ROW_VALUES_MAX / 2;
        if bytes < ROW_GROUP_BYTES {
            return Ok(Vec::new());
        }
        self.end_row_group()
    }

    /// Returns the columns in which empty values, such as `blob_as_int(0x)`, were written as null,
    /// each with the number of those values.
    pub fn empty_values(&self) -> impl Iterator<Item = (&str, u64)> {
        let columns = self.columns.iter().filter(|column| column.empty_values > 0);
        columns.map(|column| (column.name.as_str(), column.empty_values))
    }

    /// Returns the last bytes of the file.
    pub fn finish(mut self) -> Result<Ending, Error> {
        let mut bytes = if self.buffered_bytes() > 0 {
            self.end_row_group()?
        } else {
            Vec::new()
        };
        let checksums = to_metadata(&self.checksums);
        let checksum_bytes = checksums.value.as_ref().map_or(0, String::len);
        let chunks = self.checksums.len() * (self.file.schema_descr().num_columns() + 1);
        self.file.append_key_value_metadata(checksums);
        let footer = self.file.into_inner()?;
        let oversized = if footer.len() > FOOTER_BYTES_MAX
            || chunks > CHUNKS_MAX
            || checksum_bytes > JSON_BYTES_MAX
        {
            Some("its footer")
        } else {
            self.has_large_row.then_some("a row")
        };
        bytes.extend(footer);
        Ok(Ending { bytes, oversized })
    }

    fn buffered_entries(&self) -> usize {
        self.columns
            .iter()
            .flat_map(|column| &column.leaves)
            .map(LeafBuffer::entries)
            .sum()
    }

    fn buffered_bytes(&self) -> usize {
        let leaves = self.columns.iter().flat_map(|column| &column.leaves);
        leaves.map(|leaf| leaf.bytes).sum()
    }

    pub(crate) fn end_row_group(&mut self) -> Result<Vec<u8>, Error> {
        let mut group = self.file.next_row_group()?;
        for leaf in self
            .columns
            .iter_mut()
            .flat_map(|column| &mut column.leaves)
        {
            let mut chunk = group
                .next_column()?
                .expect("the schema has a column for each leaf");
            take(leaf).write_to(chunk.untyped())?;
            chunk.close()?;
        }
        group.close()?;
        self.file.flush()?;
        let bytes = take(self.file.inner_mut());
        let end = self.file.bytes_written() as u64;
        self.checksums
            .push((end - bytes.len() as u64, end, crc32fast::hash(&bytes)));
        Ok(bytes)
    }
}
