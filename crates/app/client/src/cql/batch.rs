//! Batches whose statements are prepared and bound like those of [`Client::cql`].

use super::needs_preparation;
use super::pager::Pager;
use super::rebinding::Rebinding;
use crate::statement::Overrides;
use crate::{Batch, Client, Failure, Params, RequestOptions, Response};
use quorate_proto::v1::batch_request::Kind;
use std::borrow::Cow;
use std::fmt;

/// Several modifications that are sent as one request, from [`Client::cql_batch`].
#[must_use = "a batch does nothing until it is executed"]
pub struct CqlBatch<'a> {
    client: &'a Client,
    kind: Kind,
    entries: Vec<Entry<'a>>,
    options: RequestOptions,
    overrides: Overrides,
}

struct Entry<'a> {
    text: Cow<'a, str>,
    params: Box<dyn Params + Send + Sync + 'a>,
}

impl fmt::Debug for CqlBatch<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CqlBatch")
            .field("kind", &self.kind)
            .field("statements", &self.entries.len())
            .finish_non_exhaustive()
    }
}

impl Client {
    /// Begins a logged batch, which is applied completely or not at all.
    pub fn cql_batch(&self) -> CqlBatch<'_> {
        CqlBatch {
            client: self,
            kind: Kind::Logged,
            entries: Vec::new(),
            options: RequestOptions::default(),
            overrides: Overrides::default(),
        }
    }
}

impl<'a> CqlBatch<'a> {
    /// Adds an INSERT, UPDATE or DELETE.
    pub fn statement(
        mut self,
        text: impl Into<Cow<'a, str>>,
        params: impl Params + Send + Sync + 'a,
    ) -> Self {
        self.entries.push(Entry {
            text: text.into(),
            params: Box::new(params),
        });
        self
    }

    /// Makes the batch unlogged, so that it may be applied in part.
    pub const fn unlogged(mut self) -> Self {
        self.kind = Kind::Unlogged;
        self
    }

    /// Makes this a batch of counter updates.
    pub const fn counter(mut self) -> Self {
        self.kind = Kind::Counter;
        self
    }

    option_methods!();

    /// Runs the batch.
    pub async fn execute(self) -> Result<Response, Failure> {
        let mut rebinding = Rebinding::default();
        loop {
            let result = self.bind_and_send(&mut rebinding).await;
            let texts = self.entries.iter().map(|entry| &*entry.text);
            if let Some(response) = rebinding.check(self.client, texts, result)? {
                return Ok(response);
            }
        }
    }

    async fn bind_and_send(&self, rebinding: &mut Rebinding) -> Result<Response, Failure> {
        let mut batch = Batch {
            kind: self.kind,
            entries: Vec::with_capacity(self.entries.len()),
            options: self.options.clone(),
            overrides: self.overrides.clone(),
        };
        let (mut spent, mut digest) = (rebinding.pause().await, 0_u64);
        for Entry { text, params } in &self.entries {
            if needs_preparation(text, &**params) {
                let (statement, values) = self
                    .client
                    .bind_cached(text, &**params, &batch.options, &mut spent)
                    .await
                    .map_err(|error| Failure::unsent(error, &batch.options))?;
                digest = digest.wrapping_add(statement.inner.marker_digest);
                batch.push_prepared(&statement, values);
            } else {
                batch = batch.statement(&**text, ());
            }
        }
        rebinding.expect(digest, spent, &mut batch.overrides);
        Pager::new(self.client, &mut batch.into(), spent)?
            .next_response()
            .await
    }
}
