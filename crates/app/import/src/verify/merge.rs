//! Scans a token range in both clusters, and pairs the rows by key.

use crate::scan::{Scanner, Unreadable};
use crate::target::TargetQuery;
use anyhow::Result;
use bytes::Bytes;
use quorate_import_rules::scan::RangeCursor;
use quorate_import_rules::{Decoder, Layout};
use quorate_query::LoadRow;
use quorate_types::TokenRange;
use std::cmp::Ordering;
use std::collections::VecDeque;

/// The unmatched rows of a scan in one cluster. It holds at most one page.
struct Cursor<'a> {
    decoder: Decoder<'a>,
    rows: VecDeque<LoadRow>,
    has_more_pages: bool,
}

impl<'a> Cursor<'a> {
    const fn new(layout: &'a Layout) -> Self {
        Self {
            decoder: Decoder::new(layout),
            rows: VecDeque::new(),
            has_more_pages: true,
        }
    }

    fn needs_page(&self) -> bool {
        self.rows.is_empty() && self.has_more_pages
    }

    fn set_page(&mut self, rows: &[Vec<Option<Bytes>>], has_more_pages: bool) -> Result<()> {
        self.rows = self.decoder.rows(rows)?.into();
        self.has_more_pages = has_more_pages;
        Ok(())
    }
}

/// A full outer join of one token range of the source and the target.
pub(crate) struct MergedScan<'a> {
    scanner: &'a Scanner<'a>,
    query: &'a TargetQuery<'a>,
    position: RangeCursor,
    source: Cursor<'a>,
    target: Cursor<'a>,
    target_paging_state: Option<Bytes>,
    /// The partitions of which the source has not returned all rows. Their other rows appear to be only in the target.
    pub(crate) unreadable: Vec<Unreadable>,
}

impl<'a> MergedScan<'a> {
    pub(crate) const fn new(
        layout: &'a Layout,
        scanner: &'a Scanner<'a>,
        query: &'a TargetQuery<'a>,
        range: TokenRange,
    ) -> Self {
        Self {
            scanner,
            query,
            position: RangeCursor::new(range),
            source: Cursor::new(layout),
            target: Cursor::new(&query.layout),
            target_paging_state: None,
            unreadable: Vec::new(),
        }
    }

    /// Returns the source's and the target's version of the next row. Both are `None` at the end of the range.
    pub(crate) async fn next(&mut self) -> Result<(Option<LoadRow>, Option<LoadRow>)> {
        let Self {
            scanner,
            query,
            position,
            source,
            target,
            target_paging_state,
            unreadable,
        } = self;
        while source.needs_page() {
            let (page, skipped) = Box::pin(scanner.page(position)).await?;
            unreadable.extend(skipped);
            source.set_page(&page.rows, !position.is_finished())?;
        }
        while target.needs_page() {
            let range = position.range();
            let bounds = vec![range.start().into(), range.end().value().into()];
            let (rows, next) = query
                .page(bounds, scanner.page_rows(), target_paging_state.take())
                .await?;
            target.set_page(&rows, next.is_some())?;
            *target_paging_state = next;
        }
        let both = source.rows.front().zip(target.rows.front());
        Ok(
            match both.map(|(a, b)| query.layout.compare_keys(&a.key, &b.key)) {
                Some(Ordering::Less) => (source.rows.pop_front(), None),
                Some(Ordering::Greater) => (None, target.rows.pop_front()),
                Some(Ordering::Equal) | None => (source.rows.pop_front(), target.rows.pop_front()),
            },
        )
    }
}
