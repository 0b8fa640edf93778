//! Reads the pages of a column chunk, and reserves the memory for each before it is allocated.

use crate::Error;
use crate::budget::{Budget, Buffer, Reservation};
use crate::compression::Codec;
use crate::footer::Chunk;
use crate::page_scan::PageScan;
use crate::thrift::{FALSE, I32, Input, STRUCT};
use bytes::Bytes;
use parquet::basic::{Encoding, Type as Physical};
use parquet::column::page::{Page, PageMetadata, PageReader};
use parquet::data_type::{ByteArray, Int96};
use parquet::errors::ParquetError;
use parquet::schema::types::ColumnDescPtr;
use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

const DATA_PAGE: u32 = 0;
const INDEX_PAGE: u32 = 1;
const DICTIONARY_PAGE: u32 = 2;
const DATA_PAGE_V2: u32 = 3;

/// The maximum size of a page header, whose statistics can contain two whole values.
const HEADER_BYTES_MAX: u64 = 64 << 20;

/// The approximate size of the fixed buffers of a leaf's decoders.
const DECODER_BYTES: usize = 16 << 10;

#[derive(Default)]
struct Header {
    kind: u32,
    bytes: usize,
    stored_bytes: usize,
    crc: Option<i32>,
    is_uncompressed: bool,
    /// The integer fields of the struct for this kind of page. The first is the number of values.
    details: [u32; 6],
}

impl Header {
    fn parse(input: &mut Input<'_>) -> Result<Self, Error> {
        let mut header = Self::default();
        let mut has_details = false;
        input.fields(|input, id, kind| {
            match (id, kind) {
                (1, I32) => header.kind = input.integer()?,
                (2, I32) => header.bytes = input.integer()?,
                (3, I32) => header.stored_bytes = input.integer()?,
                (4, I32) => header.crc = Some(input.integer()?),
                // Fields 5 to 8 are in the order of the kinds.
                (5..=8, STRUCT) if u32::from(id.unsigned_abs()) - 5 == header.kind => {
                    has_details = true;
                    header.parse_details(input)?;
                }
                _ => input.skip(kind)?,
            }
            Ok(())
        })?;
        if has_details || header.kind == INDEX_PAGE {
            Ok(header)
        } else {
            Err(Error::malformed())
        }
    }

    fn parse_details(&mut self, input: &mut Input<'_>) -> Result<(), Error> {
        input.fields(|input, id, kind| {
            match (self.details.get_mut((id as usize).wrapping_sub(1)), kind) {
                (Some(detail), I32) => *detail = input.integer()?,
                (_, FALSE) if id == 7 => self.is_uncompressed = true,
                _ => input.skip(kind)?,
            }
            Ok(())
        })
    }

    fn page(&self, buf: Bytes) -> Result<Page, Error> {
        Ok(match (self.kind, self.details) {
            (DICTIONARY_PAGE, [num_values, values, ..]) => Page::DictionaryPage {
                buf,
                num_values,
                encoding: encoding(values)?,
                is_sorted: false,
            },
            (DATA_PAGE, [num_values, values, definitions, repetitions, ..]) => Page::DataPage {
                buf,
                num_values,
                encoding: encoding(values)?,
                def_level_encoding: encoding(definitions)?,
                rep_level_encoding: encoding(repetitions)?,
                statistics: None,
            },
            (DATA_PAGE_V2, [num_values, nulls, rows, values, definitions, repetitions]) => {
                Page::DataPageV2 {
                    buf,
                    num_values,
                    encoding: encoding(values)?,
                    num_nulls: nulls,
                    num_rows: rows,
                    def_levels_byte_len: definitions,
                    rep_levels_byte_len: repetitions,
                    is_compressed: false,
                    statistics: None,
                }
            }
            _ => return Err(Error::malformed()),
        })
    }
}

fn encoding(number: u32) -> Result<Encoding, Error> {
    let mut encodings = Encoding::VARIANTS.iter().copied();
    encodings
        .find(|encoding| *encoding as u32 == number)
        .ok_or_else(|| Error(format!("the encoding {number} is not supported")))
}

/// The pages of a column chunk.
pub(crate) struct Pages {
    file: Arc<File>,
    column: ColumnDescPtr,
    codec: Codec,
    unread: Range<u64>,
    /// The header that ends where `unread` starts.
    peeked: Option<Header>,
    scan: PageScan,
    budget: Arc<Budget>,
    dictionary: Reservation,
    decoder: Reservation,
}

