//! Converts the responses of the `Changes` call.

use super::{
    CellChange, CellElement, Change, ChangeEvent, ChangeId, ChangePage, ChangeSchema,
    ChangeTransaction, PartitionChange, RangeBound, RangeDeletion, RowChange, RowExpiry, RowImage,
};
use crate::convert::{self, value_from_proto};
use crate::{ColumnKind, ColumnSpec, CqlType, HostId, RequestError, Row, Value, proto};
use proto::cell_change::Element;
use proto::change_event::Event;
use std::iter::{repeat, repeat_n};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};
use uuid::Uuid;

/// A schema, with the lists of columns that its events share.
pub(super) struct Decoder {
    schema: Arc<ChangeSchema>,
    columns: Vec<Arc<ColumnSpec>>,
    key: Arc<[ColumnSpec]>,
    clustering: Arc<[ColumnSpec]>,
}

fn malformed() -> RequestError {
    RequestError::Protocol("the node sent a malformed page of changes".to_owned())
}

impl Decoder {
    /// Converts a response, and replaces the decoder if the response has a schema.
    pub(super) fn page(
        decoder: &mut Option<Self>,
        response: proto::ChangesResponse,
    ) -> Result<ChangePage, RequestError> {
        if let Some(schema) = response.schema {
            *decoder = Some(Self::new(schema)?);
        }
        let decoder = decoder.as_ref().ok_or_else(malformed)?;
        let mut events = Vec::with_capacity(response.events.len());
        // A later release may add kinds of events.
        for event in response.events.into_iter().filter_map(|event| event.event) {
            events.push(decoder.event(event).ok_or_else(malformed)?);
        }
        Ok(ChangePage {
            events,
            cursor: response.cursor,
            is_caught_up: response.caught_up,
            resolved: (response.resolved > 0)
                .then(|| UNIX_EPOCH + Duration::from_micros(response.resolved)),
            schema: Arc::clone(&decoder.schema),
        })
    }

    fn new(schema: proto::ChangeSchema) -> Result<Self, RequestError> {
        let columns: Arc<[ColumnSpec]> = schema
            .columns
            .into_iter()
            .map(convert::column)
            .collect::<Result<_, _>>()?;
        let (key, rest) = columns
            .split_at_checked(schema.partition_key_count as usize)
            .ok_or_else(malformed)?;
        let clustering = rest
            .get(..schema.clustering_count as usize)
            .ok_or_else(malformed)?;
        let kinds = repeat_n(ColumnKind::PartitionKey, key.len())
            .chain(repeat_n(ColumnKind::Clustering, clustering.len()))
            .chain(repeat_n(ColumnKind::Static, schema.static_count as usize))
            .chain(repeat(ColumnKind::Regular))
            .take(columns.len())
            .collect();
        let descending = clustering
            .iter()
            .zip(schema.descending)
            .filter(|(_, is_descending)| *is_descending)
            .map(|(column, _)| column.name.clone())
            .collect();
        Ok(Self {
            columns: columns.iter().cloned().map(Arc::new).collect(),
            key: key.into(),
            clustering: clustering.into(),
            schema: Arc::new(ChangeSchema {
                columns,
                kinds,
                descending,
                streams: schema.streams,
                column_dropped_at: schema.column_dropped_at,
                has_before_images: schema.has_before_images,
                has_after_images: schema.has_after_images,
                has_masked_key: schema.has_masked_key,
            }),
        })
    }

    fn event(&self, event: Event) -> Option<ChangeEvent> {
        Some(match event {
            Event::Change(change) => ChangeEvent::Change(Change {
                id: ChangeId(change.id.as_ref().try_into().ok()?),
                stream: change.stream,
                offset: change.offset,
                time: UNIX_EPOCH.checked_add(Duration::from_micros(change.time))?,
                partition: self.partition(change.partition?)?,
                transaction: match change.transaction {
                    Some(tag) => Some(ChangeTransaction {
                        id: Uuid::from_slice(&tag.id).ok()?,
                        changes: tag.changes,
                    }),
                    None => None,
                },
                has_more_rows: change.more_rows,
            }),
            Event::Stored(partition) => ChangeEvent::Stored(self.partition(partition)?),
            Event::ScanFinished(_) => ChangeEvent::ScanFinished,
            Event::Truncate(_) => ChangeEvent::Truncate,
            Event::Schema(_) => ChangeEvent::Schema,
            Event::ReplicaLost(host) => ChangeEvent::ReplicaLost(HostId(host.parse().ok()?)),
        })
    }

