//! Sends one client request, and passes it with its response to the receipt checker.

use super::{Answer, CLIENT_TIMEOUT, show};
use crate::checkers::receipts::{Action, Request};
use crate::cluster::{Cluster, NoAnswer};
use crate::history::{Register, Seen, Stamp};
use crate::plan::NodeIndex;
use crate::statements::{Modification, Selection};
use crate::world::SimWorld;
use quorate_coordinator::RequestOutcome;
use quorate_node::Node;
use quorate_query::{BatchKind, BoundValue};
use quorate_request::{Batch, Execute, Failure, Frontend, Options, Outcome, Response, Statement};
use quorate_types::ConsistencyLevel;
use quorate_types::sync::lock;
use std::time::Duration;

/// A request that is about to be sent.
#[derive(Clone)]
pub(crate) struct Call {
    pub(crate) action: Action,
    pub(super) statements: Vec<(String, Vec<BoundValue>)>,
    selection: Option<Selection>,
    /// The kind of batch, if there are several statements.
    pub(crate) batch: BatchKind,
    pub(crate) options: Options,
    pub(crate) is_prepared: bool,
    pub(crate) timeout: Duration,
    /// The session that `options` has the token of.
    pub(crate) session: Option<u64>,
    /// The staleness bound that the statement, the options or the table demand.
    pub(crate) bound: Option<Duration>,
}

impl Call {
    pub(crate) fn new(action: Action, text: String, options: Options) -> Self {
        Self {
            action,
            statements: vec![(text, Vec::new())],
            selection: None,
            batch: BatchKind::Unlogged,
            bound: options.max_staleness,
            options,
            is_prepared: false,
            timeout: CLIENT_TIMEOUT,
            session: None,
        }
    }

    pub(crate) fn write(modifications: Vec<Modification>, stamp: Stamp, options: Options) -> Self {
        let cells = modifications
            .iter()
            .flat_map(|one| one.cells.iter().copied())
            .collect();
        Self {
            statements: modifications
                .into_iter()
                .map(|one| (one.text, one.values))
                .collect(),
            ..Self::new(Action::Write(cells, stamp), String::new(), options)
        }
    }

    pub(crate) fn read(selection: Selection, options: Options) -> Self {
        let is_one_partition = selection.text.contains("WHERE pk = ");
        let partition = selection
            .cells
            .first()
            .copied()
            .filter(|_| is_one_partition);
        Self {
            statements: vec![(selection.text.clone(), selection.values.clone())],
            selection: Some(selection),
            ..Self::new(Action::Read(partition), String::new(), options)
        }
    }

    /// Returns a cell of the partition by which a driver would route the request.
    pub(crate) fn routing_cell(&self) -> Option<Register> {
        match &self.action {
            _ if self.statements.len() > 1 => None,
            Action::Write(cells, _) => cells.first().map(|(cell, _)| *cell),
            Action::Increment(cell, _) | Action::Change(cell) => Some(*cell),
            Action::Read(cell) => *cell,
        }
    }

    /// Sends the request. Also returns whether the receipt of an error says that it had no effect.
    pub(crate) async fn send(self, cluster: &Cluster, node: NodeIndex) -> (Answer, bool) {
        let executor = cluster.executor();
        let request = self.describe(cluster, node);
        let id = lock(cluster.receipts()).begin(request, executor.now_micros());
        executor.note(format_args!("request #{id} through n{node}"));
        let sent = self.clone();
        let answer = cluster
            .request(node, self.timeout, |node| sent.execute(node))
            .await;
        let now = executor.now_micros();
        let mut checker = lock(cluster.receipts());
        match answer {
            Ok(Ok(response)) => {
                executor.note(format_args!("request #{id} succeeds"));
                match self.cells_in(&response) {
                    Ok(cells) => checker.complete(id, now, response.receipt.as_deref(), Ok(&cells)),
                    Err(why) => {
                        checker.report("well-formed results", format!("request #{id}: {why}"));
                    }
                }
                (Ok(Ok(response)), false)
            }
            Ok(Err(Failure { error, receipt, .. })) => {
                executor.note(format_args!("request #{id} fails: {error}"));
                checker.complete(id, now, receipt.as_deref(), Err(&error));
                (
                    Ok(Err(error)),
                    receipt.is_some_and(|receipt| receipt.outcome == RequestOutcome::Failed),
                )
            }
            Err(why) => {
                if why == NoAnswer::NotConnected {
                    checker.not_sent(id);
                }
                (Err(why), false)
            }
        }
    }

    fn describe(&self, cluster: &Cluster, node: NodeIndex) -> Request {
        let options = &self.options;
        let level = options.consistency.unwrap_or(ConsistencyLevel::Quorum);
        let metadata = cluster.node(node).map(|node| node.metadata());
        if let Some(metadata) = &metadata {
            lock(cluster.receipts()).note_metadata(metadata);
        }
        Request {
            action: self.action.clone(),
            node,
            epoch: metadata.map_or_default(|metadata| metadata.epoch),
            level,
            serial: level
                .is_serial()
                .then_some(level)
                .or(options.serial_consistency),
            session: self.session,
            bound: self.bound,
            is_retry: options
                .operation
                .is_some_and(|operation| operation.is_repeated),
            wants_receipt: options.receipt,
            text: format!("{:?}, page size {:?}", self.statements, options.page_size),
        }
    }

    /// Executes the request on a node, without the receipt checker.
    #[expect(clippy::result_large_err, reason = "the response is larger still")]
    pub(super) async fn execute(self, node: Node<SimWorld>) -> Result<Response, Failure> {
        let mut statements = Vec::new();
        for (text, values) in self.statements {
            // If preparing fails, the text gets the same error, with a receipt.
            let statement = if self.is_prepared
                && let Ok(prepared) = node.prepare(text.clone(), Options::default()).await
            {
                Statement::Prepared(prepared.id)
            } else {
                Statement::Text(text)
            };
            statements.push((statement, values));
        }
        let options = self.options;
        if statements.len() == 1
            && let Some((statement, values)) = statements.pop()
        {
            return node
                .execute_reported(Execute {
                    statement,
                    values,
                    names: None,
                    options,
                })
                .await;
        }
        node.batch_reported(Batch {
            kind: self.batch,
            statements,
            options,
        })
        .await
    }

    /// Returns the cells whose contents a response shows. A row that one page or a filter leaves out may exist.
    fn cells_in(&self, response: &Response) -> Result<Vec<(Register, Option<Seen>)>, String> {
        let (Some(selection), Outcome::Rows(page)) = (&self.selection, &response.outcome) else {
            return Ok(Vec::new());
        };
        let mut cells = show(selection, &page.rows)?;
        if selection.is_filtered
            || self.options.paging_state.is_some()
            || page.paging_state.is_some()
        {
            cells.retain(|(_, seen)| seen.is_some());
        }
        Ok(cells)
    }
}
