//! Tells the operator what to do when a disk fault stops the node, because a restart alone would meet it again.

use quorate_engine::EngineError;
use quorate_node::{OutOfService, StartError};
use std::error::Error;

/// Returns whether an error is a disk fault without a specific remedy. Corrupt table files and an unreadable commit log
/// or metadata log have other errors, and advice of their own.
fn needs_advice(error: &(dyn Error + 'static)) -> bool {
    if let Some(error) = error.downcast_ref::<std::io::Error>() {
        quorate_storage::is_disk_fault(error)
    } else if let Some(error) = error.downcast_ref::<EngineError>() {
        error.is_disk_fault()
    } else if let Some(error) = error.downcast_ref::<StartError>() {
        error.is_disk_fault()
    } else {
        matches!(
            error.downcast_ref::<OutOfService>(),
            Some(OutOfService::Storage(_))
        )
    }
}

/// Appends the general remedy to a disk fault that has no specific one.
pub(crate) fn add_to(error: anyhow::Error) -> anyhow::Error {
    if !error.chain().any(needs_advice) {
        return error;
    }
    anyhow::anyhow!(
        "{error:#}; check the disk. If the error persists, move the data directory away and start with --replace and \
         this node's host ID from `quorate admin status`, to stream the data from the other replicas"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use nix::errno::Errno;
    use quorate_engine::LogFault;
    use quorate_node::{BlobError, CorruptLog, LoadError};

    fn gets_advice(error: impl Error + Send + Sync + 'static) -> bool {
        let error = anyhow::Error::new(error).context("cannot start");
        format!("{:#}", add_to(error)).contains("check the disk")
    }

    #[test]
    fn advice_depends_on_the_type_of_an_error_and_not_on_its_text() {
        let text = || "Input/output error".to_owned();
        let blob = |is_fault| BlobError::read("promises", text()).with_disk_fault(is_fault);
        assert!(gets_advice(std::io::Error::from(Errno::EIO)));
        assert!(gets_advice(EngineError::DiskFault(String::new())));
        assert!(gets_advice(StartError::Blob(blob(true))));
        assert!(gets_advice(OutOfService::Storage(String::new())));

        assert!(!gets_advice(std::io::Error::other(text())));
        assert!(!gets_advice(EngineError::Io(text())));
        assert!(!gets_advice(EngineError::Log(LogFault::Unreadable, text())));
        assert!(!gets_advice(StartError::Blob(blob(false))));
        assert!(!gets_advice(OutOfService::Job(text())));
        let renewable = LoadError::Corrupt(CorruptLog::Unreadable(blob(true)));
        assert!(!gets_advice(StartError::Metadata(renewable)));
    }
}
