//! Streams of result pages. Each page is fetched on demand, with the paging state of the previous one.

use crate::{ClientError, QueryResult, Row};
use bytes::Bytes;
use futures_util::{Stream, TryStreamExt, stream};

/// Flattens a stream of pages into a stream of rows.
pub(crate) fn rows_of(
    pages: impl Stream<Item = Result<QueryResult, ClientError>> + Send,
) -> impl Stream<Item = Result<Row, ClientError>> + Send {
    pages
        .map_ok(|page| stream::iter(page.rows.into_iter().map(Ok)))
        .try_flatten()
}

/// The position of a page stream.
enum Next {
    Page(Option<Bytes>),
    End,
}

/// Returns a stream of pages that starts at the paging state `first`, or at the beginning if it is
/// `None`.
pub(crate) fn pages_from<F>(
    first: Option<Bytes>,
    fetch: impl Fn(Option<Bytes>) -> F + Send,
) -> impl Stream<Item = Result<QueryResult, ClientError>> + Send
where
    F: Future<Output = Result<QueryResult, ClientError>> + Send,
{
    stream::try_unfold((Next::Page(first), fetch), |(next, fetch)| async move {
        let Next::Page(paging_state) = next else {
            return Ok(None);
        };
        let page = fetch(paging_state).await?;
        let next = match &page.paging_state {
            Some(state) => Next::Page(Some(state.clone())),
            None => Next::End,
        };
        Ok(Some((page, (next, fetch))))
    })
}
