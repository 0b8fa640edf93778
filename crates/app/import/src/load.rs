//! Sends rows to Quorate with the `Load` call, in requests of bounded size.

use crate::context::Context;
use crate::retry::outcome_of;
use crate::windows::REQUEST_ROWS;
use anyhow::Context as _;
use proto::load_cell::{Element, ExpectedCounter};
use quorate_client::{Client, ClientError, ConsistencyLevel, Failure, REQUEST_BYTES_MAX, proto};
use quorate_query::{LoadCell, LoadElement, LoadRow, RejectedRow};

/// The size of a full request, by [`LoadRow::bytes`]. A larger row is divided between its cells.
const REQUEST_BYTES: usize = 2 << 20;
/// The size of the largest cell that is sent. The rest of a request is for the key and the column names.
const CELL_BYTES_MAX: usize = REQUEST_BYTES_MAX - (1 << 20);

/// The table that receives rows, and the columns to which their cells refer.
pub(crate) struct LoadTarget {
    pub(crate) keyspace: String,
    pub(crate) table: String,
    pub(crate) columns: Vec<String>,
    pub(crate) consistency: ConsistencyLevel,
}

/// Some or all cells of a row.
struct Piece<'a> {
    /// The index of the row.
    index: usize,
    row: &'a LoadRow,
    cells: &'a [LoadCell],
    bytes: usize,
}

impl LoadTarget {
    /// Writes the rows with retries, and returns those that were rejected, in order.
    pub(crate) async fn load(
        &self,
        cx: &Context,
        client: &Client,
        rows: &[LoadRow],
    ) -> anyhow::Result<Vec<RejectedRow>> {
        let (mut pieces, mut rejected) = pieces(rows);
        // The target judges each piece separately, so it could store one part of a row and reject another.
        for of_row in pieces.chunk_by(|piece, next| piece.index == next.index) {
            if of_row.len() > 1 {
                rejected.extend(self.send(cx, client, of_row, true).await?);
            }
        }
        pieces.retain(|piece| {
            rejected
                .iter()
                .all(|rejection| rejection.row != piece.index)
        });
        let mut refused = self.send(cx, client, &pieces, false).await?;
        note_stored_pieces(&pieces, &mut refused);
        rejected.append(&mut refused);
        rejected.sort_by_key(|rejection| rejection.row);
        rejected.dedup_by_key(|rejection| rejection.row);
        Ok(rejected)
    }

