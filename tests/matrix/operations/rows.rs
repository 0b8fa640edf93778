//! Runs each statement on rows on each kind of table that allows it.
//!
//! The cells of one kind of table share that table, and each has its own partitions. If a row is costly to store, the
//! cells that keep it take turns with one partition.

mod statements;

use super::feeds;
use super::tables::{Row, Table, TableKind};
use crate::cell::Cell;
use crate::condition::Data;
use crate::operation::{
    Demand, Levels, Needs, Operation, Profile, Repetition, Seen, Sighting, Step, Turn, ready,
};
use crate::outcome::Outcome;
use crate::queries::execute;
use crate::request::{Attempt, Reply, send, send_bound};
use crate::site::Site;
use quorate_tests::proto::Consistency;
use quorate_types::Permission;
use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap};
use std::rc::Rc;

#[derive(Clone, Copy)]
struct Statement {
    name: &'static str,
    cql: &'static str,
    tables: Tables,
    form: Form,
    effect: Effect,
    repetition: Repetition,
}

#[derive(Clone, Copy)]
enum Tables {
    All,
    WithoutCounters,
    Counter,
    Constrained,
    /// The plain table and the transactional ones.
    Modes,
    Transactional,
}

/// The levels that a statement accepts, and the meaning of its answer.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    /// It returns two rows in which `v` is 0.
    Read,
    ReadWithoutSerial,
    Write,
    WriteWithoutAny,
    /// It returns `[applied]`.
    Conditional,
    /// It is conditional, and the client runs `SETTLE` if the error has a ticket.
    Settled,
    /// It also adds to a row that does not exist. If that amount is dropped, a success must have a warning.
    AddsToMissingRow,
    /// It succeeds without being executed.
    Explained,
    Refused,
}

/// The change from which the applications of a statement are counted in a partition.
#[derive(Clone, Copy)]
enum Effect {
    /// `v` of row 0 grows by one.
    Number,
    /// `l` of row 0 gets an element.
    Element,
    /// Row 2 appears.
    NewRow,
    /// These rows lose `v`.
    Deleted(&'static [i64]),
}

impl Effect {
    fn count(self, rows: &[Row]) -> Seen {
        let row = |c: i64| rows.iter().find(|row| row.c == c && row.v.is_some());
        let times = match self {
            Self::Number => row(0).and_then(|row| usize::try_from(row.v?).ok()),
            Self::Element => row(0).map(|row| row.list_length),
            Self::NewRow => Some(row(2).is_some().into()),
            Self::Deleted(deleted) => match deleted.iter().filter(|c| row(**c).is_some()).count() {
                0 => Some(1),
                left => (left == deleted.len()).then_some(0),
            },
        };
        times.map_or_else(|| Seen::Wrong(format!("{rows:?}")), Seen::Times)
    }
}

impl Tables {
    fn include(self, kind: TableKind) -> bool {
        match self {
            Self::All => true,
            Self::WithoutCounters => kind != TableKind::Counter,
            Self::Counter => kind == TableKind::Counter,
            Self::Constrained => kind == TableKind::Constrained,
            Self::Modes => matches!(kind, TableKind::Mode(_)),
            Self::Transactional => kind.is_transactional(),
        }
    }
}

pub(super) fn operations() -> Vec<Rc<dyn Operation>> {
    let mut operations: Vec<Rc<dyn Operation>> = Vec::new();
    for &statement in statements::STATEMENTS {
        for kind in TableKind::all() {
            if statement.tables.include(kind) {
                operations.push(Rc::new(RowOperation {
                    statement,
                    table: Table::new(kind, ""),
                    expired_changes: RefCell::default(),
                }));
            }
        }
    }
    operations
}

struct RowOperation {
    statement: Statement,
    table: Table,
    /// The times of the changes that each partition had in the feed before they expired.
    expired_changes: RefCell<HashMap<String, BTreeSet<String>>>,
}

impl RowOperation {
    fn is_read(&self) -> bool {
        matches!(self.statement.form, Form::Read | Form::ReadWithoutSerial)
    }

    fn is_conditional(&self) -> bool {
        matches!(self.statement.form, Form::Conditional | Form::Settled)
    }

    fn has_two_partitions(&self) -> bool {
        let cql = self.statement.cql;
        cql.contains("$b") || cql.contains("$ab")
    }

    /// Returns the keys of the partitions that the statement uses.
    fn keys(&self, site: &Site, cell: &Cell) -> Vec<String> {
        let data = &site.plan.data;
        (0..=usize::from(self.has_two_partitions()))
            .map(|part| match self.turn(data) {
                Turn::Sharing(_) if part == 0 => self.table.shared_key(data),
                _ => data.key(&format!("{}.{part}", cell.id)),
            })
            .collect()
    }

    fn written_keys(&self, site: &Site, cell: &Cell) -> Vec<String> {
        if self.is_read() {
            Vec::new()
        } else {
            self.keys(site, cell)
        }
    }

