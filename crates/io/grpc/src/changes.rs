//! The `Changes` call: streams the pages of a change feed.

mod encoder;
mod writer;

use crate::admission::{Caller, Outgoing, Unsent};
use crate::framing::Chunk;
use crate::proto::changes_request::Start as ProtoStart;
use crate::values::ValueFormat;
use crate::{convert, errors, login, proto, refusals};
use encoder::PageEncoder;
use quorate_cluster::{ChosenColumns, Column, Metadata, TableSchema};
use quorate_feed::{FeedError, Start, check_name};
use quorate_query::ColumnSpec;
use quorate_request::{ChangePage, Frontend, Subscription, decode_cursor, encode_cursor};
use quorate_types::RequestError;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use writer::{CHUNK_BYTES, Measured, MessageWriter};

type Pages = mpsc::Sender<Outgoing<Chunk>>;

/// Sends pages until the subscription ends or fails, the client disconnects, or the listener stops.
pub(crate) async fn serve<F: Frontend>(
    frontend: F,
    request: proto::ChangesRequest,
    caller: Caller,
    pages: Pages,
    mut stops: watch::Receiver<bool>,
) {
    let time_left = || login::time_left(&frontend, caller.login.as_ref());
    let mut has_expired = false;
    let result = tokio::select! {
        result = send_pages(&frontend, request, &caller, &pages) => result,
        () = pages.closed() => return,
        () = login::expiry(time_left()) => {
            has_expired = true;
            Ok(())
        }
        _ = stops.wait_for(|stops| *stops) => Err(RequestError::Bootstrapping("the node is shutting down".to_owned()).into()),
    };
    let status = match result {
        Ok(()) if has_expired => login::expired(),
        Ok(()) => return,
        // A page may be refused just before the timer fires, with an error after which a consumer would give up.
        Err(_) if time_left().is_some_and(|left| left.is_zero()) => login::expired(),
        Err(error) => {
            let client = Some(caller.connection.address);
            refusals::count_consumer(&frontend, &error, caller.login.as_ref(), client);
            errors::feed_status(&error)
        }
    };
    // The client may have disconnected.
    let _ = pages.send((Err(status), Unsent::default())).await;
}

async fn send_pages<F: Frontend>(
    frontend: &F,
    mut request: proto::ChangesRequest,
    caller: &Caller,
    pages: &Pages,
) -> Result<(), FeedError> {
    let format = match (request.wire_values, request.typed_values) {
        (true, _) => ValueFormat::Packed,
        (false, true) => ValueFormat::Typed,
        (false, false) => ValueFormat::Wire,
    };
    let columns = ChosenColumns(std::mem::take(&mut request.columns).into_iter().collect());
    let mut chosen: Option<Box<TableSchema>> = None;
    let is_paused = request.paused;
    let mut subscription = subscription_of(&frontend.metadata(), request)?;
    caller.complete(&mut subscription.options, &subscription.held);
    let mut sent_schema: Option<(Arc<TableSchema>, bool)> = None;
    // Only one page is read ahead, so a slow consumer costs bounded memory.
    while pages.reserve().await.is_ok() {
        let page = frontend.next_changes(&mut subscription).await?;
        let mut columns_of_page = page.table.columns().iter();
        let has_masked_key = page.hides_values
            && columns_of_page.any(|column| column.is_primary_key() && column.mask.is_some());
        let is_schema_known = sent_schema
            .replace((page.table.clone(), has_masked_key))
            .is_some_and(|(table, had_masked_key)| {
                Arc::ptr_eq(&table, &page.table) && had_masked_key == has_masked_key
            });
        if !is_schema_known && !columns.0.is_empty() {
            let table = columns
                .apply(&page.table)
                .map_err(|refused| RequestError::Invalid(refused.to_string()))?;
            chosen = Some(Box::new(table));
        }
        let chosen = chosen.as_deref();
        let without_events = proto::ChangesResponse {
            schema: (!is_schema_known)
                .then(|| schema_of(chosen.unwrap_or(&page.table), has_masked_key)),
            events: Vec::new(),
            cursor: encode_cursor(&frontend.metadata(), &page.table, &page.cursor),
            caught_up: page.is_caught_up,
            last: page.is_last,
            resolved: page.resolved_micros.unwrap_or(0),
        };
        let is_last = page.is_last;
        // Boxed, so that an idle subscription does not pay for it.
        Box::pin(send_page(
            page,
            chosen,
            without_events,
            format,
            caller,
            pages,
        ))
        .await?;
        if is_last {
            break;
        }
        if is_paused {
            std::future::pending::<()>().await;
        }
    }
    Ok(())
}

