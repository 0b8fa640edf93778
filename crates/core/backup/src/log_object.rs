//! The objects of the commit log archive. Each holds a piece of one node's log, and its name tells which.

use crate::blocks::{CorruptChunk, put_sized, take_sized, take_u32};
use bytes::{BufMut, Bytes};
use quorate_cluster::{Metadata, TimelineId};
use quorate_types::{Epoch, HostId};
use std::fmt;

/// Replay starts this long before the backup, to allow for writes in flight and for clock skew.
pub const REPLAY_MARGIN_SECS: u32 = 60;

/// In place of a time: the record is a catalog.
const CATALOG: u32 = u32::MAX;

/// A point in a node's commit log. All records of earlier seconds precede it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogPoint {
    /// The current second at this point, since 1970.
    pub secs: u32,
    /// The log position.
    pub position: u64,
}

/// The name of an object. A node's archive has no gap if each object starts where another ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogName {
    /// The start of the piece.
    pub from: LogPoint,
    /// Its end.
    pub to: LogPoint,
    /// The node.
    pub host: HostId,
    /// The epoch of the object's catalog, which is from its last second, or `Epoch::NONE`.
    pub catalog: Epoch,
    /// The epoch of the last change of replica placement in that catalog.
    pub layout: Epoch,
    /// The truncation epoch of the table in that catalog that was restored last. It is stored only with an origin.
    pub restored: Epoch,
    /// The writer, or `None` below format level 5.
    pub origin: Option<LogOrigin>,
}

/// The place of an object in a cluster's lineage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogOrigin {
    /// The timeline with which the writer began its run.
    pub run: TimelineId,
    /// The latest run of any node that the writer knew of.
    pub timeline: TimelineId,
}

impl LogName {
    /// Returns an ID for the node and its run together. Without an origin, it is the node's ID.
    pub fn stream(&self) -> HostId {
        let run = self.origin.map_or(0, |origin| origin.run.0);
        HostId(uuid::Uuid::from_u128(
            self.host.0.as_u128() ^ u128::from(run),
        ))
    }

    /// Parses the text that [`fmt::Display`] writes.
    pub fn parse(text: &str) -> Option<Self> {
        let (host, numbers) = text.split_once('/')?;
        let mut sections = numbers.split('_');
        let mut numbers = sections
            .next()?
            .split('-')
            .map(|number| number.parse::<u64>().ok());
        let mut point = || {
            Some(LogPoint {
                secs: numbers.next()??.try_into().ok()?,
                position: numbers.next()??,
            })
        };
        let (from, to) = (point()?, point()?);
        let name = Self {
            from,
            to,
            host: HostId(host.parse().ok()?),
            catalog: Epoch(numbers.next()??),
            layout: Epoch(numbers.next()??),
            restored: Epoch(numbers.next().unwrap_or(Some(0))?),
            origin: match sections.next() {
                None => None,
                Some(run) => Some(LogOrigin {
                    run: TimelineId::parse(run)?,
                    timeline: TimelineId::parse(sections.next()?)?,
                }),
            },
        };
        (name.to_string() == text).then_some(name)
    }
}

impl fmt::Display for LogName {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            from,
            to,
            host,
            catalog,
            layout,
            restored,
            origin,
        } = self;
        write!(
            out,
            "{}/{}-{}-{}-{}-{}-{}",
            host.0, from.secs, from.position, to.secs, to.position, catalog.0, layout.0
        )?;
        origin.map_or(Ok(()), |LogOrigin { run, timeline }| {
            write!(out, "-{}_{run}_{timeline}", restored.0)
        })
    }
}

/// An object that is being filled.
#[derive(Debug)]
pub struct LogBuilder {
    name: LogName,
    mutations: Vec<u8>,
    catalog: Option<Bytes>,
}

impl LogBuilder {
    /// Starts an object at a point of a node's log.
    pub const fn new(host: HostId, from: LogPoint) -> Self {
        Self {
            name: LogName {
                from,
                to: from,
                host,
                catalog: Epoch::NONE,
                layout: Epoch::NONE,
                restored: Epoch::NONE,
                origin: None,
            },
            mutations: Vec::new(),
            catalog: None,
        }
    }

