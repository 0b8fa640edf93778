//! Predicts the memory that decoding a data page needs. With run-length and delta encodings, a few bytes
//! can describe billions of values.

use crate::Error;
use crate::datum::ROW_VALUES_MAX;
use crate::thrift::Input;
use parquet::basic::Encoding;
use parquet::column::page::Page;
use parquet::schema::types::ColumnDescriptor;

/// The maximum number of delta-encoded strings in a page. Their lengths are decoded all at once.
const DELTA_STRINGS_MAX: usize = 1 << 24;

/// The extremes of the pages of a column chunk so far. A row can span pages.
#[derive(Default)]
pub(crate) struct PageScan {
    /// The entries of the last row.
    row_entries: usize,
    longest_row: usize,
    /// The most bytes that a string copies from its predecessor.
    longest_prefix: usize,
}

impl PageScan {
    /// Checks the next page, and returns the bytes that its decoder allocates in addition to it.
    pub(crate) fn add(&mut self, page: &Page, column: &ColumnDescriptor) -> Result<usize, Error> {
        let count = page.num_values() as usize;
        let width = bit_width(column.max_rep_level());
        let mut input = Input(page.buffer());
        match page {
            Page::DataPage {
                rep_level_encoding,
                def_level_encoding,
                ..
            } => {
                let levels = take_levels(&mut input, *rep_level_encoding, width, count)?;
                take_levels(
                    &mut input,
                    *def_level_encoding,
                    bit_width(column.max_def_level()),
                    count,
                )?;
                self.add_levels(levels, *rep_level_encoding, width, count)?;
            }
            Page::DataPageV2 {
                rep_levels_byte_len,
                def_levels_byte_len,
                ..
            } => {
                let levels = input.take(*rep_levels_byte_len as usize)?;
                input.take(*def_levels_byte_len as usize)?;
                self.add_levels(levels, Encoding::RLE, width, count)?;
            }
            Page::DictionaryPage { .. } => return Ok(0),
        }
        Ok(match page.encoding() {
            Encoding::DELTA_LENGTH_BYTE_ARRAY => {
                size_of::<i32>() * DeltaHeader::read(&mut input, count)?.count
            }
            Encoding::DELTA_BYTE_ARRAY => {
                let prefixes = DeltaHeader::read(&mut input, count)?;
                self.longest_prefix = self.longest_prefix.max(prefixes.read_maximum(&mut input)?);
                let suffixes = DeltaHeader::read(&mut input, count)?;
                size_of::<i32>() * (prefixes.count + suffixes.count)
                    + (self.longest_row + 1) * self.longest_prefix
                    + input.0.len()
            }
            Encoding::BYTE_STREAM_SPLIT => {
                self.longest_row * usize::try_from(column.type_length()).unwrap_or(0)
            }
            _ => 0,
        })
    }

    fn add_levels(
        &mut self,
        levels: &[u8],
        encoding: Encoding,
        width: usize,
        mut count: usize,
    ) -> Result<(), Error> {
        if width == 0 {
            return self.add_run(true, count);
        }
        if encoding != Encoding::RLE {
            return self.add_packed(levels, width, count);
        }
        let mut input = Input(levels);
        while count > 0 {
            let header = input.length()?;
            let is_packed = header & 1 == 1;
            let length = if is_packed {
                header / 2 * 8
            } else {
                header / 2
            };
            if u32::try_from(length).is_err() {
                return Err(Error::malformed());
            }
            let length = length.min(count);
            if is_packed {
                self.add_packed(input.take((length * width).div_ceil(8))?, width, length)?;
            } else {
                let level = input.take(width.div_ceil(8))?;
                self.add_run(level.iter().all(|byte| *byte == 0), length)?;
            }
            count -= length;
        }
        Ok(())
    }

    fn add_packed(&mut self, bytes: &[u8], width: usize, count: usize) -> Result<(), Error> {
        (0..count).try_for_each(|index| self.add_run(unpack(bytes, width, index) == 0, 1))
    }

    /// Adds entries that each start a row, or that all continue the last row.
    fn add_run(&mut self, starts_rows: bool, length: usize) -> Result<(), Error> {
        self.row_entries = if starts_rows && length > 0 {
            1
        } else {
            self.row_entries + length
        };
        self.longest_row = self.longest_row.max(self.row_entries);
        if self.longest_row > ROW_VALUES_MAX {
            return Err(Error::too_many_values());
        }
        Ok(())
    }
}

const fn bit_width(max_level: i16) -> usize {
    max_level.cast_unsigned().bit_width() as usize
}

/// Takes the levels from the start of a version 1 page.
fn take_levels<'b>(
    input: &mut Input<'b>,
    encoding: Encoding,
    width: usize,
    count: usize,
) -> Result<&'b [u8], Error> {
    let length = if width > 0 && encoding == Encoding::RLE {
        unpack(input.take(4)?, 32, 0) as usize
    } else {
        (count * width).div_ceil(8)
    };
    input.take(length)
}

/// Returns one of the bit-packed numbers, which have at most 32 bits each.
fn unpack(bytes: &[u8], width: usize, index: usize) -> u32 {
    let bit = index * width;
    let window = bytes
        .get(bit / 8..(bit + width).div_ceil(8))
        .unwrap_or_default();
    let number = window
        .iter()
        .rfold(0, |number, byte| number << 8 | u64::from(*byte));
    ((number >> (bit % 8)) & ((1 << width) - 1)) as u32
}

/// The header of string lengths in the encoding `DELTA_BINARY_PACKED`.
struct DeltaHeader {
    block_values: usize,
    miniblocks: usize,
    count: usize,
    first: i32,
}

impl DeltaHeader {
    fn read(input: &mut Input<'_>, page_entries: usize) -> Result<Self, Error> {
        let header = Self {
            block_values: input.length()?,
            miniblocks: input.length()?,
            count: input.length()?,
            first: input.integer()?,
        };
        if header.count > page_entries || !(1..=header.block_values).contains(&header.miniblocks) {
            return Err(Error::malformed());
        }
        if header.count > DELTA_STRINGS_MAX {
            return Err(Error(format!(
                "a page has more than {DELTA_STRINGS_MAX} delta-encoded strings"
            )));
        }
        Ok(header)
    }

    /// Reads the blocks that follow the header, and returns the greatest length.
    fn read_maximum(&self, input: &mut Input<'_>) -> Result<usize, Error> {
        let miniblock_values = self.block_values / self.miniblocks;
        let mut length = self.first.cast_unsigned();
        let mut maximum = length;
        let mut left = self.count.saturating_sub(1);
        while left > 0 {
            let least_delta: i32 = input.integer()?;
            let widths = input.take(self.miniblocks)?;
            for width in widths.iter().take(left.div_ceil(miniblock_values)) {
                let width = usize::from(*width);
                if width > 32 {
                    return Err(Error::malformed());
                }
                let bytes = input.take(miniblock_values * width / 8)?;
                for index in 0..left.min(miniblock_values) {
                    length = length
                        .wrapping_add_signed(least_delta)
                        .wrapping_add(unpack(bytes, width, index));
                    maximum = maximum.max(length);
                }
                left = left.saturating_sub(miniblock_values);
            }
        }
        Ok(maximum as usize)
    }
}
