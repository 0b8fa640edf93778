//! Requests the pages of one statement in turn.

use crate::executor::Job;
use crate::page::Page;
use crate::{Client, Failure, Response, Statement};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use std::time::Duration;

/// Its futures are boxed, so that they are compiled in this crate and do not enlarge those of the application.
pub(super) struct Pager<'a> {
    client: &'a Client,
    job: Job<'a>,
    page_timeout: Duration,
}

impl<'a> Pager<'a> {
    /// `spent` counts against the timeout of the first page.
    pub(super) fn new(
        client: &'a Client,
        statement: &'a mut Statement,
        spent: Duration,
    ) -> Result<Self, Failure> {
        let job = client.job(statement)?;
        let mut pager = Self {
            client,
            page_timeout: job.timeout,
            job,
        };
        pager.set_timeout(pager.page_timeout.saturating_sub(spent));
        Ok(pager)
    }

    pub(super) fn next_response(&mut self) -> BoxFuture<'_, Result<Response, Failure>> {
        Box::pin(async {
            let response = self.client.respond(&mut self.job).await?;
            self.advance(response.paging_state.as_ref());
            Ok(response)
        })
    }

    pub(super) fn next_page(&mut self) -> BoxFuture<'_, Result<Page, Failure>> {
        if let Some(options) = self.job.options() {
            options.packed_rows = true;
        }
        let cache = self
            .job
            .prepared
            .first()
            .map(|statement| &statement.inner.page_columns);
        Box::pin(async move {
            let page = self
                .client
                .exchange(&mut self.job, |response, _| {
                    Page::from_proto(response, cache)
                })
                .await?;
            self.advance(page.paging_state.as_ref());
            Ok(page)
        })
    }

    fn advance(&mut self, paging_state: Option<&Bytes>) {
        if let (Some(state), Some(options)) = (paging_state, self.job.options()) {
            // A clone would keep the whole page in memory.
            options.paging_state = Bytes::copy_from_slice(state);
            // All pages must use the same values, even if a field is renamed in between.
            options.marker_digest = 0;
            self.set_timeout(self.page_timeout);
        }
    }

    fn set_timeout(&mut self, timeout: Duration) {
        self.job.timeout = timeout;
        if let Some(options) = self.job.options() {
            options.timeout_micros = u64::try_from(timeout.as_micros()).unwrap_or(0);
        }
    }
}
