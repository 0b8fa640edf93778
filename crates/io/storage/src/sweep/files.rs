//! Lists the SST files of a table, and verifies their checksums.

use crate::encrypted_env;
use crate::pacer::Pacer;
use crate::state::State;
use crate::table::Table;
use quorate_engine::EngineError;
use quorate_types::{Token, TokenRange};
use rocksdb::ColumnFamilyMetaDataOptions;
use rust_librocksdb_sys::sst;
use std::path::PathBuf;

/// An SST file. A compaction may delete it at any time.
#[derive(PartialEq, Eq)]
pub(crate) struct File {
    /// Later files have higher numbers.
    pub(crate) number: u64,
    pub(super) level: i32,
    pub(super) bytes: u64,
    /// `None` if the file has only index entries and the log position.
    pub(super) tokens: Option<TokenRange>,
}

impl File {
    pub(crate) fn path(&self, state: &State) -> PathBuf {
        state
            .config
            .rocksdb_directory()
            .join(format!("{:06}.sst", self.number))
    }
}

pub(crate) fn list(state: &State, table: &Table) -> Result<Vec<File>, EngineError> {
    let family = table
        .handle(&state.db)
        .ok_or(EngineError::UnknownTable(table.id))?;
    let levels = state
        .db
        .get_column_family_metadata_cf_with_options(&family, &ColumnFamilyMetaDataOptions::new());
    let mut files = Vec::new();
    for level in &levels {
        files.extend(level.sst_files().filter_map(|file| {
            let start = token_of(&file.smallest_key()).map_or(i64::MIN, |token| token.value() - 1);
            Some(File {
                number: file
                    .relative_filename()
                    .strip_suffix(".sst")?
                    .parse()
                    .ok()?,
                level: level.level(),
                bytes: file.size(),
                tokens: token_of(&file.largest_key()).and_then(|end| TokenRange::new(start, end)),
            })
        }));
    }
    Ok(files)
}

fn token_of(key: &[u8]) -> Option<Token> {
    let bytes = *key.first_chunk::<8>()?;
    (bytes != [0; 8]).then(|| Token::from_sorted_bytes(bytes))
}

/// Verifies the files that end in a range, and reports the corrupt ones as a read would. A file without rows belongs to
/// a token that its number determines, which spreads a large index over the ring.
pub(crate) fn verify(state: &State, table: &Table, range: TokenRange) -> Result<(), EngineError> {
    let mut pacer = Pacer::new(&state.health);
    let environment = encrypted_env::of(state.config.key.as_ref());
    let mut result = Ok(());
    for file in list(state, table)? {
        let token = file.tokens.map_or_else(
            || Token::of_key(&file.number.to_be_bytes()),
            TokenRange::end,
        );
        if !range.contains(token) {
            continue;
        }
        let path = file.path(state);
        if let Err(message) = sst::verify(&path, environment)
            && path.exists()
        {
            state.health.corrupt_files.report(&message);
            result = Err(EngineError::Io(format!(
                "failed to verify a file: {message}"
            )));
        }
        pacer.pause()?;
    }
    result
}