    fn partition(&self, partition: proto::PartitionChange) -> Option<PartitionChange> {
        let range = |range: proto::RangeDeletion| RangeDeletion {
            start: range.start.and_then(|bound| self.bound(bound)),
            end: range.end.and_then(|bound| self.bound(bound)),
            deleted_at: range.deleted_at,
        };
        Some(PartitionChange {
            key: row_of(&self.key, partition.key),
            deleted_at: partition.deleted_at,
            images_incomplete: partition.images_incomplete,
            ranges: partition.ranges.into_iter().map(range).collect(),
            rows: partition
                .rows
                .into_iter()
                .map(|row| self.row(row))
                .collect::<Option<_>>()?,
        })
    }

    /// Returns `None` for an open end.
    fn bound(&self, bound: proto::range_deletion::Bound) -> Option<RangeBound> {
        let columns = self
            .clustering
            .iter()
            .take(bound.prefix.len())
            .cloned()
            .collect();
        (!bound.prefix.is_empty()).then(|| RangeBound {
            prefix: row_of(&columns, bound.prefix),
            is_inclusive: bound.inclusive,
        })
    }

    fn row(&self, row: proto::RowChange) -> Option<RowChange> {
        Some(RowChange {
            clustering: (!row.is_static).then(|| row_of(&self.clustering, row.clustering)),
            deleted_at: row.deleted_at,
            inserted_at: row.marker.map(|marker| marker.timestamp),
            expires_at: row.marker.and_then(|marker| marker.expires_at),
            cells: row
                .cells
                .into_iter()
                .map(|cell| self.cell(cell))
                .collect::<Option<_>>()?,
            current: row
                .current
                .map(|current| row_of(&self.schema.columns, current.values)),
            current_follows: row.current_follows,
            current_id: row.current_id,
            current_expiry: row.current_expiry.map(expiry_of),
            before: row.before.map(|image| self.image(image)),
            after: row.after.map(|image| self.image(image)),
        })
    }

    fn image(&self, image: proto::RowImage) -> RowImage {
        RowImage {
            row: image
                .row
                .map(|row| row_of(&self.schema.columns, row.values)),
            expiry: image.expiry.map(expiry_of),
        }
    }

    fn cell(&self, cell: proto::CellChange) -> Option<CellChange> {
        let column = self.columns.get(cell.column as usize)?;
        let key_of = |key, key_type: &CqlType| {
            Some(CellElement::Key(value_from_proto(key), key_type.clone()))
        };
        let (element, value_type) = match (cell.element, &column.cql_type) {
            (None, whole) => (None, whole),
            (Some(Element::Key(key)), CqlType::Set(element)) => (key_of(key, element), &**element),
            (Some(Element::Key(key)), CqlType::Map(key_type, value)) => {
                (key_of(key, key_type), &**value)
            }
            (Some(Element::Position(path)), CqlType::List(element)) => {
                (Some(CellElement::Position(path)), &**element)
            }
            (Some(Element::Field(name)), CqlType::UserType(user_type)) => {
                let (_, field_type) = user_type.fields.iter().find(|(field, _)| *field == name)?;
                (Some(CellElement::Field(name)), field_type)
            }
            _ => return None,
        };
        Some(CellChange {
            column: Arc::clone(column),
            element,
            value: cell.value.map_or(Value::Null, value_from_proto),
            value_type: value_type.clone(),
            timestamp: cell.timestamp,
            expires_at: cell.expires_at,
        })
    }
}

const fn expiry_of(expiry: proto::RowExpiry) -> RowExpiry {
    RowExpiry {
        first: expiry.first,
        row: expiry.row,
    }
}

fn row_of(columns: &Arc<[ColumnSpec]>, values: Vec<proto::Value>) -> Row {
    Row::new(
        Arc::clone(columns),
        values.into_iter().map(value_from_proto).collect(),
    )
}