/// Sends a page as one message. A message for which there is no memory is encoded again as the client reads it.
async fn send_page(
    mut page: ChangePage,
    chosen: Option<&TableSchema>,
    without_events: proto::ChangesResponse,
    format: ValueFormat,
    caller: &Caller,
    pages: &Pages,
) -> Result<(), RequestError> {
    let mut held = std::mem::take(&mut page.held);
    let encoder = PageEncoder::new(&page, &without_events, format).choosing(chosen);
    let mut writer = MessageWriter::measuring();
    encoder.write(&mut writer).await?;
    let Measured { lengths, message } = writer.finish_measuring()?;
    let last =
        if let Some(message) = message.filter(|bytes| held.resize_capped(bytes.len()).is_ok()) {
            (Ok(Chunk(message)), caller.unsent(held))
        } else {
            // One chunk each is in the writer, the channel and the connection.
            held.count(held.bytes() + lengths.message.min(3 * CHUNK_BYTES));
            let unsent = caller.unsent(held);
            let mut writer = MessageWriter::sending(lengths, pages);
            encoder.write(&mut writer).await?;
            (Ok(writer.finish_sending()), unsent)
        };
    // The client may have disconnected.
    let _ = pages.send(last).await;
    Ok(())
}

fn subscription_of(
    metadata: &Metadata,
    request: proto::ChangesRequest,
) -> Result<Subscription, FeedError> {
    if !request.consumer.is_empty() {
        check_name("consumer", &request.consumer)?;
        // Such a call would read streams that other members hold.
        if !matches!(request.start, Some(ProtoStart::Cursor(_))) {
            let message = "a member of a named consumer must start at a cursor from SyncConsumer";
            return Err(RequestError::Invalid(message.to_owned()).into());
        }
    }
    let start = match request.start {
        None => Start::Now,
        Some(ProtoStart::Cursor(text)) => Start::Cursor(decode_cursor(metadata, &text)?.into()),
        Some(ProtoStart::Oldest(_)) => Start::Oldest,
        Some(ProtoStart::Time(micros)) => Start::Time(micros),
        Some(ProtoStart::InitialScan(_)) => Start::InitialScan,
    };
    Ok(Subscription {
        streams: request.streams,
        wants_rows: request.rows,
        wants_rows_once: request.rows_once,
        stops_at_end: request.stop_at_end,
        consumer: (!request.consumer.is_empty()).then_some(request.consumer),
        resolved_interval: (request.resolved_interval_secs > 0)
            .then_some(Duration::from_secs(request.resolved_interval_secs.into())),
        ..Subscription::new(request.keyspace, request.table, start)
    })
}

fn schema_of(table: &TableSchema, has_masked_key: bool) -> proto::ChangeSchema {
    let column = |column: &Column| {
        convert::column(&ColumnSpec {
            keyspace: table.keyspace.clone(),
            table: table.name.clone(),
            name: column.name.clone(),
            cql_type: column.cql_type.clone(),
        })
    };
    proto::ChangeSchema {
        columns: table.columns().iter().map(column).collect(),
        partition_key_count: table.partition_key().len() as u32,
        clustering_count: table.clustering().len() as u32,
        static_count: table.statics().len() as u32,
        descending: table
            .clustering()
            .iter()
            .map(Column::is_descending)
            .collect(),
        column_dropped_at: table
            .dropped_columns
            .iter()
            .map(|column| column.dropped_at)
            .max(),
        streams: table.options.cdc.unwrap_or_default().streams.into(),
        has_before_images: table.options.cdc_images.has_before(),
        has_after_images: table.options.cdc_images.postimage,
        has_masked_key,
    }
}
