//! Executes CQL statements, fetches their pages, and prints rows, warnings, traces and receipts.

use crate::describe::{summarize_table, write_description};
use crate::errors::ShellError;
use crate::format::{OutputFormat, escape_controls, printable, printer};
use crate::session::Session;
use crate::trace::write_trace;
use crate::variables::assign_row;
use quorate_client::{
    Client, ClientError, ColumnSpec, DetailedReceipt, Outcome, Query, QueryResult, RequestError,
    RequestOptions, Response, Row, Scalar,
};
use quorate_cql::{TokenKind, tokenize};
use std::io::Write;
use std::mem;
use std::time::Instant;

/// The first result column of a lightweight transaction (LWT).
const APPLIED: &str = "[applied]";

impl Session {
    /// Executes a statement and prints its result. A bare SETTLE uses the ticket of the last LWT or
    /// transaction with an unknown outcome.
    pub(crate) async fn run_statement(&mut self, cql: &str) -> Result<(), ShellError> {
        if is_only(cql, "SETTLE") {
            let last = self.last_unknown.clone();
            let (ticket, unknown) = last.ok_or_else(|| {
                ShellError::command(
                    "no LWT in this session has had an unknown outcome, nor has a transaction; use SETTLE ticket to check one from another session",
                )
            })?;
            self.output.message(&format!(
                "Checking whether this statement was applied: {unknown}\n"
            ))?;
            return self.run_and_track_ticket(&format!("SETTLE {ticket}")).await;
        }
        self.run_and_track_ticket(cql).await
    }

    /// Executes a statement. If its outcome is unknown, saves the ticket for a later SETTLE.
    async fn run_and_track_ticket(&mut self, cql: &str) -> Result<(), ShellError> {
        let outcome = self.execute_and_print(cql).await;
        if let Err(ShellError::Request(ClientError::Request(RequestError::ConditionalUnknown {
            ticket,
            ..
        }))) = &outcome
        {
            let known = self.last_unknown.take();
            // If a SETTLE fails with the same ticket, keep the text of the original LWT.
            let known = known.filter(|(known, _)| known == ticket);
            let unknown = known.map_or_else(|| cql.to_owned(), |(_, unknown)| unknown);
            self.last_unknown = Some((ticket.clone(), unknown));
        }
        outcome
    }

    async fn execute_and_print(&mut self, cql: &str) -> Result<(), ShellError> {
        let client = self.client().await?;
        self.running_cql = Some(cql.to_owned());
        let prints_lines = is_explain(cql) && !self.format().is_machine_readable();
        let explains = prints_lines && explains_consistency(cql);
        let mut options = self.request_options();
        options.receipt |= explains;
        let mut receipts = Vec::new();
        let outcome = match self.fetch_page(&client, cql, &options, &mut receipts).await {
            Ok(response) if prints_lines => return self.print_explanation(&response, receipts),
            Ok(response) => {
                let applied = response
                    .transaction_applied()
                    .filter(|_| !explains_consistency(cql) || explains_transaction(cql));
                self.print_pages(&client, cql, options, response.into_result(), &mut receipts)
                    .await
                    .and_then(|()| applied.map_or(Ok(()), |applied| self.print_applied(applied)))
            }
            Err(error) => Err(error),
        };
        let printed = self.print_receipts(receipts, self.settings.receipt || explains);
        outcome.and(printed)
    }

    /// Sends one request. Whether or not it succeeds, logs its receipt, and adds it to `receipts` if
    /// `options` ask for one.
    async fn fetch_page(
        &mut self,
        client: &Client,
        cql: &str,
        options: &RequestOptions,
        receipts: &mut Vec<DetailedReceipt>,
    ) -> Result<Response, ShellError> {
        let mut query = Query::new(cql).options(options.clone());
        if let Some(bound) = self.settings.max_staleness {
            query = query.max_staleness(bound);
        }
        if self.receipt_log.is_some() {
            query = query.with_receipt();
        }
        let started_at = Instant::now();
        let outcome = client.send(query).await;
        *self.request_time.get_or_insert_default() += started_at.elapsed();
        let receipt = match &outcome {
            Ok(response) => response.receipt(),
            Err(failure) => {
                self.error_explanation = failure.explanation().map(str::to_owned);
                self.error_causes = failure.causes().to_vec();
                failure.receipt()
            }
        };
        if let Some(receipt) = receipt {
            self.log_receipt(receipt)?;
            if options.receipt || explains_consistency(cql) {
                receipts.push(receipt.clone());
            }
        }
        Ok(outcome.map_err(ClientError::from)?)
    }

