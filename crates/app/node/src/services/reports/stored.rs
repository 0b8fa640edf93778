//! Loads and encodes the files in which the time series and the statement history outlast a restart.

use super::LocalReporter;
use crate::World;
use crate::context::state_files::{HISTORY, RECENT_HISTORY, STATEMENTS};
use bytes::Bytes;
use quorate_diagnostics::history::StoredHistory;
use quorate_diagnostics::requests::StatementHistory;
use std::sync::Arc;

/// The name and the contents of a state file.
pub(crate) type EncodedFile = (&'static str, String);

/// The stored form of a reporter's history.
pub(crate) struct HistoryFiles<W: World>(pub(crate) Arc<LocalReporter<W>>);

impl<W: World> HistoryFiles<W> {
    /// Continues the history of earlier runs. It must be called before the first sample.
    pub(crate) fn load(&self) {
        let reporter = &*self.0;
        let context = &reporter.context;
        let uptime = context.now().since(reporter.opened);
        let opened_millis = context
            .clock
            .unix_millis()
            .saturating_sub(uptime.as_millis() as u64);
        // The loader has logged any error.
        for file in [HISTORY, RECENT_HISTORY] {
            if let Ok(Some(stored)) =
                file.load(&context.world, |json| StoredHistory::from_json(&json).ok())
            {
                let sampled = &mut *reporter.sampled();
                stored.restore(
                    &mut sampled.history,
                    &mut sampled.table_histories,
                    reporter.opened,
                    opened_millis,
                );
            }
        }
        let decode = |json: Bytes| StatementHistory::from_json(&json).ok();
        if let Ok(Some(history)) = STATEMENTS.load(&context.world, decode) {
            reporter.request_monitor.restore_statement_history(history);
        }
    }

    /// Encodes the node's newest samples.
    pub(crate) fn encode_recent(&self) -> Vec<EncodedFile> {
        let reporter = &*self.0;
        let context = &reporter.context;
        let stored = StoredHistory::recent(
            &reporter.sampled().history,
            context.now(),
            context.clock.unix_millis(),
        );
        vec![(RECENT_HISTORY.name, stored.to_json())]
    }

    /// Encodes all time series and the statement history.
    pub(crate) fn encode_all(&self) -> Vec<EncodedFile> {
        let reporter = &*self.0;
        let context = &reporter.context;
        let sampled = reporter.sampled();
        let stored = StoredHistory::all(
            &sampled.history,
            &sampled.table_histories,
            context.now(),
            context.clock.unix_millis(),
        );
        drop(sampled);
        let statements = reporter
            .request_monitor
            .update_statement_history()
            .to_json();
        vec![
            (HISTORY.name, stored.to_json()),
            (STATEMENTS.name, statements),
        ]
    }
}
