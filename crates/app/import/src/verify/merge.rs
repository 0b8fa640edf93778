//! Scans a token range in both clusters, and pairs the rows by key.

use crate::scan::Scanner;
use crate::target::{RawPage, TargetQuery};
use anyhow::Result;
use bytes::Bytes;
use quorate_migrate::{Decoder, Layout};
use quorate_query::LoadRow;
use quorate_types::TokenRange;
use std::cmp::Ordering;
use std::collections::VecDeque;

/// The position of a scan in one cluster. It holds at most one page.
struct Cursor<'a> {
    decoder: Decoder<'a>,
    rows: VecDeque<LoadRow>,
    paging_state: Option<Bytes>,
    has_more_pages: bool,
}

impl<'a> Cursor<'a> {
    const fn new(layout: &'a Layout) -> Self {
        Self {
            decoder: Decoder::new(layout),
            rows: VecDeque::new(),
            paging_state: None,
            has_more_pages: true,
        }
    }

    fn needs_page(&self) -> bool {
        self.rows.is_empty() && self.has_more_pages
    }

    fn set_page(&mut self, (rows, paging_state): RawPage) -> Result<()> {
        self.rows = self.decoder.rows(&rows)?.into();
        self.has_more_pages = paging_state.is_some();
        self.paging_state = paging_state;
        Ok(())
    }
}

/// A full outer join of one token range of the source and the target.
pub(super) struct MergedScan<'a> {
    scanner: &'a Scanner<'a>,
    query: &'a TargetQuery<'a>,
    range: TokenRange,
    source: Cursor<'a>,
    target: Cursor<'a>,
}

impl<'a> MergedScan<'a> {
    pub(super) const fn new(
        layout: &'a Layout,
        scanner: &'a Scanner<'a>,
        query: &'a TargetQuery<'a>,
        range: TokenRange,
    ) -> Self {
        Self {
            scanner,
            query,
            range,
            source: Cursor::new(layout),
            target: Cursor::new(&query.layout),
        }
    }

    /// Returns the source's and the target's version of the next row. Both are `None` at the end of the range.
    pub(super) async fn next(&mut self) -> Result<(Option<LoadRow>, Option<LoadRow>)> {
        let Self {
            scanner,
            query,
            range,
            source,
            target,
        } = self;
        while source.needs_page() {
            let page = Box::pin(scanner.page(*range, source.paging_state.take())).await?;
            source.set_page((page.rows, page.paging_state))?;
        }
        while target.needs_page() {
            let bounds = vec![range.start().into(), range.end().value().into()];
            let page = query
                .page(bounds, scanner.page_rows(), target.paging_state.take())
                .await?;
            target.set_page(page)?;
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
