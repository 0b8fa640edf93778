//! A stream of typed rows. A task fetches the next page while the application reads the current one.

use super::pager::Pager;
use crate::page::Page;
use crate::{Client, ClientError, Failure, FromRow, Statement};
use futures_util::Stream;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::sync::mpsc;
use tracing::Instrument;

type Pages = mpsc::Receiver<Result<Page, Failure>>;

/// The rows of all pages, from [`Cql::fetch_stream`](crate::Cql::fetch_stream). It ends after its first error.
#[derive(Debug)]
#[must_use = "a stream does nothing unless it is read"]
pub struct RowStream<T> {
    /// `None` after the last page.
    pages: Option<Pages>,
    rows: std::vec::IntoIter<T>,
    /// The error that follows `rows`.
    failure: Option<Failure>,
    reads: bool,
}

impl<T> Unpin for RowStream<T> {}

impl<T: FromRow> RowStream<T> {
    /// Waits for the first page.
    pub(super) async fn start(
        client: Client,
        statement: Statement,
        spent: Duration,
    ) -> Result<Self, Failure> {
        let mut stream = Self {
            reads: statement.reads(),
            pages: Some(fetch_pages(client, statement, spent)),
            rows: Vec::new().into_iter(),
            failure: None,
        };
        poll_fn(|context| stream.poll_page(context)).await?;
        Ok(stream)
    }

    /// Returns the next row, or `None` at the end of the result.
    pub async fn try_next(&mut self) -> Result<Option<T>, Failure> {
        if let Some(row) = self.rows.next() {
            return Ok(Some(row));
        }
        poll_fn(|context| Pin::new(&mut *self).poll_next(context))
            .await
            .transpose()
    }

    fn poll_page(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Failure>> {
        let Some(pages) = &mut self.pages else {
            return Poll::Ready(Ok(()));
        };
        let page = ready!(pages.poll_recv(context));
        let pages = self.pages.take();
        // The task ends early if its runtime stops, which must not look like the end of the result.
        let page =
            page.ok_or_else(|| Failure::of_result(ClientError::Closed, self.reads, None))??;
        let mut rows = Vec::new();
        match page.read(&mut rows) {
            Ok(()) if page.paging_state.is_some() => self.pages = pages,
            Ok(()) => {}
            Err(error) => {
                self.failure = Some(Failure::of_result(error, self.reads, page.is_applied));
            }
        }
        self.rows = rows.into_iter();
        Poll::Ready(Ok(()))
    }
}

impl<T: FromRow> Stream for RowStream<T> {
    type Item = Result<T, Failure>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            if let Some(row) = self.rows.next() {
                return Poll::Ready(Some(Ok(row)));
            }
            if self.pages.is_none() {
                return Poll::Ready(self.failure.take().map(Err));
            }
            ready!(self.poll_page(context))?;
        }
    }
}

fn fetch_pages(client: Client, mut statement: Statement, spent: Duration) -> Pages {
    let (sender, receiver) = mpsc::channel(1);
    let task = async move {
        let mut pager = Pager::new(&client, &mut statement, spent);
        while let Ok(permit) = sender.reserve().await {
            let page = match &mut pager {
                Ok(pager) => pager.next_page().await,
                Err(failure) => Err(failure.clone()),
            };
            let has_more = page.as_ref().is_ok_and(|page| page.paging_state.is_some());
            permit.send(page);
            if !has_more {
                break;
            }
        }
    };
    tokio::spawn(task.in_current_span());
    receiver
}
