//! The `Changes` call: streams the pages of a change feed.

use crate::admission::{Caller, Unsent};
use crate::proto::cell_change::Element as ProtoElement;
use crate::proto::change_event::Event;
use crate::proto::changes_request::Start as ProtoStart;
use crate::service::Outgoing;
use crate::values::{ValueFormat, to_proto};
use crate::{convert, errors, proto};
use bytes::Bytes;
use quorate_cluster::{Column, TableSchema};
use quorate_feed::{Cursor, FeedError, Start};
use quorate_query::ColumnSpec;
use quorate_query::changes::{CellChange, Element, PartitionChange, RangeBound, RowChange, Values};
use quorate_request::{ChangeEvent, Frontend, Subscription};
use quorate_types::RequestError;
use quorate_value::CqlType;
use std::sync::Arc;
use tokio::sync::{mpsc, watch};

/// The memory that a subscription keeps between its pages, mostly for the segments that it has read ahead.
const SUBSCRIPTION_BYTES: usize = 512 << 10;

type Pages = mpsc::Sender<Outgoing<proto::ChangesResponse>>;

/// Sends pages until the subscription ends or fails, the client disconnects, or the listener stops.
pub(crate) async fn serve<F: Frontend>(
    frontend: F,
    request: proto::ChangesRequest,
    caller: Caller,
    pages: Pages,
    mut stops: watch::Receiver<bool>,
) {
    let result = tokio::select! {
        result = send_pages(&frontend, request, &caller, &pages) => result,
        () = pages.closed() => return,
        _ = stops.wait_for(|stops| *stops) => Err(RequestError::Bootstrapping("the node is shutting down".to_owned()).into()),
    };
    if let Err(error) = result {
        // The client may have disconnected.
        let _ = pages
            .send((Err(errors::feed_status(&error)), Unsent::default()))
            .await;
    }
}

async fn send_pages<F: Frontend>(
    frontend: &F,
    request: proto::ChangesRequest,
    caller: &Caller,
    pages: &Pages,
) -> Result<(), FeedError> {
    let bytes = SUBSCRIPTION_BYTES + 4 * prost::Message::encoded_len(&request);
    let _state = caller.share.hold(bytes).map_err(RequestError::from)?;
    let format = match (request.wire_values, request.typed_values) {
        (true, _) => ValueFormat::Packed,
        (false, true) => ValueFormat::Typed,
        (false, false) => ValueFormat::Wire,
    };
    let mut subscription = subscription_of(request)?;
    caller.complete(&mut subscription.options);
    let mut sent_schema: Option<Arc<TableSchema>> = None;
    // Only one page is read ahead, so a slow consumer costs bounded memory.
    while let Ok(permit) = pages.reserve().await {
        let page = frontend.next_changes(&mut subscription).await?;
        let converter = Converter {
            table: &page.table,
            format,
        };
        let is_schema_known = sent_schema
            .replace(page.table.clone())
            .is_some_and(|sent| Arc::ptr_eq(&sent, &page.table));
        let response = proto::ChangesResponse {
            schema: (!is_schema_known).then(|| schema_of(&page.table)),
            events: page
                .events
                .into_iter()
                .map(|event| converter.event(event))
                .collect(),
            cursor: page.cursor.encode(),
            caught_up: page.is_caught_up,
            last: page.is_last,
        };
        permit.send((Ok(response), caller.unsent(page.held)));
        if page.is_last {
            break;
        }
    }
    Ok(())
}

fn subscription_of(request: proto::ChangesRequest) -> Result<Subscription, FeedError> {
    let start = match request.start {
        None => Start::Now,
        Some(ProtoStart::Cursor(text)) => Start::Cursor(Cursor::decode(&text)?.into()),
        Some(ProtoStart::Oldest(_)) => Start::Oldest,
        Some(ProtoStart::Time(micros)) => Start::Time(micros),
        Some(ProtoStart::InitialScan(_)) => Start::InitialScan,
    };
    Ok(Subscription {
        streams: request.streams,
        wants_rows: request.rows,
        stops_at_end: request.stop_at_end,
        ..Subscription::new(request.keyspace, request.table, start)
    })
}

fn schema_of(table: &TableSchema) -> proto::ChangeSchema {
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
    }
}

/// Converts the events of one page.
struct Converter<'t> {
    table: &'t TableSchema,
    format: ValueFormat,
}

