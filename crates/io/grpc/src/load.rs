//! Converts the messages of the `Load` call.

use crate::{convert, proto};
use proto::load_cell::Element;
use quorate_query::{LoadCell, LoadElement, LoadMarker, LoadRow};
use quorate_request::{Load, Loaded};
use quorate_types::RequestError;
use std::time::Duration;

pub(crate) fn request(
    request: proto::LoadRequest,
    timeout: Option<Duration>,
) -> Result<Load, RequestError> {
    let options = proto::Options {
        consistency: request.consistency,
        timeout_micros: request.timeout_micros,
        ..proto::Options::default()
    };
    Ok(Load {
        options: convert::options(Some(options), timeout)?,
        keyspace: request.keyspace,
        table: request.table,
        columns: request.columns,
        is_dry_run: request.dry_run,
        rows: request.rows.into_iter().map(row).collect(),
    })
}

fn row(row: proto::LoadRow) -> LoadRow {
    LoadRow {
        key: row.key,
        marker: row.marker.map(|marker| LoadMarker {
            timestamp: marker.timestamp,
            expires_at: marker.expires_at,
        }),
        deleted_at: row.deleted_at,
        cells: row.cells.into_iter().map(cell).collect(),
    }
}

fn cell(cell: proto::LoadCell) -> LoadCell {
    LoadCell {
        column: cell.column,
        element: match cell.element {
            None => LoadElement::Whole,
            Some(Element::Key(key)) => LoadElement::Key(key),
            Some(Element::Index(index)) => LoadElement::Index(index),
            Some(Element::ExpectedCounter(expected)) => LoadElement::CounterIf(expected.value),
        },
        value: cell.value,
        timestamp: cell.timestamp,
        expires_at: cell.expires_at,
    }
}

pub(crate) fn response(loaded: Loaded) -> proto::LoadResponse {
    let rejected = loaded
        .rejected
        .into_iter()
        .map(|rejected| proto::load_response::RejectedRow {
            row: rejected.row as u32,
            reason: rejected.reason,
            counter_changed: rejected.counter_changed,
        });
    proto::LoadResponse {
        rejected: rejected.collect(),
        warnings: loaded.warnings,
    }
}
