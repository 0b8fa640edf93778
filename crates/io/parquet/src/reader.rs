//! Reads the rows of a Parquet file.

use crate::assembly::Node;
use crate::checksum::{Checksum, from_metadata, verify};
use crate::error::decoding;
use crate::leaf_reader::{LeafReader, RowStats};
use crate::{Datum, Error};
use parquet::basic::Compression;
use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::schema::types::TypePtr;
use std::fs::File;
use std::os::unix::fs::FileExt;

const MAGIC: [u8; 4] = *b"PAR1";
const ENCRYPTED_MAGIC: [u8; 4] = *b"PARE";

/// Returns whether a file begins like Parquet. This does not move its position, and is false for a pipe.
pub fn is_parquet(file: &File) -> bool {
    // The first field of a page header or footer distinguishes Parquet from text.
    bytes_at(file, 0) == Some(*b"PAR1\x15")
}

fn bytes_at<const N: usize>(file: &File, offset: u64) -> Option<[u8; N]> {
    let mut bytes = [0; N];
    file.read_exact_at(&mut bytes, offset).ok()?;
    Some(bytes)
}

fn check_magic(file: &File) -> Result<(), Error> {
    let metadata = file.metadata()?;
    let last = bytes_at::<4>(file, metadata.len().saturating_sub(4));
    Err(Error::new(match (bytes_at::<4>(file, 0), last) {
        (Some(MAGIC), Some(MAGIC)) => return Ok(()),
        (Some(MAGIC), _) => "the file is truncated: it does not end with a Parquet footer",
        (_, Some(ENCRYPTED_MAGIC)) => "encrypted Parquet files are not supported",
        _ if metadata.len() == 0 => "the file is empty",
        _ => "the file is not in Parquet format",
    }))
}

/// A selected column.
struct Column {
    name: String,
    node: Node,
    /// The numbers of its leaves in the file.
    indexes: Vec<usize>,
    leaves: Vec<LeafReader>,
    has_truncated: bool,
}

impl Column {
    fn read(&mut self, stats: &mut RowStats, ends_group: bool) -> Result<Datum, Error> {
        for leaf in &mut self.leaves {
            leaf.advance(Some(stats))?;
        }
        self.has_truncated |= std::mem::take(&mut stats.has_truncated);
        let datum = self
            .node
            .assemble(&mut self.leaves)
            .filter(|_| self.leaves.iter().all(|leaf| leaf.entries.is_consumed()))
            .ok_or_else(|| Error::corrupt("the parts of a nested value are inconsistent"))?;
        if ends_group
            && self
                .leaves
                .iter_mut()
                .any(|leaf| leaf.advance(None).is_ok())
        {
            return Err(Error::corrupt(
                "the column has more rows than its row group",
            ));
        }
        Ok(datum)
    }
}

/// The reader of one file. It must not be used after an error.
pub struct Reader {
    file: File,
    decoder: SerializedFileReader<File>,
    checksums: Vec<Checksum>,
    columns: Vec<Column>,
    /// The number of rows up to the end of each row group.
    group_ends: Vec<u64>,
    /// The end of the row group that is open, or 0.
    open_end: u64,
    /// The index of the next row.
    position: u64,
}

impl Reader {
    /// Reads and checks the footer. No column is selected yet.
    pub fn open(file: File) -> Result<Self, Error> {
        check_magic(&file)?;
        let handle = file.try_clone()?;
        let decoder = decoding(|| SerializedFileReader::new(handle))?;
        let metadata = decoder.metadata();
        let miscounted = || Error::corrupt("the row counts in its footer are inconsistent");
        let (mut group_ends, mut rows) = (Vec::new(), 0_u64);
        for group in metadata.row_groups() {
            rows = rows.saturating_add(u64::try_from(group.num_rows()).map_err(|_| miscounted())?);
            group_ends.push(rows);
        }
        if u64::try_from(metadata.file_metadata().num_rows()) != Ok(rows) {
            return Err(miscounted());
        }
        let checksums = from_metadata(metadata.file_metadata())?;
        Ok(Self {
            file,
            decoder,
            checksums,
            columns: Vec::new(),
            group_ends,
            open_end: 0,
            position: 0,
        })
    }

