//! Reads the streaming calls of gRPC as the role of the condition.

use super::store::Store;
use crate::cell::Cell;
use crate::outcome::{Failure, Outcome};
use crate::request::{Attempt, Receipt, Reply, refused, transcript};
use crate::site::{KEYSPACE, Site};
use quorate_tests::proto::changes_request::Start;
use quorate_tests::proto::execute_request::Statement;
use quorate_tests::proto::{self, Consistency};
use std::cell::RefCell;
use std::collections::HashMap;
use tonic::{Request, Status, Streaming};

/// The `v` of the row that is written after the revocation.
const LATE_ROW: i32 = 7_777_777;

type Feed = Streaming<proto::ChangesResponse>;

/// Reads all pages of a statement from one call.
pub(super) async fn read_stream(
    site: &Site,
    cell: &Cell,
    attempt: &Attempt,
    cql: &str,
) -> anyhow::Result<Reply> {
    let mut service = site
        .client(attempt.coordinator, attempt.role(site))?
        .service;
    let request = proto::ExecuteRequest {
        statement: Some(Statement::Cql(cql.to_owned())),
        options: Some(proto::Options {
            consistency: Consistency::Quorum.into(),
            page_size: 1,
            receipt: true,
            traceparent: cell.traceparent(),
            ..proto::Options::default()
        }),
        ..proto::ExecuteRequest::default()
    };
    let mut received = String::new();
    let reading = async {
        let mut pages = service.execute_stream(request).await?.into_inner();
        while let Some(page) = pages.message().await? {
            received += &transcript(site, &page);
        }
        Ok::<(), Status>(())
    };
    let result = tokio::time::timeout(attempt.patience, reading).await.ok();
    Ok(reply(site, result, &received))
}

/// The subscriptions that the first attempts have left open, by cell.
#[derive(Default)]
pub(super) struct OpenFeeds(RefCell<HashMap<usize, Feed>>);

impl OpenFeeds {
    pub(super) fn close(&self, cell: &Cell) {
        self.0.borrow_mut().remove(&cell.id);
    }

    /// Reads the feed up to its present end. If the cell has an open subscription, writes a row and waits for it.
    pub(super) async fn read(
        &self,
        site: &Site,
        cell: &Cell,
        attempt: &Attempt,
        scans: bool,
        keeps_open: bool,
    ) -> anyhow::Result<Reply> {
        let open_feed = self.0.borrow_mut().remove(&cell.id);
        let mut received = String::new();
        if let Some(mut feed) = open_feed {
            Store::WithFeed.add_row(site, LATE_ROW).await?;
            let reading = read_late_row(site, &mut feed, &mut received);
            let result = tokio::time::timeout(attempt.patience, reading).await.ok();
            return Ok(reply(site, result, &received));
        }

        let mut service = site
            .client(attempt.coordinator, attempt.role(site))?
            .service;
        let mut request = Request::new(proto::ChangesRequest {
            keyspace: KEYSPACE.to_owned(),
            table: Store::WithFeed.name().to_owned(),
            start: Some(if scans {
                Start::InitialScan(proto::Void {})
            } else {
                Start::Oldest(proto::Void {})
            }),
            rows: true,
            typed_values: true,
            ..proto::ChangesRequest::default()
        });
        request
            .metadata_mut()
            .insert("traceparent", cell.traceparent().parse()?);
        let reading = async {
            let mut feed = service.changes(request).await?.into_inner();
            let mut has_events = false;
            loop {
                let response = next_response(&mut feed).await?;
                received += &transcript(site, &response);
                has_events |= !response.events.is_empty();
                if has_events && response.caught_up {
                    break;
                }
            }
            if keeps_open {
                self.0.borrow_mut().insert(cell.id, feed);
            }
            Ok::<(), Status>(())
        };
        let result = tokio::time::timeout(attempt.patience, reading).await.ok();
        Ok(reply(site, result, &received))
    }
}

/// Waits for the response with the late row. Earlier ones may have been sent before the revocation, and do not count.
async fn read_late_row(site: &Site, feed: &mut Feed, received: &mut String) -> Result<(), Status> {
    let late_value = format!("Integer({LATE_ROW})");
    loop {
        let response = transcript(site, &next_response(feed).await?);
        if response.contains(&late_value) {
            *received = response;
            return Ok(());
        }
    }
}

async fn next_response(feed: &mut Feed) -> Result<proto::ChangesResponse, Status> {
    let response = feed.message().await?;
    response.ok_or_else(|| Status::unknown("the feed has ended"))
}

/// Returns the reply for a stream that has delivered `received`. Without a result, the client has given up.
fn reply(site: &Site, result: Option<Result<(), Status>>, received: &str) -> Reply {
    let mut reply = match result {
        Some(Ok(())) => Reply::new(Outcome::Done),
        Some(Err(status)) => refused(site, status.into()),
        None => {
            let failure = Failure {
                code: None,
                message: "the stream did not deliver its rows in time".to_owned(),
            };
            Reply::failed(failure, Receipt::default())
        }
    };
    reply.transcript += received;
    reply
}
