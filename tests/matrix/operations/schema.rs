//! Runs the statements that change or read the schema and the roles. Each change runs alone, and twice in a row.

mod statements;

use crate::cell::Cell;
use crate::operation::{
    Demand, Interface, Needs, Operation, Profile, Repetition, Schedule, Seen, Sighting, Step,
};
use crate::queries::{execute_once, probe, read};
use crate::request::{Attempt, Reply, send};
use crate::site::Site;
use base64::Engine;
use quorate_tests::proto::Consistency;
use std::rc::Rc;

/// A statement and its effect on the metadata.
///
/// In all texts, `$o` is a name that only this cell uses. `$s` is a name that it shares with cells of other
/// statements, but with none of its own. `$r` is the replication of the cluster, and `$w` a WebAssembly module.
#[derive(Clone, Copy)]
pub(super) struct Change {
    pub(super) name: &'static str,
    pub(super) set_up: &'static [&'static str],
    pub(super) cql: &'static str,
    pub(super) effect: Effect,
    /// A query that returns one row once the deferred work of the statement is complete.
    pub(super) result: Option<&'static str>,
    pub(super) schedule: Schedule,
    pub(super) needs: Needs,
}

#[derive(Clone, Copy)]
pub(super) enum Effect {
    /// The result of the query begins to contain the text.
    Appears(&'static str, &'static str),
    /// The result of the query ceases to contain the text, or the query is refused.
    Disappears(&'static str, &'static str),
    /// The statement changes nothing.
    None,
    /// The statement is parsed, but not supported.
    Refused,
}

pub(super) fn operations() -> Vec<Rc<dyn Operation>> {
    operations_of(statements::CHANGES)
}

pub(super) fn operations_of(changes: &[Change]) -> Vec<Rc<dyn Operation>> {
    let mut operations: Vec<Rc<dyn Operation>> = Vec::new();
    for &change in changes {
        operations.push(Rc::new(SchemaOperation {
            change,
            is_twice: false,
        }));
        if !matches!(change.effect, Effect::None | Effect::Refused) {
            operations.push(Rc::new(SchemaOperation {
                change,
                is_twice: true,
            }));
        }
    }
    operations
}

struct SchemaOperation {
    change: Change,
    is_twice: bool,
}

/// A function `f` of two integers that returns the first.
const MODULE: &str = r#"(module (memory (export "memory") 1)
    (func (export "alloc") (param i32) (result i32) i32.const 0)
    (func (export "f") (param i32 i32) (result i64) i64.const 8))"#;

impl SchemaOperation {
    fn expand(&self, text: &str, site: &Site, cell: &Cell) -> anyhow::Result<String> {
        let own = cell.object();
        let mut text = text
            .replace("$o", &own)
            .replace("$s", &format!("{}_{}", cell.protocol.name(), self.is_twice))
            .replace("$r", &site.plan.replication());
        if text.contains("$w") {
            let module = wat::parse_str(MODULE.replace("\"f\"", &format!("\"{own}\"")))?;
            text = text.replace(
                "$w",
                &base64::engine::general_purpose::STANDARD.encode(module),
            );
        }
        Ok(text)
    }

    async fn observe(&self, site: &Site, cell: &Cell, node: u8) -> anyhow::Result<Option<Seen>> {
        let (Effect::Appears(query, text) | Effect::Disappears(query, text)) = self.change.effect
        else {
            return Ok(None);
        };
        let rows = read(
            site,
            node,
            Consistency::One,
            &self.expand(query, site, cell)?,
        )
        .await?;
        let is_present = rows.mention(&self.expand(text, site, cell)?);
        Ok(Some(Seen::once_if(
            is_present == matches!(self.change.effect, Effect::Appears(..)),
        )))
    }