    fn fields(&self) -> &[TypePtr] {
        self.decoder
            .metadata()
            .file_metadata()
            .schema()
            .get_fields()
    }

    /// Returns the names of all columns of the file.
    pub fn names(&self) -> Vec<String> {
        self.fields()
            .iter()
            .map(|field| field.name().to_owned())
            .collect()
    }

    /// Returns the number of rows in the file.
    pub fn rows(&self) -> u64 {
        self.group_ends.last().copied().unwrap_or(0)
    }

    /// Returns the index of the next row.
    pub const fn position(&self) -> u64 {
        self.position
    }

    /// Moves to the row with this index. Earlier row groups are not read.
    pub fn seek(&mut self, row: u64) {
        self.position = row.min(self.rows());
        self.open_end = 0;
    }

    /// Appends the column with this index in [`Self::names`] to the rows that are read.
    pub fn select(&mut self, index: usize) -> Result<(), Error> {
        let field = self
            .fields()
            .get(index)
            .ok_or_else(|| Error::new("the column does not exist"))?;
        let name = field.name().to_owned();
        let node = Node::of_column(field).map_err(|error| error.in_column(&name))?;
        let schema = self.decoder.metadata().file_metadata().schema_descr();
        let indexes: Vec<usize> = (0..schema.num_columns())
            .filter(|leaf| schema.get_column_root_idx(*leaf) == index)
            .collect();
        let groups = self.decoder.metadata().row_groups().iter();
        let mut chunks =
            groups.flat_map(|group| indexes.iter().filter_map(|leaf| group.columns().get(*leaf)));
        if chunks.any(|chunk| {
            matches!(
                chunk.compression(),
                Compression::BROTLI(_) | Compression::LZO
            )
        }) {
            return Err(Error::new(
                "Brotli and LZO compression are not supported. Use Snappy, zstd, gzip or LZ4.",
            ));
        }
        self.columns.push(Column {
            name,
            node,
            indexes,
            leaves: Vec::new(),
            has_truncated: false,
        });
        self.open_end = 0;
        Ok(())
    }

    /// Returns the columns in which timestamps have so far been truncated to milliseconds.
    pub fn truncated_columns(&self) -> impl Iterator<Item = &str> {
        let columns = self.columns.iter().filter(|column| column.has_truncated);
        columns.map(|column| column.name.as_str())
    }

    /// Returns the selected columns of the next row, or `None` at the end of the file.
    pub fn read(&mut self) -> Result<Option<Vec<Datum>>, Error> {
        let group = self.group_ends.partition_point(|end| *end <= self.position);
        let Some(end) = self.group_ends.get(group).copied() else {
            return Ok(None);
        };
        let row = self.read_in(group, end).map_err(|error| {
            Error(format!(
                "row {}: {error} (the row group ends with row {end})",
                self.position + 1
            ))
        })?;
        self.position += 1;
        Ok(Some(row))
    }

    fn read_in(&mut self, group: usize, end: u64) -> Result<Vec<Datum>, Error> {
        if self.open_end != end {
            self.open_group(group, end)?;
        }
        let mut stats = RowStats::default();
        let columns = self.columns.iter_mut();
        columns
            .map(|column| {
                column
                    .read(&mut stats, self.position + 1 == end)
                    .map_err(|error| error.in_column(&column.name))
            })
            .collect()
    }

    /// Opens the leaves of a row group at the current position.
    fn open_group(&mut self, index: usize, end: u64) -> Result<(), Error> {
        if let Some(checksum) = self.checksums.get(index) {
            verify(&self.file, *checksum)?;
        }
        let group = decoding(|| self.decoder.get_row_group(index))?;
        let start = end - group.metadata().num_rows().unsigned_abs();
        for column in &mut self.columns {
            column.leaves.clear();
            for leaf in &column.indexes {
                let chunk = decoding(|| group.get_column_reader(*leaf))?;
                let mut reader =
                    LeafReader::new(chunk, &group.metadata().schema_descr().column(*leaf));
                for _ in start..self.position {
                    reader.advance(None)?;
                }
                column.leaves.push(reader);
            }
        }
        self.open_end = end;
        Ok(())
    }
}
