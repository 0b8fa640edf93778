//! Evaluates each function and operator at the extremes of its types, inside and outside a transaction.
//!
//! Each cell has a partition. Its row 0 gets the result and an element of `l`, row 1 holds the expected result, and the
//! rows from 2 hold the operands.

mod cases;
mod notation;

use super::tables::has_key;
use crate::cell::Cell;
use crate::operation::{Demand, Interface, Levels, Operation, Profile, Seen, Sighting, Step};
use crate::outcome::Outcome;
use crate::queries::{Rows, execute, execute_once, read};
use crate::request::{Attempt, Reply, send};
use crate::site::{KEYSPACE, Site};
use notation::{Case, Expected, Place, Value};
use quorate_tests::proto::value::Kind;
use quorate_tests::proto::{self, Consistency};
use quorate_types::Permission;
use std::collections::{BTreeSet, HashMap};
use std::rc::Rc;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Context {
    Outside,
    /// In a transaction that reads its operands.
    Inside,
    /// In a transaction whose operands are constants, which the planner may evaluate early.
    InsideConstant,
}

struct Evaluation {
    name: String,
    case: Case,
    context: Context,
    /// The definitions of the columns of all cases.
    columns: Rc<str>,
}

pub(super) fn operations() -> Vec<Rc<dyn Operation>> {
    let cases = cases::all();
    let values = cases
        .iter()
        .flat_map(|case| case.operands.iter().chain([&case.result]));
    let columns: BTreeSet<String> = values
        .map(|value| format!("{} {}, ", value.column(), value.cql_type))
        .collect();
    let columns: Rc<str> = columns.into_iter().collect::<String>().into();
    let mut counts = HashMap::<String, usize>::new();
    let mut operations: Vec<Rc<dyn Operation>> = Vec::new();
    for case in cases {
        let number = counts.entry(case.name.clone()).or_default();
        *number += 1;
        for (context, suffix) in [
            (Context::Outside, "outside"),
            (Context::Inside, "inside"),
            (Context::InsideConstant, "inside_constant"),
        ] {
            let can_fail = matches!(case.expected, Expected::Overflow | Expected::Error);
            if context != Context::InsideConstant || (can_fail && case.place == Place::Value) {
                operations.push(Rc::new(Evaluation {
                    name: format!("function.{}.{number}.{suffix}", case.name),
                    case: case.clone(),
                    context,
                    columns: Rc::clone(&columns),
                }));
            }
        }
    }
    operations
}

fn key_of(site: &Site, cell: &Cell) -> String {
    site.plan.data.key(&cell.id.to_string())
}

impl Evaluation {
    fn mode(&self) -> &'static str {
        match self.context {
            Context::Outside => "off",
            Context::Inside | Context::InsideConstant => "full",
        }
    }

    fn table(&self) -> String {
        format!("{KEYSPACE}.functions_{}", self.mode())
    }

    fn is_read(&self) -> bool {
        matches!(
            self.case.place,
            Place::Selector | Place::Aggregate | Place::Filter
        )
    }

    fn is_refused(&self) -> bool {
        let is_inside = self.context != Context::Outside;
        match (self.case.expected, self.case.place) {
            (Expected::Error, _) => true,
            (_, Place::NumberAssignment) if !is_inside => true,
            (Expected::Overflow, _) | (_, Place::Aggregate) => is_inside,
            _ => false,
        }
    }

    fn cql(&self, key: &str) -> String {
        let (case, table) = (&self.case, self.table());
        let row = |c: usize| format!("WHERE k = '{key}' AND c = {c}");
        let update = |change: &str| format!("UPDATE {table} SET l = l + [1]{change} {}", row(0));
        let reads_operands =
            self.context == Context::Inside && matches!(case.place, Place::Value | Place::Test);
        let text = case.expression(|index, operand| match case.place {
            _ if reads_operands => format!("x{index}.{}", operand.column()),
            Place::Value => operand.constant(),
            _ => operand.column(),
        });
        let body = match case.place {
            Place::Value => update(&format!(", {} = {text}", case.result.column())),
            Place::Assignment | Place::NumberAssignment => update(&format!(", {text}")),
            Place::Selector | Place::Aggregate => format!(
                "SELECT {text}, {} FROM {table} WHERE k = '{key}' AND c >= 2",
                case.result.constant()
            ),
            Place::Filter => {
                format!(
                    "SELECT k, k FROM {table} {} AND {text} ALLOW FILTERING",
                    row(2)
                )
            }
            Place::Test if reads_operands => format!("IF {text} THEN {}; END IF", update("")),
            Place::Test => format!(
                "BEGIN BATCH UPDATE {table} SET l = null {} IF {text}; {}; APPLY BATCH",
                row(2),
                update("")
            ),
        };
        if self.context == Context::Outside {
            return body;
        }
        let operands = case.operands.iter().enumerate().filter(|_| reads_operands);
        let reads: Vec<String> = operands
            .map(|(index, operand)| {
                let (column, row) = (operand.column(), row(index + 2));
                format!("LET x{index} = (SELECT {column} FROM {table} {row}); ")
            })
            .collect();
        let end = if case.place == Place::Test { "" } else { ";" };
        format!(
            "BEGIN TRANSACTION {}{body}{end} COMMIT TRANSACTION",
            reads.concat()
        )
    }

    /// Returns the values of the set-up, each with the number of its row.
    fn stored(&self) -> Vec<(usize, &Value)> {
        let mut values = vec![(1, &self.case.result)];
        for (index, operand) in self.case.operands.iter().enumerate() {
            match self.case.place {
                Place::Value if self.context != Context::Inside => {}
                Place::Assignment | Place::NumberAssignment => values.push((0, operand)),
                Place::Selector | Place::Aggregate => values.extend([(2, operand), (3, operand)]),
                _ => values.push((index + 2, operand)),
            }
        }
        values
    }

    fn is_right_answer(&self, reply: &Reply) -> bool {
        !reply.rows.is_empty()
            && reply.rows.iter().all(|row| match self.case.expected {
                Expected::Generated => matches!(row.first(), Some(Some(_))),
                _ => row.first() == row.last(),
            })
    }

    async fn rows(&self, site: &Site, node: u8, level: Consistency) -> anyhow::Result<Rc<Rows>> {
        let (column, table) = (self.case.result.column(), self.table());
        let select = format!("SELECT k, c, l, {column} FROM {table} WHERE c < 2 ALLOW FILTERING");
        read(site, node, level, &select).await
    }

    fn count(&self, rows: &Rows, key: &str) -> anyhow::Result<Seen> {
        let rows = rows.accepted()?;
        let value = |c: i64, index: usize| {
            let number = Some(Kind::Integer(c));
            let is_wanted = |row: &&Vec<proto::Value>| {
                has_key(row, key) && row.get(1).is_some_and(|value| value.kind == number)
            };
            rows.iter().find(is_wanted)?.get(index)?.kind.as_ref()
        };
        let times = match value(0, 2) {
            Some(Kind::Parts(list)) => list.parts.len(),
            _ => 0,
        };
        // Unlike the values, their texts are equal for NaN.
        let [actual, expected] = [0, 1].map(|c| format!("{:?}", value(c, 3)));
        let is_right = match self.case.expected {
            _ if times == 0 => self.case.place != Place::Value || value(0, 3).is_none(),
            _ if self.is_refused() => false,
            Expected::Generated => value(0, 3).is_some(),
            _ => actual == expected,
        };
        Ok(if is_right {
            Seen::Times(times)
        } else {
            Seen::Wrong(format!("{actual} after {}", self.cql(key)))
        })
    }
}