    /// Returns whether the commands of an operator name the cell's object.
    async fn is_reported(&self, site: &Site, cell: &Cell) -> anyhow::Result<bool> {
        let object = self.expand("$o", site, cell)?;
        let node = site.any_live_node()?;
        for command in ["movement", "doctor"] {
            // `doctor` exits with a failure if it finds a problem.
            let output = site.cluster().await.admin(node, &[command]).await;
            if output
                .unwrap_or_else(|error| error.to_string())
                .contains(&object)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl Operation for SchemaOperation {
    fn name(&self) -> String {
        format!(
            "{}.{}",
            self.change.name,
            if self.is_twice { "twice" } else { "alone" }
        )
    }

    fn profile(&self) -> Profile {
        Profile {
            schedule: self.change.schedule,
            needs: self.change.needs,
            interface: if self.is_twice {
                Interface::Single
            } else {
                Interface::BothProtocols
            },
            repetition: if self.is_twice {
                Repetition::Twice
            } else {
                Repetition::NewRequest
            },
            is_refused: matches!(self.change.effect, Effect::Refused),
            ..Profile::default()
        }
    }

    fn statements(&self) -> Vec<String> {
        vec![self.change.cql.replace("$r", "{}").replace('$', "")]
    }

    fn demand(&self, _cell: &Cell) -> Option<Demand> {
        // Every role may read the schema and list its own roles. Any other statement, also a new one, needs more.
        let cql = self.change.cql;
        let is_public = cql.starts_with("DESCRIBE ")
            || cql.starts_with("USE ")
            || matches!(cql, "LIST ROLES" | "LIST USERS");
        Some(Demand {
            subject: None,
            permissions: if is_public { &[] } else { Demand::PRIVILEGED },
        })
    }

    fn set_up<'a>(&'a self, site: &'a Site, cell: &'a Cell) -> Step<'a> {
        Box::pin(async move {
            for statement in self.change.set_up {
                match execute_once(site, &self.expand(statement, site, cell)?).await {
                    // The start of a rotation has no idempotent form, and a set-up is repeated after a timeout.
                    Err(error) if format!("{error:#}").contains("already has two passwords") => {}
                    result => result?,
                }
            }
            Ok(())
        })
    }

    fn act<'a>(&'a self, site: &'a Site, cell: &'a Cell, attempt: &'a Attempt) -> Step<'a, Reply> {
        Box::pin(async move {
            send(
                site,
                cell,
                attempt,
                &self.expand(self.change.cql, site, cell)?,
            )
            .await
        })
    }

    fn observe_replica<'a>(
        &'a self,
        site: &'a Site,
        cell: &'a Cell,
        node: u8,
    ) -> Step<'a, Vec<Seen>> {
        Box::pin(async move {
            let seen = match self.observe(site, cell, node).await? {
                // A change that needs a movement is deferred, so only its result is judged.
                Some(Seen::Times(0)) if self.change.schedule == Schedule::Alone => {
                    site.is_moving().await?.then_some(Seen::Pending)
                }
                seen => seen,
            };
            Ok(seen.into_iter().collect())
        })
    }

    fn observe_work<'a>(
        &'a self,
        site: &'a Site,
        cell: &'a Cell,
        node: u8,
        level: Consistency,
    ) -> Step<'a, Vec<Sighting>> {
        Box::pin(async move {
            let mut sightings = Vec::new();
            if self.change.schedule == Schedule::Alone {
                let seen = self.observe(site, cell, node).await?;
                sightings.extend(seen.map(|seen| Sighting::new("the schema", seen)));
            }
            if let Some(query) = self.change.result {
                let query = self.expand(query, site, cell)?;
                let rows = probe(site, node, level, &query).await?;
                sightings.push(rows.sighting(&query, |rows| rows.rows.len() == 1));
            }
            Ok(sightings)
        })
    }

    fn observe_result<'a>(&'a self, site: &'a Site, cell: &'a Cell) -> Step<'a, Vec<Sighting>> {
        Box::pin(async move {
            let mut sightings = Vec::new();
            for node in site.live_nodes() {
                let seen = self.observe(site, cell, node).await?;
                sightings.extend(seen.map(|seen| Sighting::new(format!("node {node}"), seen)));
            }
            let is_missing = sightings
                .iter()
                .all(|sighting| sighting.seen == Seen::Times(0));
            if is_missing
                && self.change.schedule == Schedule::Alone
                && self.is_reported(site, cell).await?
            {
                return Ok(vec![Sighting::new("the reports", Seen::Reported)]);
            }
            Ok(sightings)
        })
    }
}
