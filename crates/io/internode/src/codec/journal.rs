//! Converts the messages about change journals.

use super::{Malformed, id_from_bytes, id_to_bytes};
use crate::proto::journal_reply::{Page, Partition, State};
use crate::proto::journal_request::{Query, Range, Tables};
use crate::{JournalQuery, JournalReply, PeerRequest, proto};
use quorate_data::{Bound, Slice};
use quorate_engine::journal::{Change, ChangePage, Cursor, Visit};
use quorate_repair::{Checkpoint, JournalState};
use quorate_types::{Epoch, TableId, Token, TokenRange};
use std::collections::BTreeMap;
use std::time::Duration;

pub(super) fn request_to_proto(epoch: Epoch, query: JournalQuery) -> proto::JournalRequest {
    let of = |table: TableId, range: TokenRange, since: &[u64]| Range {
        table: id_to_bytes(table.0),
        start: range.start(),
        end: range.end().value(),
        since: since.to_vec(),
    };
    let query = match query {
        JournalQuery::States(tables) => Query::States(Tables {
            ids: tables.iter().map(|table| id_to_bytes(table.0)).collect(),
        }),
        JournalQuery::Checkpoints(table, range) => Query::Checkpoints(of(table, range, &[])),
        JournalQuery::Changes(table, range, since) => {
            Query::Changes(of(table, range, &since.to_words()))
        }
        JournalQuery::Record(checkpoints) => {
            Query::Record(Checkpoint::encode_all(&checkpoints).into())
        }
    };
    proto::JournalRequest {
        epoch: epoch.0,
        query: Some(query),
    }
}

pub(super) fn request_from_proto(request: proto::JournalRequest) -> Result<PeerRequest, Malformed> {
    let query = match request.query.ok_or(Malformed("a journal query"))? {
        Query::States(tables) => JournalQuery::States(
            tables
                .ids
                .iter()
                .map(|id| table(id))
                .collect::<Result<_, _>>()?,
        ),
        Query::Checkpoints(of) => {
            JournalQuery::Checkpoints(table(&of.table)?, range(of.start, of.end)?)
        }
        Query::Changes(of) => {
            let words =
                <[u64; 4]>::try_from(of.since).map_err(|_| Malformed("a journal cursor"))?;
            JournalQuery::Changes(
                table(&of.table)?,
                range(of.start, of.end)?,
                Visit::from_words(words),
            )
        }
        Query::Record(bytes) => JournalQuery::Record(checkpoints(&bytes)?),
    };
    Ok(PeerRequest::Journal(Epoch(request.epoch), Box::new(query)))
}

pub(super) fn reply_to_proto(reply: JournalReply) -> proto::JournalReply {
    let states = reply.states.into_iter().map(|(table, state)| State {
        table: id_to_bytes(table.0),
        origin: state.cursor.origin,
        position: state.cursor.position,
        lag_micros: state
            .lag
            .and_then(|lag| u64::try_from(lag.as_micros()).ok()),
    });
    proto::JournalReply {
        states: states.collect(),
        checkpoints: Checkpoint::encode_all(&reply.checkpoints).into(),
        changes: reply.changes.map(page_to_proto),
    }
}

pub(super) fn reply_from_proto(reply: proto::JournalReply) -> Result<JournalReply, Malformed> {
    let mut states = BTreeMap::new();
    for state in reply.states {
        let cursor = Cursor {
            origin: state.origin,
            position: state.position,
        };
        let lag = state.lag_micros.map(Duration::from_micros);
        states.insert(table(&state.table)?, JournalState { lag, cursor });
    }
    Ok(JournalReply {
        states,
        checkpoints: checkpoints(&reply.checkpoints)?,
        changes: reply.changes.map(page_from_proto).transpose()?,
    })
}

fn page_to_proto(page: ChangePage) -> Page {
    let partitions = page
        .partitions
        .into_iter()
        .map(|((_, key), change)| Partition {
            key,
            bounds: change
                .slices
                .into_iter()
                .flat_map(|slice| [slice.start.0, slice.end.0])
                .collect(),
            has_paxos_state: change.has_paxos_state,
            is_widened: change.is_widened,
        });
    Page {
        start: page.range.start(),
        end: page.range.end().value(),
        partitions: partitions.collect(),
    }
}

fn page_from_proto(page: Page) -> Result<ChangePage, Malformed> {
    let mut partitions = BTreeMap::new();
    for partition in page.partitions {
        let slices = partition.bounds.chunks(2).map(|pair| match pair {
            [start, end] if start < end => Ok(Slice {
                start: Bound(start.clone()),
                end: Bound(end.clone()),
            }),
            _ => Err(Malformed("a slice")),
        });
        let change = Change {
            slices: slices.collect::<Result<_, _>>()?,
            has_paxos_state: partition.has_paxos_state,
            is_widened: partition.is_widened,
        };
        partitions.insert((Token::of_key(&partition.key), partition.key), change);
    }
    Ok(ChangePage {
        range: range(page.start, page.end)?,
        partitions,
    })
}

fn table(id: &[u8]) -> Result<TableId, Malformed> {
    id_from_bytes(id).map(TableId)
}

fn range(start: i64, end: i64) -> Result<TokenRange, Malformed> {
    TokenRange::new(start, Token::new(end)).ok_or(Malformed("a token range"))
}

fn checkpoints(bytes: &[u8]) -> Result<Vec<Checkpoint>, Malformed> {
    Checkpoint::decode_all(bytes).ok_or(Malformed("a checkpoint"))
}
