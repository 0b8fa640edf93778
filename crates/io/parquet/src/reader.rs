//! Reads the rows of a Parquet file.

use crate::assembly::Node;
use crate::budget::Budget;
use crate::calendar::LegacyCalendar;
use crate::checksum::{Checksum, KEY, from_metadata, verify};
use crate::compression::Codec;
use crate::datum::ROW_VALUES_MAX;
use crate::footer::{Footer, RowGroup};
use crate::leaf_reader::{LeafReader, RowStats};
use crate::pages::Pages;
use crate::pandas::Pandas;
use crate::sentinel::Creator;
use crate::{Datum, Error, RangeIndex, Unit, arrow, footer, pandas};
use parquet::column::reader::get_column_reader;
use parquet::schema::types::{SchemaDescPtr, TypePtr};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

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
        let is_consumed = |leaf: &LeafReader| leaf.entries.is_consumed();
        let datum = match self.node.assemble(&mut self.leaves, &mut stats.values) {
            Some(datum) if self.leaves.iter().all(is_consumed) => datum,
            _ if stats.values > ROW_VALUES_MAX => return Err(Error::too_many_values()),
            _ => {
                return Err(Error::corrupt(
                    "the parts of a nested value are inconsistent",
                ));
            }
        };
        for leaf in &mut self.leaves {
            leaf.entries.clear();
        }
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
    file: Arc<File>,
    schema: SchemaDescPtr,
    groups: Vec<RowGroup>,
    creator: Creator,
    calendar: LegacyCalendar,
    checksums: Vec<Checksum>,
    /// The unit of each leaf, if the file has an Arrow schema.
    arrow_units: Option<Vec<Option<Unit>>>,
    pandas: Pandas,
    ignored_metadata: Option<&'static str>,
    columns: Vec<Column>,
    /// The end of the row group that is open, or 0.
    open_end: u64,
    /// The index of the next row.
    position: u64,
}

impl Reader {
    /// Reads and checks the footer. No column is selected yet.
    pub fn open(file: File) -> Result<Self, Error> {
        check_magic(&file)?;
        let bytes = footer::load(&file)?;
        let footer = Footer::parse(&bytes)?;
        let arrow_units = footer
            .metadata
            .get(arrow::KEY)
            .and_then(|encoded| arrow::leaf_units(encoded))
            .filter(|units| units.len() == footer.schema.num_columns());
        let pandas = footer
            .metadata
            .get(pandas::KEY)
            .and_then(|json| Pandas::parse(json));
        let ignored_metadata = [
            (arrow::KEY, arrow_units.is_some()),
            (pandas::KEY, pandas.is_some()),
        ]
        .into_iter()
        .find(|(key, is_used)| !is_used && footer.metadata.contains_key(key))
        .map(|(key, _)| key);
        Ok(Self {
            file: Arc::new(file),
            checksums: from_metadata(footer.metadata.get(KEY).copied(), footer.created_by)?,
            creator: Creator::of(footer.created_by),
            calendar: LegacyCalendar::of(&footer.metadata),
            schema: footer.schema,
            groups: footer.groups,
            arrow_units,
            pandas: pandas.unwrap_or_default(),
            ignored_metadata,
            columns: Vec::new(),
            open_end: 0,
            position: 0,
        })
    }

    fn fields(&self) -> &[TypePtr] {
        self.schema.root_schema().get_fields()
    }

    /// Returns the pandas index that the file has in addition to its columns.
    pub const fn range_index(&self) -> Option<&RangeIndex> {
        self.pandas.index.as_ref()
    }

    /// Returns the key of Arrow or pandas metadata that is invalid or does not match the file.
    pub const fn ignored_metadata(&self) -> Option<&'static str> {
        self.ignored_metadata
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
        self.groups.last().map_or(0, |group| group.rows.end)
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
        let schema = &self.schema;
        let indexes: Vec<usize> = (0..schema.num_columns())
            .filter(|leaf| schema.get_column_root_idx(*leaf) == index)
            .collect();
        let mut chunks = self
            .groups
            .iter()
            .flat_map(|group| indexes.iter().filter_map(|leaf| group.chunks.get(*leaf)));
        if chunks.any(|chunk| chunk.codec == Codec::Unsupported) {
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
        let group = self
            .groups
            .partition_point(|group| group.rows.end <= self.position);
        let Some(end) = self.groups.get(group).map(|group| group.rows.end) else {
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
        let group = self.groups.get(index).ok_or_else(Error::malformed)?;
        let sizes = group
            .chunks
            .iter()
            .map(|chunk| chunk.bytes.end - chunk.bytes.start);
        let budget = Budget::new(
            sizes
                .fold(0, u64::saturating_add)
                .min(self.file.metadata()?.len()),
        );
        // The previous row group has its own budget, so all of its pages are freed first.
        for column in &mut self.columns {
            column.leaves.clear();
        }
        for column in &mut self.columns {
            for leaf in &column.indexes {
                let descriptor = self.schema.column(*leaf);
                let chunk = group.chunks.get(*leaf).ok_or_else(Error::malformed)?;
                let pages = Pages::new(&self.file, Arc::clone(&descriptor), chunk, &budget)?;
                let unit = match &self.arrow_units {
                    Some(units) => units.get(*leaf).copied().flatten(),
                    None => self.pandas.units.get(&column.name).copied(),
                };
                let decoder = get_column_reader(Arc::clone(&descriptor), Box::new(pages));
                let mut reader =
                    LeafReader::new(decoder, &descriptor, unit, self.creator, self.calendar);
                for _ in group.rows.start..self.position {
                    reader.advance(None)?;
                }
                column.leaves.push(reader);
            }
        }
        self.open_end = end;
        Ok(())
    }
}