impl Operation for Evaluation {
    fn name(&self) -> String {
        self.name.clone()
    }

    fn profile(&self) -> Profile {
        Profile {
            levels: Levels::Quorum,
            interface: Interface::Single,
            is_refused: self.is_refused(),
            ..Profile::default()
        }
    }

    /// The coordinator computes the result alone, and the operations on rows cover its way to the replicas. A missing
    /// replica or a retry matters only if the evaluation ends a transaction, or has another result each time.
    fn runs_under(&self, condition: &str) -> bool {
        let is_sensitive = self.case.expected == Expected::Generated
            || (self.context == Context::Inside && self.is_refused());
        condition == "healthy"
            || (is_sensitive && !self.is_read() && matches!(condition, "one_down" | "keyed_retry"))
    }

    fn demand(&self, _cell: &Cell) -> Option<Demand> {
        let permissions: &'static [Permission] = match self.case.place {
            _ if self.is_read() => &[Permission::Select],
            Place::Test => &[Permission::Select, Permission::Modify],
            _ if self.context == Context::Inside => &[Permission::Select, Permission::Modify],
            _ => &[Permission::Modify],
        };
        Some(Demand {
            subject: Some(self.table()),
            permissions,
        })
    }

    fn set_up<'a>(&'a self, site: &'a Site, cell: &'a Cell) -> Step<'a> {
        Box::pin(async move {
            let (table, columns, mode) = (self.table(), &self.columns, self.mode());
            let create = format!(
                "CREATE TABLE IF NOT EXISTS {table} (k text, c int, l list<int>, {columns} PRIMARY KEY (k, c)) \
                 WITH speculative_retry = '1000ms' AND transactional_mode = '{mode}'"
            );
            execute_once(site, &create).await?;
            let key = key_of(site, cell);
            let insert = |(c, value): (usize, &Value)| {
                let (column, literal) = (value.column(), &value.literal);
                format!("INSERT INTO {table} (k, c, {column}) VALUES ('{key}', {c}, {literal}); ")
            };
            let inserts: String = self.stored().into_iter().map(insert).collect();
            execute(site, &format!("BEGIN UNLOGGED BATCH {inserts} APPLY BATCH")).await
        })
    }

    fn act<'a>(&'a self, site: &'a Site, cell: &'a Cell, attempt: &'a Attempt) -> Step<'a, Reply> {
        Box::pin(async move {
            let cql = self.cql(&key_of(site, cell));
            let mut reply = send(site, cell, attempt, &cql).await?;
            let is_wrong = match reply.outcome {
                Outcome::Done if self.is_read() => !self.is_right_answer(&reply),
                Outcome::Done => self.case.place == Place::Test && reply.begins_with_false(),
                Outcome::NotApplied => true,
                _ => false,
            };
            reply.wrong_answer = is_wrong.then(|| format!("{cql} returned {:?}", reply.rows));
            Ok(reply)
        })
    }

    fn observe_replica<'a>(
        &'a self,
        site: &'a Site,
        cell: &'a Cell,
        node: u8,
    ) -> Step<'a, Vec<Seen>> {
        Box::pin(async move {
            if self.is_read() {
                return Ok(Vec::new());
            }
            let rows = self.rows(site, node, Consistency::One).await?;
            if rows.is_remote {
                return Ok(vec![Seen::Hidden]);
            }
            Ok(vec![self.count(&rows, &key_of(site, cell))?])
        })
    }

    fn observe_result<'a>(&'a self, site: &'a Site, cell: &'a Cell) -> Step<'a, Vec<Sighting>> {
        Box::pin(async move {
            if self.is_read() {
                return Ok(Vec::new());
            }
            let rows = self
                .rows(site, site.any_live_node()?, Consistency::All)
                .await?;
            Ok(vec![Sighting::new(
                "the table",
                self.count(&rows, &key_of(site, cell))?,
            )])
        })
    }
}