    fn cql(&self, keys: &[String]) -> String {
        let a = keys.first().map_or("", String::as_str);
        let b = keys.last().map_or("", String::as_str);
        self.statement
            .cql
            .replace("$t", &self.table.name)
            .replace("$ab", &format!("k IN ('{a}', '{b}')"))
            .replace("$a", &format!("k = '{a}'"))
            .replace("$b", &format!("k = '{b}'"))
            .replace("$k", a)
    }

    /// Observes a partition in the index, view or feed. These must follow the table, which shows `stored`.
    async fn observe_copy(
        &self,
        site: &Site,
        key: &str,
        stored: &Seen,
    ) -> anyhow::Result<Option<Seen>> {
        let seen = match self.table.kind {
            TableKind::Indexed | TableKind::WithView => {
                let rows = self.table.derived(site, key).await?;
                let seen = rows.map(|rows| self.statement.effect.count(&rows));
                seen.filter(|seen| seen == stored).unwrap_or(Seen::Pending)
            }
            // An overwrite adds changes of its own.
            kind if kind.has_feed()
                && site.plan.retry.is_some_and(|retry| retry.follows_overwrite) =>
            {
                return Ok(None);
            }
            // So do the costly rows and their resets. `use.publish` reads that feed.
            kind if kind.has_feed() && site.plan.data.is_costly() => return Ok(None),
            kind if kind.has_feed() => {
                let Some(mut times) = feeds::changes(site, &self.table, key, "end").await? else {
                    return Ok(Some(Seen::Pending));
                };
                times.extend(
                    self.expired_changes
                        .borrow()
                        .get(key)
                        .cloned()
                        .unwrap_or_default(),
                );
                match stored {
                    Seen::Times(applications) if times.len() < *applications => Seen::Pending,
                    _ => Seen::Times(times.len()),
                }
            }
            _ => return Ok(None),
        };
        Ok(Some(seen))
    }
}

impl Operation for RowOperation {
    fn name(&self) -> String {
        format!("{}.{}", self.statement.name, self.table.kind.name())
    }

    fn profile(&self) -> Profile {
        let levels = match self.statement.form {
            Form::Read => Levels::Read,
            Form::Write if self.table.kind != TableKind::Counter => Levels::Write,
            Form::Explained | Form::Refused | Form::AddsToMissingRow => Levels::Quorum,
            _ => Levels::Common,
        };
        let needs = match self.statement.form {
            Form::Explained => Needs::Coordinator,
            _ if self.is_conditional() => Needs::Serial,
            _ => Needs::Level,
        };
        Profile {
            levels,
            needs,
            repetition: self.statement.repetition,
            is_refused: self.statement.form == Form::Refused,
            ..Profile::default()
        }
    }

    fn statements(&self) -> Vec<String> {
        let mut statements = vec![self.cql(&[])];
        if self.statement.form == Form::Settled {
            statements.push("SETTLE 0x00".to_owned());
        }
        statements
    }

    fn demand(&self, _cell: &Cell) -> Option<Demand> {
        // A condition, a `LET` and an adjustment all reveal stored values.
        let reads = |words: &str| self.statement.cql.contains(words);
        let permissions: &'static [Permission] = if self.is_read() {
            &[Permission::Select]
        } else if self.is_conditional() || reads(" LET ") || reads(" += ") {
            &[Permission::Select, Permission::Modify]
        } else {
            &[Permission::Modify]
        };
        Some(Demand {
            subject: Some(self.table.name.clone()),
            permissions,
        })
    }

    fn turn(&self, data: &Data) -> Turn {
        if !data.is_costly() || self.table.kind == TableKind::Counter {
            Turn::Together
        } else if self.statement.cql.contains("DELETE FROM") {
            Turn::Destroying
        } else {
            Turn::Sharing(self.table.kind.name())
        }
    }

    fn is_large_write(&self, data: &Data) -> bool {
        let is_valid_write = !self.is_read() && self.statement.form != Form::Refused;
        is_valid_write && self.has_two_partitions() && data.key_bytes > 0
    }