    /// Returns the name that the object would have now.
    pub const fn name(&self) -> &LogName {
        &self.name
    }

    /// Returns whether the object has a catalog. It must then be finished before the next second begins.
    pub const fn has_catalog(&self) -> bool {
        self.catalog.is_some()
    }

    /// Sets the time of the following records. It never decreases, even if the node's clock does.
    pub fn set_clock(&mut self, secs: u32) {
        self.name.to.secs = self.name.to.secs.max(secs);
    }

    /// Records that the log has been read up to a position.
    pub const fn advance(&mut self, position: u64) {
        self.name.to.position = position;
    }

    /// Adds an encoded mutation.
    pub fn add_mutation(&mut self, mutation: &[u8]) {
        self.mutations.put_u32(self.name.to.secs);
        put_sized(mutation, &mut self.mutations);
    }

    /// Adds a catalog, which replaces an earlier one of the same second.
    pub fn set_catalog(&mut self, encoded: Bytes, catalog: &Metadata) {
        self.catalog = Some(encoded);
        self.name.catalog = catalog.epoch;
        self.name.layout = catalog.layout.changed;
        self.name.restored = catalog
            .backups
            .archive
            .iter()
            .flat_map(|archive| archive.restored.values().copied())
            .max()
            .unwrap_or_default();
    }

    /// Returns the object, and starts the next one.
    pub fn finish(&mut self) -> (LogName, Bytes) {
        let Self {
            name,
            mutations: mut bytes,
            catalog,
        } = std::mem::replace(self, Self::new(self.name.host, self.name.to));
        if let Some(catalog) = catalog {
            bytes.put_u32(CATALOG);
            put_sized(&catalog, &mut bytes);
        }
        (name, bytes.into())
    }
}

/// A decoded object.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct LogContents {
    /// The encoded mutations, each with the second in which the node received it.
    pub mutations: Vec<(u32, Bytes)>,
    /// The encoded catalog, or nothing.
    pub catalog: Bytes,
}

impl LogContents {
    /// Decodes the result of [`LogBuilder::finish`].
    pub fn decode(mut bytes: Bytes) -> Result<Self, CorruptChunk> {
        let mut contents = Self::default();
        while !bytes.is_empty() {
            match (take_u32(&mut bytes)?, take_sized(&mut bytes)?) {
                (CATALOG, catalog) => contents.catalog = catalog,
                mutation => contents.mutations.push(mutation),
            }
        }
        Ok(contents)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_round_trips_and_its_times_never_decrease() {
        let mut builder = LogBuilder::new(
            HostId(uuid::Uuid::max()),
            LogPoint {
                secs: 10,
                position: 1,
            },
        );
        for secs in [9, 12, 11] {
            builder.set_clock(secs);
            builder.add_mutation(b"m");
        }
        builder.set_catalog("c".into(), &Metadata::empty("c"));
        builder.advance(5);
        let (name, bytes) = builder.finish();
        assert_eq!(LogName::parse(&name.to_string()), Some(name));
        let origin = Some(LogOrigin {
            run: TimelineId(1),
            timeline: TimelineId(u64::MAX),
        });
        let tagged = LogName {
            restored: Epoch(4),
            origin,
            ..name
        };
        assert_eq!(LogName::parse(&tagged.to_string()), Some(tagged));
        assert_eq!(LogName::parse(&format!("{name}-1")), None);
        assert_eq!(
            builder.name().from,
            LogPoint {
                secs: 12,
                position: 5
            }
        );
        assert!(LogContents::decode(bytes.slice(..bytes.len() - 1)).is_err());
        let mutations = [10, 12, 12].map(|secs| (secs, "m".into())).into();
        assert_eq!(
            LogContents::decode(bytes),
            Ok(LogContents {
                mutations,
                catalog: "c".into()
            })
        );
    }
}
