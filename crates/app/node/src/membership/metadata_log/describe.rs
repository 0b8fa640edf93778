//! Reports applied metadata entries in the node's log and its event history, with the role that requested them.

use super::MetadataService;
use crate::World;
use crate::membership::metadata_log::records::EntryHeader;
use quorate_cluster::{
    Change, LegacyEntry, Metadata, MovementChange, Transformation, describe_entry, event_kind,
};
use quorate_diagnostics::events::Event;

impl<W: World> MetadataService<W> {
    /// Logs and records an entry whose result, `next`, is about to be published.
    pub(super) fn report_entry(&self, next: &Metadata, entry: &[u8], change: &Change) {
        let transformation = decode(entry);
        let (role, request) = match transformation.as_ref().map(Transformation::undated) {
            Some(Transformation::Authored { author, asked }) => {
                (Some(author.as_str()), Some(&**asked))
            }
            Some(
                request @ Transformation::ChangeSetting {
                    value: Some(value), ..
                },
            ) => (value.author.as_deref(), Some(request)),
            other => (None, other),
        };
        let description = describe_entry(request, change);
        tracing::info!(
            epoch = next.epoch.0,
            change = description,
            role,
            "metadata changed"
        );
        // A new node applies the whole log, and would date all of it to its own start.
        if !next.nodes.contains_key(&self.context.me()) {
            return;
        }
        let (kind, message) = match request {
            Some(Transformation::Movement(MovementChange::Report { movement, .. }))
                if next
                    .movement
                    .as_ref()
                    .is_none_or(|one| one.id == next.epoch) =>
            {
                (
                    Some("topology"),
                    format!("finished range movement {movement}"),
                )
            }
            _ => (event_kind(request, change), description),
        };
        if let Some(kind) = kind {
            self.events().record(Event {
                time_millis: self.context.clock.unix_millis(),
                kind: kind.to_owned(),
                subject: "cluster".to_owned(),
                message,
                role: role.map(str::to_owned),
                epoch: Some(next.epoch.0),
                observers: Vec::new(),
            });
        }
    }
}

/// Returns the request in an entry, or `None` for a legacy entry.
fn decode(entry: &[u8]) -> Option<Transformation> {
    let (_, body) = EntryHeader::split(entry).ok()?;
    if LegacyEntry::decode(body).ok()?.is_some() {
        return None;
    }
    Transformation::decode(body).ok()
}
