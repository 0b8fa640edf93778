//! Removes one SST file from a column family without reading it.
//!
//! RocksDB can delete files only by key range, in all levels at once, and never in level 0. It can, however, leave a
//! compaction to a service. This service reports that the compaction of the chosen file has no output, and returns all
//! other compactions to RocksDB. The removal is then one atomic record in the MANIFEST.

use crate::index_set::Family;
use rocksdb::{
    CompactionOptions, CompactionService, CompactionServiceJobInfo, CompactionServiceJobStatus, DB,
    LiveFile, ScheduleResponse,
};
use std::cell::RefCell;
use std::ffi::CStr;

/// A serialized `CompactionServiceResult` without files. The flag turns off the check that every key was read.
const NO_OUTPUT: &[u8] = b"\x01\0\0\0stats={has_accurate_num_input_records=false;};";

thread_local! {
    /// The files that this thread may remove. RocksDB compacts chosen files on the caller's thread.
    static REMOVABLE: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

/// The compaction service of the database.
pub(crate) struct FileRemover;

impl CompactionService for FileRemover {
    fn name(&self) -> &CStr {
        c"quorate.file_remover"
    }

    fn schedule(&self, _: &CompactionServiceJobInfo<'_>, job: &[u8]) -> ScheduleResponse {
        let is_removal = REMOVABLE.with_borrow(|names| reads_only(job, names));
        ScheduleResponse::from_status(if is_removal {
            CompactionServiceJobStatus::Success
        } else {
            CompactionServiceJobStatus::UseLocal
        })
    }

    fn wait(&self, _: &CStr, result: &mut Vec<u8>) -> CompactionServiceJobStatus {
        result.extend_from_slice(NO_OUTPUT);
        CompactionServiceJobStatus::Success
    }
}

/// Returns whether all input files of a serialized job are among `names`. The job has them in hexadecimal.
fn reads_only(job: &[u8], names: &[String]) -> bool {
    let job = String::from_utf8_lossy(job);
    let field = job.split_once("input_files=");
    let Some((inputs, _)) = field.and_then(|(_, rest)| rest.split_once(';')) else {
        return false;
    };
    inputs.trim_matches(['{', '}']).split(':').all(|input| {
        let bytes = (0..input.len())
            .step_by(2)
            .map(|at| u8::from_str_radix(input.get(at..at + 2)?, 16).ok());
        names
            .iter()
            .any(|name| name.bytes().map(Some).eq(bytes.clone()))
    })
}

/// Removes a file, and the files of its level that share a boundary key with it. If any of them is not among
/// `removable`, RocksDB runs an ordinary compaction instead.
pub(crate) fn remove(
    db: &DB,
    family: &Family<'_>,
    file: &LiveFile,
    removable: &[String],
) -> Result<(), rocksdb::Error> {
    let mut options = CompactionOptions::default();
    options.set_max_subcompactions(1);
    REMOVABLE.set(removable.to_vec());
    let removed = db.compact_files_cf(family, &options, [file.name.as_str()], file.level);
    REMOVABLE.set(Vec::new());
    removed.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_with_any_other_input_is_left_to_rocksdb() {
        let names = ["1".to_owned(), "2".to_owned()];
        assert!(reads_only(b"a=b;input_files=31:32;c=d;", &names));
        for job in [
            "input_files=31:33;",
            "input_files=3132;",
            "input_files=;",
            "inputs=31;",
        ] {
            assert!(!reads_only(job.as_bytes(), &names), "{job}");
        }
    }
}
