//! Admits and authorizes each page of a change feed, like a `SELECT` of its table.

use super::Executor;
use crate::World;
use crate::services::feed::consumer;
use crate::services::feed::log::Log;
use crate::services::prepared::CachedStatement;
use crate::statements::audit::RequestAudit;
use quorate_feed::FeedError;
use quorate_request::{ChangePage, Subscription};
use quorate_types::RequestError;
use quorate_value::quoted_name;

pub(crate) async fn next_changes<W: World>(
    executor: &Executor<W>,
    subscription: &mut Subscription,
) -> Result<ChangePage, FeedError> {
    executor.check_serving()?;
    consumer::wait(&executor.feeds, subscription).await;
    let _guard = executor.admit(subscription.options.share.as_ref())?;
    let metadata = executor.context.current_metadata();
    consumer::check_epoch(&metadata, subscription)?;
    let table = metadata
        .table(&subscription.keyspace, &subscription.table)
        .map_err(|missing| RequestError::Invalid(missing.to_string()))?;
    let name = format!(
        "{}.{}",
        quoted_name(&table.keyspace),
        quoted_name(&table.name)
    );
    let text = format!("SELECT * FROM {name}");
    let mut prepared = quorate_query::prepare(&text, &metadata, None)?;
    prepared.kind = "CHANGES";
    let statement = CachedStatement {
        prepared,
        text,
        keyspace: None,
        schema_epoch: metadata.schema_epoch,
        have_columns_changed: false,
        is_outdated: false,
        is_kept: false,
    };
    let mut audit = RequestAudit::default();
    executor
        .access
        .authorize(&metadata, &subscription.options, &statement, &mut audit)?;
    let page = match Log::of(&executor.feeds, &metadata, table.id) {
        Some(log) => consumer::next_page(&log, subscription).await,
        None if let Some(base) = metadata.keyspaces.base_of_log(table) => {
            Err(RequestError::Invalid(format!(
                "{name} is the log of a change feed; read the feed of {}",
                base.full_name()
            ))
            .into())
        }
        None => Err(FeedError::Disabled(name)),
    };
    match &page {
        Ok(_) => audit.finish(None),
        Err(FeedError::Request(error)) => audit.finish(Some(error)),
        Err(error) => audit.finish(Some(&RequestError::Invalid(error.to_string()))),
    }
    page
}