    fn set_up<'a>(&'a self, site: &'a Site, cell: &'a Cell) -> Step<'a> {
        Box::pin(async move {
            if matches!(self.turn(&site.plan.data), Turn::Sharing(_)) {
                self.table.reset_shared(site).await?;
                for key in self.keys(site, cell).iter().skip(1) {
                    execute(site, &self.table.first_write(key)).await?;
                }
                return Ok(());
            }
            if site.plan.data.is_costly() {
                self.table.create_enabled(site).await?;
            } else {
                self.table.create(site).await?;
            }
            for key in self.keys(site, cell) {
                self.expired_changes.borrow_mut().remove(&key);
                self.table.store(site, &key).await?;
            }
            Ok(())
        })
    }

    fn finish_set_up<'a>(&'a self, site: &'a Site, _cell: &'a Cell) -> Step<'a> {
        if site.plan.data.is_costly() {
            return ready(());
        }
        Box::pin(self.table.enable(site))
    }

    fn act<'a>(&'a self, site: &'a Site, cell: &'a Cell, attempt: &'a Attempt) -> Step<'a, Reply> {
        Box::pin(async move {
            let keys = self.keys(site, cell);
            let mut reply = send_bound(site, cell, attempt, &self.cql(&keys), &keys).await?;
            if self.statement.form == Form::Settled {
                reply = settle(site, cell, attempt, reply).await?;
            }
            if reply.outcome != Outcome::Done {
                return Ok(reply);
            }
            if self.statement.form == Form::Explained
                || (self.is_conditional() && reply.begins_with_false())
            {
                reply.outcome = Outcome::NotApplied;
            }
            if self.statement.form == Form::AddsToMissingRow && reply.warnings.is_empty() {
                reply.wrong_answer =
                    Some("no warning says that the amount was not added".to_owned());
            }
            let zeros = reply
                .rows
                .iter()
                .flatten()
                .flatten()
                .filter(|value| value.iter().all(|byte| *byte == 0));
            if self.is_read() && (reply.rows.len() != 2 || zeros.count() != 2) {
                reply.wrong_answer = Some(format!("the read returned {:?}", reply.rows));
            }
            Ok(reply)
        })
    }

    fn overwrite<'a>(&'a self, site: &'a Site, cell: &'a Cell) -> Step<'a, bool> {
        Box::pin(async move {
            // A deleted counter cannot be used again.
            if self.is_read() || self.table.kind == TableKind::Counter {
                return Ok(false);
            }
            for key in self.keys(site, cell) {
                execute(
                    site,
                    &format!("DELETE FROM {} WHERE k = '{key}'", self.table.name),
                )
                .await?;
                self.table.store(site, &key).await?;
            }
            Ok(true)
        })
    }

    fn observe_replica<'a>(
        &'a self,
        site: &'a Site,
        cell: &'a Cell,
        node: u8,
    ) -> Step<'a, Vec<Seen>> {
        Box::pin(async move {
            let mut parts = Vec::new();
            for key in self.written_keys(site, cell) {
                let is_recorded = self.expired_changes.borrow().contains_key(&key);
                if site.plan.expires_feeds && self.table.kind.has_feed() && !is_recorded {
                    let times =
                        feeds::wait_for_changes(site, &self.table, &key, "before expiry").await?;
                    self.expired_changes.borrow_mut().insert(key.clone(), times);
                }
                let rows = self.table.on_replica(site, node, &key).await?;
                parts.push(rows.map_or(Seen::Hidden, |rows| self.statement.effect.count(&rows)));
            }
            Ok(parts)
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
            // A replica may lack a recent write, and so may its copy.
            if level != Consistency::One {
                let has_effect =
                    |rows: &[Row]| matches!(self.statement.effect.count(rows), Seen::Times(1..));
                for key in self.written_keys(site, cell) {
                    sightings.extend(self.table.probe_copy(site, node, &key, has_effect).await?);
                }
            }
            Ok(sightings)
        })
    }

    fn observe_result<'a>(&'a self, site: &'a Site, cell: &'a Cell) -> Step<'a, Vec<Sighting>> {
        Box::pin(async move {
            let mut sightings = Vec::new();
            for key in self.written_keys(site, cell) {
                let mut stored = self
                    .statement
                    .effect
                    .count(&self.table.merged(site, &key).await?);
                let uses_paxos = self.is_conditional() || self.table.kind.is_transactional();
                if uses_paxos && stored == Seen::Times(0) {
                    stored = self
                        .statement
                        .effect
                        .count(&self.table.decided(site, &key).await?);
                }
                let copy = self.observe_copy(site, &key, &stored).await?;
                sightings.push(Sighting::new("the table", stored));
                sightings.extend(copy.map(|seen| {
                    Sighting::new(format!("the copy ({})", self.table.kind.name()), seen)
                }));
            }
            Ok(sightings)
        })
    }
}

/// Replaces an unknown outcome with the answer of `SETTLE`, if the error has a ticket and that answer arrives.
async fn settle(
    site: &Site,
    cell: &Cell,
    attempt: &Attempt,
    reply: Reply,
) -> anyhow::Result<Reply> {
    let Some((_, ticket)) = reply
        .failure
        .as_ref()
        .and_then(|failure| failure.message.split_once("SETTLE "))
    else {
        return Ok(reply);
    };
    let ticket: String = ticket
        .chars()
        .take_while(char::is_ascii_alphanumeric)
        .collect();
    let answer = send(
        site,
        cell,
        &Attempt {
            key: None,
            mark: None,
            ..attempt.clone()
        },
        &format!("SETTLE {ticket}"),
    )
    .await?;
    let outcome = match answer.outcome {
        Outcome::Done if answer.begins_with_false() => Outcome::Failed,
        Outcome::Done => Outcome::Applied,
        _ => reply.outcome,
    };
    Ok(Reply {
        outcome,
        transcript: [reply.transcript.as_str(), &answer.transcript].concat(),
        ..reply
    })
}
