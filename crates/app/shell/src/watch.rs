//! The WATCH command, which repeats the last SELECT.

use crate::errors::ShellError;
use crate::session::Session;
use quorate_cql::ast::{RowStatement, Statement};
use quorate_cql::parse_statement;
use std::num::NonZeroU64;
use std::time::Duration;

/// The arguments of WATCH.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Watch {
    interval: Duration,
    /// `None` repeats until an interrupt or an error.
    count: Option<NonZeroU64>,
}

impl Watch {
    pub(crate) fn parse(args: &[&str]) -> Option<Self> {
        let (interval, count) = match args {
            [] => ("2", None),
            [interval] => (*interval, None),
            [interval, count] => (*interval, Some(count.parse().ok()?)),
            _ => return None,
        };
        let interval = crate::args::seconds(interval)
            .ok()
            .or_else(|| quorate_value::Duration::parse_elapsed(interval))?;
        (!interval.is_zero()).then_some(Self { interval, count })
    }
}

impl Session {
    pub(crate) async fn watch(&mut self, watch: Watch) -> Result<(), ShellError> {
        let cql = self.last_statement.clone();
        if !matches!(
            parse_statement(&cql),
            Ok(Statement::Rows(RowStatement::Select(_)))
        ) {
            return Err(ShellError::command(
                "WATCH repeats the last statement, which must be a SELECT",
            ));
        }
        self.is_watching = true;
        for round in 0..watch.count.map_or(u64::MAX, NonZeroU64::get) {
            if round > 0 {
                tokio::time::sleep(watch.interval).await;
            }
            self.output.message(&format!(
                "{:.0} (every {:?})",
                jiff::Timestamp::now(),
                watch.interval
            ))?;
            self.run_statement(&cql).await?;
            self.print_timing()?;
            self.output.flush()?;
        }
        Ok(())
    }
}
