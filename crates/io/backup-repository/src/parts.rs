//! Stores and fetches the parts of a running backup, which record its progress.

use crate::repository::PARTS;
use crate::{Pipeline, Repository, RepositoryError};
use quorate_backup::{Coverage, Part, TableVersion};
use quorate_types::HostId;
use serde::Deserialize;
use std::collections::BTreeSet;
use uuid::Uuid;

/// The assumed size of an object with parts, which limits how many are fetched at once.
const OBJECT_BYTES: u64 = 1 << 20;

/// The ranges that have the same primary replica. The IDs of their parts begin with this number, so a node can tell
/// from a listing which parts concern it. A collision only costs requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartGroup(u32);

impl PartGroup {
    /// Returns the group of the ranges with this primary replica.
    pub const fn of(primary: HostId) -> Self {
        Self(primary.0.as_u128() as u32)
    }
}

/// The parts of a running backup that a node has written or fetched.
#[derive(Debug, Default)]
pub struct Parts {
    names: BTreeSet<String>,
    /// Their ranges and chunks.
    pub coverage: Coverage,
}

/// An object in the repository, with its parts.
pub(crate) struct PartsObject {
    pub(crate) name: String,
    parts: Vec<(TableVersion, Part)>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Contents {
    Many(Vec<(TableVersion, Part)>),
    One((TableVersion, Part)),
}

impl Parts {
    pub(crate) fn add(&mut self, object: PartsObject) {
        self.names.insert(object.name);
        for (table, part) in object.parts {
            self.coverage.add(table, part);
        }
    }
}

impl Repository {
    /// Stores parts in one object. A single part has the format of level 4.
    pub(crate) async fn add_parts(
        &self,
        backup: &str,
        group: Option<PartGroup>,
        parts: Vec<(TableVersion, Part)>,
    ) -> Result<PartsObject, RepositoryError> {
        let random = u128::from_be_bytes(self.access.random());
        let id = group.map_or(random, |group| (u128::from(group.0) << 96) | (random >> 32));
        let name = format!("{PARTS}{backup}/{}", Uuid::from_u128(id));
        match parts.as_slice() {
            [part] => self.write_json(&name, part.clone()).await?,
            _ => self.write_json(&name, parts.clone()).await?,
        }
        Ok(PartsObject { name, parts })
    }

    /// Fetches the parts that nodes have finished since the last call.
    pub async fn refresh_parts(
        &self,
        backup: &str,
        parts: &mut Parts,
    ) -> Result<(), RepositoryError> {
        self.refresh_groups(backup, parts, |_| true).await
    }

    /// Fetches the new parts of some groups.
    pub async fn refresh_groups(
        &self,
        backup: &str,
        parts: &mut Parts,
        is_needed: impl Fn(PartGroup) -> bool,
    ) -> Result<(), RepositoryError> {
        let mut names = self.access.list(&format!("{PARTS}{backup}/")).await?;
        names.retain(|name| {
            let id = name
                .rsplit('/')
                .next()
                .and_then(|id| Uuid::try_parse(id).ok());
            !parts.names.contains(name)
                && id.is_some_and(|id| is_needed(PartGroup(id.as_fields().0)))
        });
        let mut names = names.into_iter();
        let mut reads = Pipeline::default();
        loop {
            reads.fill(&mut names, |name| (OBJECT_BYTES, self.read_parts(name)));
            match reads.pop().await {
                Some(object) => parts.add(object?),
                None => return Ok(()),
            }
        }
    }

    /// Copies objects with parts to another directory below `parts/`, and returns those parts. Lost ones are left out.
    pub async fn copy_parts(
        &self,
        names: Vec<String>,
        directory: &str,
    ) -> Result<Parts, RepositoryError> {
        let mut names = names.into_iter();
        let mut copies = Pipeline::default();
        let mut parts = Parts::default();
        loop {
            copies.fill(&mut names, |name| {
                (OBJECT_BYTES, self.copy_object(name, directory))
            });
            match copies.pop().await {
                Some(Err(error)) if error.is_bad_object() => {}
                Some(object) => parts.add(object?),
                None => return Ok(parts),
            }
        }
    }

    async fn copy_object(
        &self,
        name: String,
        directory: &str,
    ) -> Result<PartsObject, RepositoryError> {
        let mut object = self.read_parts(name).await?;
        let id = object.name.rsplit('/').next().unwrap_or_default();
        object.name = format!("{PARTS}{directory}/{id}");
        self.write_json(&object.name, object.parts.clone()).await?;
        Ok(object)
    }

    async fn read_parts(&self, name: String) -> Result<PartsObject, RepositoryError> {
        let parts = match self.read_json(&name).await? {
            Contents::Many(parts) => parts,
            Contents::One(part) => vec![part],
        };
        Ok(PartsObject { name, parts })
    }
}