    /// Executes DESCRIBE and prints it as cqlsh does, or as rows in a machine-readable format. With `is_short`, a
    /// table is summarized.
    pub(crate) async fn run_describe(
        &mut self,
        cql: &str,
        is_short: bool,
    ) -> Result<(), ShellError> {
        if self.format().is_machine_readable() {
            return self.run_statement(cql).await;
        }
        let client = self.client().await?;
        let mut options = self.request_options();
        self.running_cql = Some(cql.to_owned());
        let started_at = Instant::now();
        let mut rows = Vec::new();
        loop {
            let query = Query::new(cql).options(options.clone());
            let result = client.query(query).await?;
            self.print_warnings(&result)?;
            rows.extend(result.rows);
            match result.paging_state {
                Some(state) => options.paging_state = Some(state),
                None => break,
            }
        }
        self.request_time = Some(started_at.elapsed());
        let screen = self.output.screen(false);
        let mut text = Vec::new();
        if is_short && let Some(summary) = summarize_table(&rows) {
            text = summary.into_bytes();
        } else {
            write_description(&mut text, &rows, screen.columns)?;
        }
        if screen.is_terminal {
            text = escape_controls(&String::from_utf8_lossy(&text)).into_bytes();
        }
        Ok(self.output.results().write_all(&text)?)
    }

    async fn print_pages(
        &mut self,
        client: &Client,
        cql: &str,
        mut options: RequestOptions,
        mut result: QueryResult,
        receipts: &mut Vec<DetailedReceipt>,
    ) -> Result<(), ShellError> {
        self.print_warnings(&result)?;
        if let Some(prefix) = self.variable_prefix.take() {
            let mut rows = mem::take(&mut result.rows);
            // A second row is enough to refuse the result.
            while rows.len() < 2 && result.paging_state.is_some() {
                options.paging_state = result.paging_state.take();
                result = self
                    .fetch_page(client, cql, &options, receipts)
                    .await?
                    .into_result();
                self.print_warnings(&result)?;
                rows.append(&mut result.rows);
            }
            return assign_row(&mut self.variables, &prefix, &rows).map_err(ShellError::Command);
        }
        if result.columns.is_empty() {
            return Ok(());
        }
        let pauses = self.settings.paging
            && !self.format().is_machine_readable()
            && !self.is_watching
            && !self.output.has_pager();
        let terminal = self.output.terminal().filter(|_| pauses);
        let screen = self
            .output
            .screen(terminal.is_some() || self.output.has_pager());
        let mut printer = printer(self.format(), screen);
        let is_count = result
            .columns
            .first()
            .is_none_or(|column| column.name != APPLIED);
        let mut rows: u64 = 0;
        loop {
            rows += result.rows.len() as u64;
            // A long aggregate or filter returns empty pages until it has found something.
            let is_scanning = result.rows.is_empty() && result.paging_state.is_some();
            if !is_scanning {
                printer.page(self.output.results(), &result.columns, &result.rows)?;
            }
            let Some(state) = result.paging_state.take() else {
                break;
            };
            if !is_scanning && let Some(terminal) = terminal.clone() {
                self.output.flush()?;
                let wants_more = tokio::task::spawn_blocking(move || terminal.wants_more());
                if !wants_more.await.unwrap_or(false) {
                    break;
                }
            }
            options.paging_state = Some(state);
            result = self
                .fetch_page(client, cql, &options, receipts)
                .await?
                .into_result();
            self.print_warnings(&result)?;
        }
        Ok(printer.end(self.output.results(), is_count.then_some(rows))?)
    }

    /// Prints whether the condition of a transaction held. A machine-readable format gets it as the result of an LWT.
    fn print_applied(&mut self, applied: bool) -> Result<(), ShellError> {
        if !self.format().is_machine_readable() {
            let line = if applied {
                "Transaction applied."
            } else {
                "Transaction not applied: a condition did not hold."
            };
            return Ok(writeln!(self.output.results(), "{line}")?);
        }
        let columns = [ColumnSpec {
            keyspace: String::new(),
            table: String::new(),
            name: APPLIED.to_owned(),
            cql_type: Scalar::Boolean.into(),
        }];
        let row = Row::new(columns.clone().into(), vec![applied.into()]);
        let mut printer = printer(self.format(), self.output.screen(false));
        printer.page(self.output.results(), &columns, &[row])?;
        Ok(printer.end(self.output.results(), None)?)
    }

    /// Prints the time that the last statement waited for the cluster, if TIMING is on.
    pub(crate) fn print_timing(&mut self) -> Result<(), ShellError> {
        if let Some(time) = self.request_time.take()
            && self.settings.timing
        {
            self.output
                .message(&format!("Time: {:.3} ms", time.as_secs_f64() * 1e3))?;
        }
        Ok(())
    }