    /// Sends the pieces in requests that fit the window. A failed request is divided again before it is repeated.
    async fn send(
        &self,
        cx: &Context,
        client: &Client,
        mut unsent: &[Piece<'_>],
        dry_run: bool,
    ) -> anyhow::Result<Vec<RejectedRow>> {
        let action = format!("writing {}.{} to Quorate", self.keyspace, self.table);
        let window = &cx.windows.target_writes;
        let mut backoff = cx.backoff();
        let mut rejected = Vec::new();
        while !unsent.is_empty() {
            let rows_max = REQUEST_ROWS.min(window.size() as usize);
            let (pieces, rest) = split_chunk(unsent, rows_max, |piece| piece.bytes);
            // Large rows count as several, so that every full request has the same weight.
            let bytes: usize = pieces.iter().map(|piece| piece.bytes).sum();
            let weight = (bytes / (REQUEST_BYTES / REQUEST_ROWS)).clamp(pieces.len(), REQUEST_ROWS);
            let permit = backoff.admit(&action, window, weight).await?;
            let request = proto::LoadRequest {
                keyspace: self.keyspace.clone(),
                table: self.table.clone(),
                columns: self.columns.clone(),
                rows: pieces.iter().map(row_message).collect(),
                consistency: proto::Consistency::from(self.consistency).into(),
                timeout_micros: 0,
                dry_run,
            };
            let result = Box::pin(client.load_explained(request)).await;
            let explained_action = match result.as_ref().err().and_then(Failure::explanation) {
                Some(explanation) => format!("{action} ({explanation})"),
                None => action.clone(),
            };
            let result = result.map_err(ClientError::from);
            permit.finish(outcome_of(&result));
            let response = match result {
                Ok(response) => response,
                Err(error) => {
                    backoff.wait(&explained_action, error).await?;
                    continue;
                }
            };
            for rejection in response.rejected {
                let piece = pieces
                    .get(rejection.row as usize)
                    .context("the target rejected a row that was not sent")?;
                rejected.push(RejectedRow {
                    row: piece.index,
                    reason: rejection.reason,
                    counter_changed: rejection.counter_changed,
                });
            }
            unsent = rest;
            backoff = cx.backoff();
        }
        Ok(rejected)
    }
}

/// Adds a warning to the rejections of each row of which other pieces were stored. A dry run cannot prevent that,
/// because only the stored pieces together reach the target's limit for a row.
fn note_stored_pieces(pieces: &[Piece<'_>], rejected: &mut [RejectedRow]) {
    rejected.sort_by_key(|rejection| rejection.row);
    for of_row in rejected.chunk_by_mut(|one, next| one.row == next.row) {
        let refused = of_row.len();
        for rejection in of_row {
            let sent = pieces.iter().filter(|piece| piece.index == rejection.row);
            let sent = sent.count();
            if sent > refused {
                rejection.reason = format!(
                    "the target now has an incomplete row, because it stored only {} of {sent} parts: {}",
                    sent - refused,
                    rejection.reason
                );
            }
        }
    }
}

/// Divides large rows, and rejects those with a cell that fits into no request.
fn pieces(rows: &[LoadRow]) -> (Vec<Piece<'_>>, Vec<RejectedRow>) {
    let (mut pieces, mut rejected) = (Vec::with_capacity(rows.len()), Vec::new());
    for (index, row) in rows.iter().enumerate() {
        let bytes = row.bytes();
        if bytes <= REQUEST_BYTES || row.cells.is_empty() {
            pieces.push(Piece {
                index,
                row,
                cells: &row.cells,
                bytes,
            });
        } else if let Some(bytes) = row
            .cells
            .iter()
            .map(LoadCell::bytes)
            .find(|bytes| *bytes > CELL_BYTES_MAX)
        {
            rejected.push(RejectedRow {
                row: index,
                reason: format!(
                    "a cell needs {bytes} bytes, but a write can have at most {CELL_BYTES_MAX}"
                ),
                counter_changed: false,
            });
        } else {
            // Each piece counts as the whole row, and so gets a request of its own.
            let chunks = chunks(&row.cells, usize::MAX, LoadCell::bytes);
            pieces.extend(chunks.into_iter().map(|cells| Piece {
                index,
                row,
                cells,
                bytes,
            }));
        }
    }
    (pieces, rejected)
}

/// Divides items into chunks of at most `count_max` items and [`REQUEST_BYTES`]. A larger item is a chunk of its own.
fn chunks<T>(mut items: &[T], count_max: usize, bytes_of: impl Fn(&T) -> usize) -> Vec<&[T]> {
    let mut chunks = Vec::new();
    while !items.is_empty() {
        let (chunk, rest) = split_chunk(items, count_max, &bytes_of);
        chunks.push(chunk);
        items = rest;
    }
    chunks
}

/// Returns the first of the [`chunks`] of some items, and the other items.
fn split_chunk<T>(items: &[T], count_max: usize, bytes_of: impl Fn(&T) -> usize) -> (&[T], &[T]) {
    let mut bytes = 0;
    let fitting = items.iter().take(count_max).take_while(|item| {
        bytes += bytes_of(item);
        bytes <= REQUEST_BYTES
    });
    items.split_at(fitting.count().max(1))
}

fn row_message(piece: &Piece<'_>) -> proto::LoadRow {
    proto::LoadRow {
        key: piece.row.key.clone(),
        cells: piece.cells.iter().map(cell_message).collect(),
        marker: piece.row.marker.map(|marker| proto::load_row::Marker {
            timestamp: marker.timestamp,
            expires_at: marker.expires_at,
        }),
        deleted_at: piece.row.deleted_at,
    }
}

fn cell_message(cell: &LoadCell) -> proto::LoadCell {
    proto::LoadCell {
        column: cell.column,
        element: match &cell.element {
            LoadElement::Whole => None,
            LoadElement::Key(key) => Some(Element::Key(key.clone())),
            LoadElement::Index(index) => Some(Element::Index(*index)),
            LoadElement::CounterIf(value) => {
                Some(Element::ExpectedCounter(ExpectedCounter { value: *value }))
            }
        },
        value: cell.value.clone(),
        timestamp: cell.timestamp,
        expires_at: cell.expires_at,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(cells: usize, value_bytes: usize) -> LoadRow {
        let cell = LoadCell {
            column: 0,
            element: LoadElement::Whole,
            value: Some(vec![0_u8; value_bytes].into()),
            timestamp: 1,
            expires_at: None,
        };
        LoadRow {
            cells: vec![cell; cells],
            ..LoadRow::default()
        }
    }

    #[test]
    fn large_rows_are_divided_and_oversized_cells_are_rejected() {
        let rows = [
            row(0, 0),
            row(1, 9),
            row(5, REQUEST_BYTES / 3),
            row(1, CELL_BYTES_MAX),
            row(1, REQUEST_BYTES),
            row(2, 9),
        ];
        let (pieces, rejected) = pieces(&rows);
        let requests: Vec<Vec<_>> = chunks(&pieces, REQUEST_ROWS, |piece| piece.bytes)
            .iter()
            .map(|request| {
                request
                    .iter()
                    .map(|piece| (piece.index, piece.cells.len()))
                    .collect()
            })
            .collect();
        assert_eq!(
            requests,
            [
                vec![(0, 0), (1, 1)],
                vec![(2, 2)],
                vec![(2, 2)],
                vec![(2, 1)],
                vec![(4, 1)],
                vec![(5, 2)]
            ]
        );
        assert!(matches!(rejected[..], [RejectedRow { row: 3, .. }]));
    }

    #[test]
    fn rejection_says_that_other_pieces_were_stored() {
        let rows = [row(3, REQUEST_BYTES / 2), row(1, 9)];
        let mut rejected = [0, 1].map(|index| RejectedRow {
            row: index,
            reason: "full".to_owned(),
            counter_changed: false,
        });
        note_stored_pieces(&pieces(&rows).0, &mut rejected);
        assert!(rejected[0].reason.ends_with("only 2 of 3 parts: full"));
        assert_eq!(rejected[1].reason, "full");
    }

    #[test]
    fn requests_are_limited_by_their_number_of_rows() {
        assert_eq!(chunks(&[1, 2, 3], 2, |_| 0), [&[1, 2][..], &[3]]);
    }
}
