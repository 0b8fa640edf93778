//! The rows of one token range in a backup.

use crate::{Chunk, PartCursors};
use quorate_types::{Token, TokenRange};
use serde::{Deserialize, Serialize};

/// The rows of one token range.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "StoredPart", into = "StoredPart")]
pub struct Part {
    /// The token before the range.
    pub start: i64,
    /// The last token of the range.
    pub end: i64,
    /// Whether every page was read from all replicas.
    pub all_replicas: bool,
    /// The chunks in token order. Rows outside the range are ignored.
    pub chunks: Vec<Chunk>,
    /// The chunks of the [`Patch`](crate::Patch), in token order.
    pub patch: Vec<Chunk>,
    /// The point from which the next backup can continue.
    pub cursors: Option<PartCursors>,
}

impl Part {
    /// Returns a part without rows.
    pub const fn empty(start: i64, end: i64) -> Self {
        Self {
            start,
            end,
            all_replicas: true,
            chunks: Vec::new(),
            patch: Vec::new(),
            cursors: None,
        }
    }

    /// Returns the chunks, followed by those of the patch.
    pub fn all_chunks(&self) -> impl Iterator<Item = &Chunk> {
        self.chunks.iter().chain(&self.patch)
    }

    /// Returns the tokens that one of the chunks contributes.
    pub fn tokens_of(&self, chunk: &Chunk) -> Option<TokenRange> {
        TokenRange::new(
            self.start.max(chunk.first.saturating_sub(1)),
            Token::new(self.end.min(chunk.last)),
        )
    }

    /// Removes chunks. No backup can continue a part that has lost one.
    pub(crate) fn retain_chunks(&mut self, is_kept: impl Fn(&Chunk) -> bool) {
        if !self.all_chunks().all(&is_kept) {
            self.cursors = None;
            for chunks in [&mut self.chunks, &mut self.patch] {
                chunks.retain(&is_kept);
                chunks.shrink_to_fit();
            }
        }
    }
}

/// A part with a patch has `patched` in place of `chunks`, so that release 0.4.0 fails instead of restoring old rows.
#[derive(Serialize, Deserialize)]
struct StoredPart {
    start: i64,
    end: i64,
    all_replicas: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    chunks: Option<Vec<Chunk>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    patched: Option<(Vec<Chunk>, Vec<Chunk>)>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cursors: Option<PartCursors>,
}

impl From<Part> for StoredPart {
    fn from(part: Part) -> Self {
        let (chunks, patched) = if part.patch.is_empty() {
            (Some(part.chunks), None)
        } else {
            (None, Some((part.chunks, part.patch)))
        };
        Self {
            start: part.start,
            end: part.end,
            all_replicas: part.all_replicas,
            chunks,
            patched,
            cursors: part.cursors,
        }
    }
}

impl TryFrom<StoredPart> for Part {
    type Error = &'static str;

    fn try_from(part: StoredPart) -> Result<Self, Self::Error> {
        let unpatched = part.chunks.map(|chunks| (chunks, Vec::new()));
        let (chunks, patch) = unpatched
            .xor(part.patched)
            .ok_or("a part needs either `chunks` or `patched`")?;
        Ok(Self {
            start: part.start,
            end: part.end,
            all_replicas: part.all_replicas,
            chunks,
            patch,
            cursors: part.cursors,
        })
    }
}
