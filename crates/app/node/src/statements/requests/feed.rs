//! Admits and authorizes each page of a change feed, like a `SELECT` of its table.

use super::admission::RequestAdmission;
use crate::World;
use crate::context::NodeContext;
use crate::services::feed::log::Log;
use crate::services::feed::{FeedService, consumer};
use crate::services::prepared::CachedStatement;
use crate::statements::access::AccessControl;
use crate::statements::audit::RequestAudit;
use quorate_feed::FeedError;
use quorate_request::{ChangePage, Subscription};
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
        self.access
            .authorize(&metadata, &subscription.options, &statement, &mut audit)?;
        let page = match Log::of(&self.feeds, &metadata, table.id) {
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
}