    fn print_warnings(&mut self, result: &QueryResult) -> Result<(), ShellError> {
        if result.warnings.is_empty() {
            return Ok(());
        }
        let text = format!("\nWarnings :\n{}\n", result.warnings.join("\n"));
        Ok(self.output.message(&text)?)
    }

    /// Prints the result of either form of EXPLAIN as labelled lines, because some values are too long for
    /// a table.
    fn print_explanation(
        &mut self,
        result: &QueryResult,
        receipts: Vec<DetailedReceipt>,
    ) -> Result<(), ShellError> {
        self.print_warnings(result)?;
        let is_terminal = self.output.terminal().is_some();
        let out = self.output.results();
        writeln!(out)?;
        let mut before = String::new();
        for row in &result.rows {
            let (name, value): (String, String) = (row.get(0)?, row.get(1)?);
            let label = match name.as_str() {
                _ if name == before => "",
                "guarantee" if is_terminal => "summary",
                other => other,
            };
            writeln!(out, "{label:<12} {}", printable(value))?;
            before = name;
        }
        writeln!(out)?;
        self.last_receipts = receipts;
        Ok(())
    }

    fn print_receipts(
        &mut self,
        receipts: Vec<DetailedReceipt>,
        shows_receipts: bool,
    ) -> Result<(), ShellError> {
        if receipts.is_empty() {
            return Ok(());
        }
        let mut text = Vec::new();
        for receipt in &receipts {
            let has_events = !(receipt.steps.is_empty() && receipt.replicas.is_empty());
            if self.settings.tracing && (has_events || receipt.outcome() == Outcome::Ok) {
                write_trace(&mut text, receipt, self.output.screen(false))?;
            }
            if shows_receipts {
                writeln!(text, "\n{}\n", escape_controls(&receipt.to_string()))?;
            }
        }
        self.last_receipts = receipts;
        let mut text = String::from_utf8_lossy(&text).into_owned();
        if self.output.terminal().is_some() {
            // The label is too like `guarantees`, but scripts search for it.
            text = text.replace("\nguarantee    ", "\nsummary      ");
        }
        if self.output.is_machine_readable {
            return Ok(self.output.note(&text)?);
        }
        Ok(self.output.results().write_all(text.as_bytes())?)
    }

    /// Prints the most recent receipts again, as a trace.
    pub(crate) fn print_last_trace(&mut self) -> Result<(), ShellError> {
        let receipts = mem::take(&mut self.last_receipts);
        if receipts.is_empty() {
            return Err(ShellError::command(
                "no statement has been traced yet; run TRACING ON first",
            ));
        }
        let screen = self.output.screen(false);
        for receipt in &receipts {
            write_trace(self.output.results(), receipt, screen)?;
        }
        self.last_receipts = receipts;
        Ok(())
    }

    /// Sets the output format.
    pub(crate) fn set_format(&mut self, format: OutputFormat) {
        self.settings.format = format;
        self.output.is_machine_readable = format.is_machine_readable();
    }
}

fn is_explain(cql: &str) -> bool {
    words_of(cql)
        .next()
        .is_some_and(|word| word.eq_ignore_ascii_case("EXPLAIN"))
}

/// Returns whether the statement begins with EXPLAIN CONSISTENCY.
fn explains_consistency(cql: &str) -> bool {
    let mut words = words_of(cql);
    let mut next_is = |keyword: &str| {
        words
            .next()
            .is_some_and(|word| word.eq_ignore_ascii_case(keyword))
    };
    next_is("EXPLAIN") && next_is("CONSISTENCY")
}

/// Returns whether EXPLAIN CONSISTENCY is followed by BEGIN TRANSACTION. An explained LWT gets no second result.
fn explains_transaction(cql: &str) -> bool {
    words_of(cql)
        .nth(3)
        .is_some_and(|word| word.eq_ignore_ascii_case("TRANSACTION"))
}

/// Returns whether the statement consists only of `keyword`.
fn is_only(cql: &str, keyword: &str) -> bool {
    let mut words = words_of(cql).filter(|word| *word != ";");
    let is_first = words
        .next()
        .is_some_and(|word| word.eq_ignore_ascii_case(keyword));
    is_first && words.next().is_none()
}

fn words_of(cql: &str) -> impl Iterator<Item = &str> {
    let tokens = tokenize(cql).into_iter();
    let tokens = tokens.filter(|token| token.kind != TokenKind::Comment);
    tokens.filter_map(|token| cql.get(token.range))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn explain_consistency_is_detected_by_first_two_words() {
        assert!(explains_consistency(
            "explain /* why */ CONSISTENCY select 1"
        ));
        assert!(!explains_consistency("SELECT explain FROM consistency"));
        assert!(!explains_consistency("EXPLAIN"));
        assert!(is_explain("/* why */ explain select 1"));
        assert!(!is_explain("SELECT explain FROM t"));
    }
}
