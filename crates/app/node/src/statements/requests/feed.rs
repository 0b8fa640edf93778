//! Admits and authorizes each page of a change feed, like a `SELECT` of its table, and the requests about its named
//! consumers.

use super::admission::RequestAdmission;
use crate::World;
use crate::context::NodeContext;
use crate::services::feed::log::Log;
use crate::services::feed::{FeedService, consumer};
use crate::services::prepared::CachedStatement;
use crate::statements::access::AccessControl;
use crate::statements::audit::RequestAudit;
use quorate_cluster::{Metadata, TableSchema};
use quorate_feed::{FeedError, check_name};
use quorate_request::{ChangePage, ConsumerAction, ConsumerReply, ConsumerRequest, Subscription};
use quorate_types::RequestError;
use quorate_value::quoted_name;
use std::sync::Arc;

/// Serves the subscriptions of clients to change feeds.
pub(crate) struct FeedReader<W: World> {
    context: Arc<NodeContext<W>>,
    feeds: Arc<FeedService<W>>,
    admission: Arc<RequestAdmission<W>>,
    access: Arc<AccessControl<W>>,
}

impl<W: World> FeedReader<W> {
    pub(super) fn new(
        context: &Arc<NodeContext<W>>,
        feeds: &Arc<FeedService<W>>,
        admission: &Arc<RequestAdmission<W>>,
        access: &Arc<AccessControl<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            feeds: feeds.clone(),
            admission: admission.clone(),
            access: access.clone(),
        })
    }

    pub(crate) async fn next_changes(
        &self,
        subscription: &mut Subscription,
    ) -> Result<ChangePage, FeedError> {
        self.admission.check_serving()?;
        self.feeds.waiter.wait(subscription).await;
        let _guard = self.admission.admit(subscription.options.share.as_ref())?;
        let metadata = self.context.current_metadata();
        consumer::check_epoch(&metadata, subscription)?;
        let table = table_of(&metadata, &subscription.keyspace, &subscription.table)?;
        let statement = select_of(&metadata, table)?;
        let mut audit = RequestAudit::default();
        self.access
            .authorize(&metadata, &subscription.options, &statement, &mut audit)?;
        let page = match Log::of(&self.feeds, &metadata, table.id) {
            Some(log) => consumer::next_page(&log, subscription).await,
            None => Err(missing_feed(&metadata, table)),
        };
        finish_audit(&mut audit, page.as_ref().err());
        page
    }

    /// Answers a request about named consumers. Reading needs SELECT on the table, and changing a consumer needs ALTER.
    pub(crate) async fn consumers(
        &self,
        request: ConsumerRequest,
    ) -> Result<ConsumerReply, FeedError> {
        self.admission.check_serving()?;
        self.feeds
            .waiter
            .wait_for_feed(&request.keyspace, &request.table)
            .await;
        let options = &request.options;
        let _guard = self.admission.admit(options.share.as_ref())?;
        let metadata = self.context.current_metadata();
        let table = table_of(&metadata, &request.keyspace, &request.table)?;
        let alter = |kind| alter_of(&metadata, table, kind, &request.consumer);
        let statement = match request.action {
            ConsumerAction::Sync { .. } | ConsumerAction::List => select_of(&metadata, table)?,
            ConsumerAction::Reset(_) => alter("RESET CONSUMER")?,
            ConsumerAction::Retain(_) => alter("ALTER CONSUMER")?,
            ConsumerAction::Drop => alter("DROP CONSUMER")?,
        };
        let mut audit = RequestAudit::default();
        self.access
            .authorize(&metadata, options, &statement, &mut audit)?;
        let may_alter = alter("ALTER CONSUMER").is_ok_and(|altering| {
            self.access
                .authorize_login(&metadata, options, &altering.prepared)
                .is_ok()
        });
        let reply = match Log::of(&self.feeds, &metadata, table.id) {
            Some(log) => consumer::named::answer(&request, &log, may_alter).await,
            None => Err(missing_feed(&metadata, table)),
        };
        finish_audit(&mut audit, reply.as_ref().err());
        reply
    }
}

fn table_of<'m>(
    metadata: &'m Metadata,
    keyspace: &str,
    table: &str,
) -> Result<&'m Arc<TableSchema>, RequestError> {
    metadata
        .table(keyspace, table)
        .map_err(|missing| RequestError::Invalid(missing.to_string()))
}

fn cql_name(table: &TableSchema) -> String {
    format!(
        "{}.{}",
        quoted_name(&table.keyspace),
        quoted_name(&table.name)
    )
}

/// Returns a statement that is only authorized and audited, under the name `kind`.
fn statement_of(
    metadata: &Arc<Metadata>,
    kind: &'static str,
    text: String,
) -> Result<CachedStatement, RequestError> {
    let mut prepared = quorate_query::prepare(&text, metadata, None)?;
    prepared.kind = kind;
    Ok(CachedStatement {
        prepared,
        text,
        keyspace: None,
        schema_epoch: metadata.schema_epoch,
        have_columns_changed: false,
        is_outdated: false,
        is_kept: false,
    })
}

fn select_of(
    metadata: &Arc<Metadata>,
    table: &TableSchema,
) -> Result<CachedStatement, RequestError> {
    statement_of(
        metadata,
        "CHANGES",
        format!("SELECT * FROM {}", cql_name(table)),
    )
}

fn alter_of(
    metadata: &Arc<Metadata>,
    table: &TableSchema,
    kind: &'static str,
    consumer: &str,
) -> Result<CachedStatement, RequestError> {
    // The name appears in the audit log.
    check_name("consumer", consumer)?;
    let name = cql_name(table);
    let text = format!("ALTER TABLE {name} WITH cdc = true");
    let mut statement = statement_of(metadata, kind, text)?;
    let description = format!("{kind} {consumer} ON {name}");
    statement.prepared.set_redacted(&description);
    Ok(statement)
}

fn missing_feed(metadata: &Metadata, table: &TableSchema) -> FeedError {
    let name = cql_name(table);
    match metadata.keyspaces.base_of_log(table) {
        Some(base) => RequestError::Invalid(format!(
            "{name} is the log of a change feed; read the feed of {}",
            base.full_name()
        ))
        .into(),
        None => FeedError::Disabled(name),
    }
}

fn finish_audit(audit: &mut RequestAudit, error: Option<&FeedError>) {
    match error {
        None => audit.finish(None),
        Some(FeedError::Request(error)) => audit.finish(Some(error)),
        Some(error) => audit.finish(Some(&RequestError::Invalid(error.to_string()))),
    }
}
