//! Tracks the tokens at which a table may hold an entry other than a row: a partition or range tombstone, or a static
//! row. A read at any other token needs no lookup for those entries.
//!
//! The ring is divided into 2²⁰ parts, with one bit for each. Every SST file lists its marked parts in a property, from
//! which a start rebuilds the set (see `docs/formats/storage-key.md`).

use quorate_data::key::{EntryKind, KeySplitter};
use quorate_types::Token;
use rust_librocksdb_sys::sst::Collector;
use std::ffi::CStr;
use std::sync::OnceLock;
use std::sync::atomic::Ordering::{AcqRel, Acquire, Release};
use std::sync::atomic::{AtomicBool, AtomicU64};

const PART_BITS: u32 = 20;
const PAGE_WORDS: usize = 256;
const PAGES: usize = (1 << PART_BITS) / 64 / PAGE_WORDS;
/// The first byte of a property that lists all marked parts of its file.
const COMPLETE: u8 = 1;
/// The first byte of a property that has one bit for each group of parts.
const GROUPED: u8 = 2;
const GROUP_PARTS: usize = 8;
/// RocksDB keeps the properties of open files in memory.
const FILE_PARTS_MAX: usize = 8_192;

type Page = Box<[AtomicU64; PAGE_WORDS]>;

/// A set of tokens with false positives. It grows from nothing to 128 KiB.
#[derive(Debug, Default)]
pub(crate) struct NonRowTokens {
    is_everything: AtomicBool,
    pages: OnceLock<Box<[OnceLock<Page>; PAGES]>>,
}

impl NonRowTokens {
    pub(crate) fn may_contain(&self, token: Token) -> bool {
        let part = part_of(token);
        self.is_everything.load(Acquire)
            || self
                .word(part / 64)
                .is_some_and(|word| word.load(Acquire) >> (part % 64) & 1 == 1)
    }

    pub(crate) fn insert(&self, token: Token) {
        self.insert_part(part_of(token));
    }

    pub(crate) fn insert_everything(&self) {
        self.is_everything.store(true, Release);
    }

    pub(crate) fn include(&self, other: &Self) {
        self.is_everything
            .fetch_or(other.is_everything.load(Acquire), AcqRel);
        for (index, word) in other.words() {
            self.set_bits(index, word.load(Acquire));
        }
    }

    /// Adds the parts that [`PartCollector`] has listed for a file. Returns `false` if the format is unknown.
    pub(crate) fn include_property(&self, property: &[u8]) -> bool {
        match property {
            [COMPLETE, parts @ ..] => {
                for part in parts.as_chunks::<3>().0 {
                    self.insert_part(decode_part(*part));
                }
            }
            [GROUPED, groups @ ..] => {
                // The eight groups of a byte cover one word.
                for (index, &byte) in groups.iter().enumerate() {
                    let word: [u8; 8] = std::array::from_fn(|bit| (byte >> bit & 1) * u8::MAX);
                    self.set_bits(index, u64::from_le_bytes(word));
                }
            }
            _ => return false,
        }
        true
    }

    pub(crate) fn clear(&self) {
        self.is_everything.store(false, Release);
        for (_, word) in self.words() {
            word.store(0, Release);
        }
    }

    fn insert_part(&self, part: usize) {
        self.set_bits(part / 64, 1 << (part % 64));
    }

    fn set_bits(&self, index: usize, bits: u64) {
        let pages = self
            .pages
            .get_or_init(|| Box::new([const { OnceLock::new() }; PAGES]));
        if let Some(page) = pages.get(index / PAGE_WORDS) {
            page.get_or_init(|| Box::new([const { AtomicU64::new(0) }; PAGE_WORDS]));
        }
        if let Some(word) = self.word(index) {
            word.fetch_or(bits, AcqRel);
        }
    }

    fn word(&self, index: usize) -> Option<&AtomicU64> {
        self.pages
            .get()?
            .get(index / PAGE_WORDS)?
            .get()?
            .get(index % PAGE_WORDS)
    }

    /// Returns the allocated words, with their indexes.
    fn words(&self) -> impl Iterator<Item = (usize, &AtomicU64)> {
        let count = self.pages.get().map_or(0, |_| PAGES * PAGE_WORDS);
        (0..count).filter_map(|index| Some((index, self.word(index)?)))
    }
}

fn part_of(token: Token) -> usize {
    (u64::from_be_bytes(token.to_sorted_bytes()) >> (u64::BITS - PART_BITS)) as usize
}

/// Lists the marked parts of a file while RocksDB writes it.
#[derive(Default)]
pub(crate) struct PartCollector {
    splitter: KeySplitter,
    parts: Vec<[u8; 3]>,
}

impl Collector for PartCollector {
    const NAME: &'static CStr = c"quorate.non_rows.1";

    fn add(&mut self, key: &[u8], value: Option<&[u8]>) {
        // The keys of index entries and of the log position do not decode.
        if value.is_some()
            && let Ok((token, suffix)) = self.splitter.decode(key)
            && !matches!(
                EntryKind::of_suffix(suffix),
                Some(EntryKind::Row | EntryKind::PaxosState)
            )
        {
            let [_, part @ ..] = (part_of(token) as u32).to_be_bytes();
            if self.parts.last() != Some(&part) {
                self.parts.push(part);
            }
        }
    }

    fn finish(&self) -> Vec<u8> {
        if self.parts.len() <= FILE_PARTS_MAX {
            return [&[COMPLETE], self.parts.as_flattened()].concat();
        }
        let mut groups = vec![0_u8; (1 << PART_BITS) / GROUP_PARTS / 8];
        for part in &self.parts {
            let group = decode_part(*part) / GROUP_PARTS;
            if let Some(byte) = groups.get_mut(group / 8) {
                *byte |= 1_u8 << (group % 8);
            }
        }
        [&[GROUPED], groups.as_slice()].concat()
    }
}

const fn decode_part([high, middle, low]: [u8; 3]) -> usize {
    u32::from_be_bytes([0, high, middle, low]) as usize
}