impl Pages {
    pub(crate) fn new(
        file: &Arc<File>,
        column: ColumnDescPtr,
        chunk: &Chunk,
        budget: &Arc<Budget>,
    ) -> Result<Self, Error> {
        Ok(Self {
            file: Arc::clone(file),
            column,
            codec: chunk.codec,
            unread: chunk.bytes.clone(),
            peeked: None,
            scan: PageScan::default(),
            budget: Arc::clone(budget),
            dictionary: budget.reserve(0)?,
            decoder: budget.reserve(DECODER_BYTES)?,
        })
    }

    /// Returns the header of the next page that is a dictionary or has values.
    fn next_header(&mut self) -> Result<Option<Header>, Error> {
        while self.peeked.is_none() && !self.unread.is_empty() {
            let header = self.read_header()?;
            if header.stored_bytes as u64 > self.unread.end - self.unread.start {
                return Err(Error::corrupt("a page extends beyond its column chunk"));
            }
            match (header.kind, header.details) {
                (INDEX_PAGE, _) | (DATA_PAGE | DATA_PAGE_V2, [0, ..]) => {
                    self.unread.start += header.stored_bytes as u64;
                }
                _ => self.peeked = Some(header),
            }
        }
        Ok(self.peeked.take())
    }

    /// Reads a header. Its length is not stored, so ever longer prefixes are tried.
    fn read_header(&mut self) -> Result<Header, Error> {
        let limit = (self.unread.end - self.unread.start).min(HEADER_BYTES_MAX) as usize;
        let mut length = limit.min(1 << 10);
        loop {
            let prefix = self.read_prefix(length)?;
            let mut input = Input(&prefix.bytes);
            match Header::parse(&mut input) {
                Ok(header) => {
                    self.unread.start += (length - input.0.len()) as u64;
                    return Ok(header);
                }
                Err(error) if length == limit => return Err(error),
                Err(_) => length = limit.min(length * 16),
            }
        }
    }

    fn read_prefix(&self, length: usize) -> Result<Buffer, Error> {
        let mut buffer = Buffer::zeroed(&self.budget, length)?;
        self.file
            .read_exact_at(&mut buffer.bytes, self.unread.start)
            .map_err(Error::corrupt)?;
        Ok(buffer)
    }

    fn read_body(&mut self, header: &Header) -> Result<Buffer, Error> {
        let stored = self.read_prefix(header.stored_bytes)?;
        self.unread.start += header.stored_bytes as u64;
        if header
            .crc
            .is_some_and(|crc| crc.cast_unsigned() != crc32fast::hash(&stored.bytes))
        {
            return Err(Error::corrupt("page checksum mismatch"));
        }
        if header.is_uncompressed || self.codec == Codec::Uncompressed {
            return Ok(stored);
        }
        // The levels of a version 2 page are never compressed.
        let level_bytes = match (header.kind, header.details) {
            (DATA_PAGE_V2, [.., definitions, repetitions]) => {
                definitions as usize + repetitions as usize
            }
            _ => 0,
        };
        let mut body = Buffer::zeroed(&self.budget, header.bytes)?;
        let (levels, values) = body
            .bytes
            .split_at_mut_checked(level_bytes)
            .ok_or_else(Error::malformed)?;
        let mut input = Input(&stored.bytes);
        levels.copy_from_slice(input.take(level_bytes)?);
        if !self.codec.decompress(input.0, values) {
            return Err(Error::corrupt(
                "a page does not decompress to its declared size",
            ));
        }
        Ok(body)
    }
}

impl PageReader for Pages {
    fn get_next_page(&mut self) -> Result<Option<Page>, ParquetError> {
        let Some(header) = self.next_header()? else {
            return Ok(None);
        };
        let page = header.page(Bytes::from_owner(self.read_body(&header)?))?;
        if page.is_dictionary_page() {
            let entry_bytes = match self.column.physical_type() {
                Physical::BYTE_ARRAY | Physical::FIXED_LEN_BYTE_ARRAY => size_of::<ByteArray>(),
                Physical::INT96 => size_of::<Int96>(),
                _ => size_of::<i64>(),
            };
            self.dictionary
                .grow_to(page.num_values() as usize * entry_bytes)?;
        }
        self.decoder
            .grow_to(DECODER_BYTES + self.scan.add(&page, &self.column)?)?;
        Ok(Some(page))
    }

    fn peek_next_page(&mut self) -> Result<Option<PageMetadata>, ParquetError> {
        self.peeked = self.next_header()?;
        // Without a row count, the decoder finds the ends of rows from their levels, as `PageScan` does.
        Ok(self.peeked.as_ref().map(|header| PageMetadata {
            num_rows: None,
            num_levels: None,
            is_dict: header.kind == DICTIONARY_PAGE,
        }))
    }

    fn skip_next_page(&mut self) -> Result<(), ParquetError> {
        self.get_next_page().map(drop)
    }
}

impl Iterator for Pages {
    type Item = Result<Page, ParquetError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.get_next_page().transpose()
    }
}