impl Converter<'_> {
    fn event(&self, event: ChangeEvent) -> proto::ChangeEvent {
        let event = match event {
            ChangeEvent::Change(change) => Event::Change(proto::Change {
                id: Bytes::copy_from_slice(&change.id.to_array()),
                stream: change.stream.into(),
                offset: change.end.offset - 1,
                time: change.end.time,
                partition: Some(self.partition(change.partition)),
                transaction: change.transaction.map(|tag| proto::change::Transaction {
                    id: Bytes::copy_from_slice(tag.id.as_bytes()),
                    changes: tag.changes,
                }),
                more_rows: change.has_more_rows,
            }),
            ChangeEvent::Stored(partition) => Event::Stored(self.partition(partition)),
            ChangeEvent::ScanFinished => Event::ScanFinished(proto::Void {}),
            ChangeEvent::Truncate => Event::Truncate(proto::Void {}),
            ChangeEvent::Schema => Event::Schema(proto::Void {}),
            ChangeEvent::ReplicaLost(host) => Event::ReplicaLost(host.0.to_string()),
        };
        proto::ChangeEvent { event: Some(event) }
    }

    fn partition(&self, change: PartitionChange) -> proto::PartitionChange {
        let bound = |bound: RangeBound| proto::range_deletion::Bound {
            prefix: self.values(self.table.clustering(), bound.prefix),
            inclusive: bound.is_inclusive,
        };
        let ranges = change.ranges.into_iter().map(|range| proto::RangeDeletion {
            start: Some(bound(range.start)),
            end: Some(bound(range.end)),
            deleted_at: range.deleted_at,
        });
        proto::PartitionChange {
            key: self.values(self.table.partition_key(), change.key),
            deleted_at: change.deleted_at,
            ranges: ranges.collect(),
            rows: change.rows.into_iter().map(|row| self.row(row)).collect(),
        }
    }

    fn row(&self, row: RowChange) -> proto::RowChange {
        proto::RowChange {
            is_static: row.clustering.is_none(),
            clustering: self.values(self.table.clustering(), row.clustering.unwrap_or_default()),
            deleted_at: row.deleted_at,
            marker: row.marker.map(|marker| proto::load_row::Marker {
                timestamp: marker.timestamp,
                expires_at: marker.expiring.map(|expiring| expiring.expiry),
            }),
            cells: row
                .cells
                .into_iter()
                .map(|cell| {
                    self.cell(cell)
                        .expect("the cell was decoded under this schema")
                })
                .collect(),
            current: row.current.map(|values| proto::Row {
                values: self.values(self.table.columns(), values),
            }),
        }
    }

    fn cell(&self, cell: CellChange) -> Option<proto::CellChange> {
        let key_of = |key_type, key| Some(ProtoElement::Key(self.value(key_type, Some(key))));
        let (element, value_type) = match (
            cell.element,
            &self.table.columns().get(cell.column)?.cql_type,
        ) {
            (Element::Whole, whole) => (None, whole),
            (Element::Key(key), CqlType::Set(element)) => (key_of(element, key), &**element),
            (Element::Key(key), CqlType::Map(key_type, value)) => (key_of(key_type, key), &**value),
            (Element::Position(path), CqlType::List(element)) => {
                (Some(ProtoElement::Position(path)), &**element)
            }
            (Element::Field(index), CqlType::UserType(user_type)) => {
                let (name, field_type) = user_type.fields.get(index)?;
                (Some(ProtoElement::Field(name.clone())), field_type)
            }
            _ => return None,
        };
        Some(proto::CellChange {
            column: cell.column as u32,
            element,
            value: cell.value.map(|value| self.value(value_type, Some(value))),
            timestamp: cell.timestamp,
            expires_at: cell.expiring.map(|expiring| expiring.expiry),
        })
    }

    fn values(&self, columns: &[Column], values: Values) -> Vec<proto::Value> {
        columns
            .iter()
            .zip(values)
            .map(|(column, value)| self.value(&column.cql_type, value))
            .collect()
    }

    fn value(&self, cql_type: &CqlType, value: Option<Bytes>) -> proto::Value {
        match self.format {
            ValueFormat::Packed => proto::Value {
                kind: value.map(proto::value::Kind::Wire),
            },
            format => to_proto(cql_type, value, format),
        }
    }
}
