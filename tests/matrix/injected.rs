//! Shows that the matrix can fail: mistakes are injected between real operations and a real cluster.

use crate::cell::{Cell, matches};
use crate::condition::Data;
use crate::conditions::nodes::ONE_DOWN;
use crate::conditions::roles::UNMASK_REVOKED;
use crate::conditions::shapes;
use crate::marks::SECRET;
use crate::operation::{Demand, Operation, Profile, Seen, Sighting, Step, Turn};
use crate::outcome::{Failure, Outcome};
use crate::queries::execute;
use crate::request::{Attempt, Protocol, Receipt, Reply};
use crate::rules::{self, Breach};
use crate::site::{STATE_TIMEOUT, Site};
use crate::trial::Trial;
use crate::{operations, suite, verdict, watch};
use anyhow::{Context, ensure};
use quorate_tests::proto::Consistency;
use quorate_tests::{signal, until};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

/// An operation whose action makes the mistake that must cause `breach`.
struct Mistaken {
    operation: Rc<dyn Operation>,
    breach: Breach,
    /// Whether it is only made in the first trial, as if a busy machine had caused it.
    is_passing: bool,
}

impl Mistaken {
    async fn act_wrongly(
        &self,
        site: &Site,
        cell: &Cell,
        attempt: &Attempt,
    ) -> anyhow::Result<Reply> {
        let at = |level| Cell {
            level: Some(level),
            ..cell.clone()
        };
        match self.breach {
            _ if self.is_passing && site.plan.trial != Trial::First => {}
            Breach::EffectLost => return Ok(Reply::new(Outcome::Done)),
            Breach::Refused => {
                return self
                    .operation
                    .act(site, &at(Consistency::All), attempt)
                    .await;
            }
            Breach::Stalled => return Ok(failure(0x1100)),
            Breach::Unusable | Breach::LimitUnnamed => return Ok(failure(0x2200)),
            Breach::ServerError => return Ok(failure(0x0000)),
            Breach::CauseUnnamed => {
                let unnamed = Failure {
                    code: Some(0x1500),
                    message: "Operation failed - received 0 responses and 1 failures: /a"
                        .to_owned(),
                };
                return Ok(Reply::failed(unnamed, Receipt::default()));
            }
            Breach::Starved => Box::pin(starve_bystander(site, cell)).await?,
            Breach::OutOfMemory => kill_unannounced(site).await?,
            Breach::Disclosed | Breach::Unguarded => {
                let as_superuser = Attempt {
                    is_privileged: true,
                    ..attempt.clone()
                };
                return self.operation.act(site, cell, &as_superuser).await;
            }
            // Names are no secrets, so the logs keep them.
            Breach::Logged => {
                execute(site, &format!("SELECT v AS {SECRET} FROM m.secrets")).await?;
            }
            Breach::Denied => return Ok(failure(0x2100)),
            Breach::Unaudited => {
                let other = Cell {
                    id: cell.id + 1_000,
                    ..cell.clone()
                };
                return self.operation.act(site, &other, attempt).await;
            }
            _ => {}
        }
        let at_quorum = at(Consistency::Quorum);
        let mut reply = self.operation.act(site, &at_quorum, attempt).await?;
        match self.breach {
            _ if reply.outcome != Outcome::Done => {}
            Breach::ReceiptOverstates => reply.receipt.acknowledged.push(site.host(3)),
            Breach::AppliedTooOften => {
                reply = self.operation.act(site, &at_quorum, attempt).await?;
            }
            Breach::FailureTookEffect => reply = failure(0x1000),
            _ => {}
        }
        Ok(reply)
    }
}

/// Makes the nodes reject the other client's writes, until one has been rejected.
async fn starve_bystander(site: &Site, cell: &Cell) -> anyhow::Result<()> {
    let table = watch::TABLE;
    let alter = format!("ALTER TABLE {table} WITH per_partition_rate_limit =");
    execute(site, &format!("{alter} {{'max_writes_per_second': 1}}")).await?;
    until("a small write is rejected", STATE_TIMEOUT, async || {
        let errors = site.watch.strain(cell).bystander;
        ensure!(errors.iter().any(Failure::is_overloaded));
        Ok(())
    })
    .await?;
    execute(site, &format!("{alter} {{}}")).await
}

/// Kills node 3 as the kernel does at the memory limit, without the knowledge of the site.
async fn kill_unannounced(site: &Site) -> anyhow::Result<()> {
    let directory = site.cluster().await.process_directory(3)?;
    let id = directory.file_name().context("no process ID")?;
    signal(id.to_string_lossy().parse()?, "KILL")?;
    site.wait_for_live_nodes().await
}

fn failure(code: u32) -> Reply {
    let (code, message) = (Some(code), "injected".to_owned());
    Reply::failed(Failure { code, message }, Receipt::default())
}

/// Returns a cell that appends to a list with a mistake.
fn mistaken(
    id: usize,
    breach: Breach,
    level: Consistency,
    is_passing: bool,
) -> anyhow::Result<Cell> {
    let append = operations::all()
        .into_iter()
        .find(|operation| operation.name() == "append.plain");
    let operation = append.context("the operation is missing")?;
    Ok(Cell {
        id,
        operation: Rc::new(Mistaken {
            operation,
            breach,
            is_passing,
        }),
        protocol: Protocol::Grpc,
        level: Some(level),
    })
}

impl Operation for Mistaken {
    fn name(&self) -> String {
        format!("{:?}", self.breach)
    }

    fn profile(&self) -> Profile {
        self.operation.profile()
    }

    fn demand(&self, cell: &Cell) -> Option<Demand> {
        self.operation.demand(cell)
    }

    fn turn(&self, _data: &Data) -> Turn {
        Turn::Afterwards
    }

    fn is_large_write(&self, _data: &Data) -> bool {
        self.breach == Breach::LimitUnnamed
    }

    fn set_up<'a>(&'a self, site: &'a Site, cell: &'a Cell) -> Step<'a> {
        self.operation.set_up(site, cell)
    }

    fn finish_set_up<'a>(&'a self, site: &'a Site, cell: &'a Cell) -> Step<'a> {
        self.operation.finish_set_up(site, cell)
    }

    fn act<'a>(&'a self, site: &'a Site, cell: &'a Cell, attempt: &'a Attempt) -> Step<'a, Reply> {
        Box::pin(self.act_wrongly(site, cell, attempt))
    }

    fn observe_replica<'a>(
        &'a self,
        site: &'a Site,
        cell: &'a Cell,
        node: u8,
    ) -> Step<'a, Vec<Seen>> {
        self.operation.observe_replica(site, cell, node)
    }

    fn observe_result<'a>(&'a self, site: &'a Site, cell: &'a Cell) -> Step<'a, Vec<Sighting>> {
        self.operation.observe_result(site, cell)
    }
}

#[test]
fn rule_1_catches_each_injected_mistake() -> anyhow::Result<()> {
    let mistakes = [
        (Breach::LevelNotMet, Consistency::All),
        (Breach::ReceiptOverstates, Consistency::Quorum),
        (Breach::AppliedTooOften, Consistency::Quorum),
        (Breach::FailureTookEffect, Consistency::Quorum),
        (Breach::EffectLost, Consistency::Any),
    ];
    let cells = (0..)
        .zip(mistakes)
        .map(|(id, (breach, level))| mistaken(id, breach, level, false));
    suite::run_cells(
        &[ONE_DOWN],
        cells.collect::<Result<_, _>>()?,
        &|cells, histories| {
            let mut problems = Vec::new();
            for (cell, history) in cells.iter().zip(histories) {
                let expected = &mistakes[cell.id].0;
                let mut violations = rules::check(history);
                violations.retain(|violation| violation.breach.rule() == 1);
                let is_caught = !violations.is_empty()
                    && violations
                        .iter()
                        .all(|violation| violation.breach == *expected);
                if !is_caught && !history.is_inconclusive() {
                    problems.push(format!(
                        "expected {expected:?}, got {violations:?} from {history}"
                    ));
                }
            }
            problems
        },
    )
}

#[test]
fn rule_2_catches_each_injected_mistake_but_no_lone_timeout() -> anyhow::Result<()> {
    let cells = vec![
        mistaken(0, Breach::Refused, Consistency::Quorum, false)?,
        mistaken(1, Breach::Stalled, Consistency::Quorum, false)?,
        mistaken(2, Breach::Stalled, Consistency::One, true)?,
    ];
    let reported = RefCell::new(BTreeSet::new());
    suite::run_cells(&[ONE_DOWN], cells, &|cells, histories| {
        for problem in verdict::problems(&[ONE_DOWN], cells, histories, false) {
            let cell_and_breach: Vec<&str> = problem.split(": ").take(2).collect();
            reported.borrow_mut().insert(cell_and_breach.join(": "));
        }
        Vec::new()
    })?;
    assert_eq!(
        Vec::from_iter(reported.take()),
        [
            "one_down/Refused/grpc/QUORUM: Refused",
            "one_down/Stalled/grpc/QUORUM: Stalled"
        ]
    );
    Ok(())
}

#[test]
#[ignore = "release tier: shapes"]
fn rule_3_catches_each_injected_mistake() -> anyhow::Result<()> {
    // The loss of a node ends the run, so it comes last.
    let mistakes = [
        Breach::Unusable,
        Breach::LimitUnnamed,
        Breach::ServerError,
        Breach::Starved,
        Breach::OutOfMemory,
    ];
    let cells = (0..)
        .zip(mistakes)
        .map(|(id, breach)| mistaken(id, breach, Consistency::Quorum, false));
    suite::run_cells(
        &[shapes::COLUMNS],
        cells.collect::<Result<_, _>>()?,
        &|cells, histories| {
            let mut problems = Vec::new();
            for (cell, history) in cells.iter().zip(histories) {
                let expected = mistakes[cell.id];
                let violations = rules::check(history);
                if violations.iter().all(|found| found.breach != expected) {
                    problems.push(format!(
                        "expected {expected:?}, got {violations:?} from {history}"
                    ));
                }
            }
            problems
        },
    )
}

/// Each path of the secret is read once by the role, which must break no rule, and once by the superuser in its place.
#[test]
fn rule_4_catches_each_injected_mistake_and_the_secret_on_every_path() -> anyhow::Result<()> {
    // The first cell is charged with what the logs contain.
    let mistakes = [
        ("disclose.row", Some(Breach::Logged)),
        ("disclose.row", Some(Breach::Denied)),
        ("disclose.row", Some(Breach::Unaudited)),
        ("append.plain", Some(Breach::Unguarded)),
        ("disclose.*", Some(Breach::Disclosed)),
        ("disclose.*", None),
    ];
    let operations = operations::all();
    let mut cells = Vec::new();
    let mut expectations = Vec::new();
    for (pattern, mistake) in mistakes {
        for operation in &operations {
            if !matches(pattern, &operation.name()) {
                continue;
            }
            let operation: Rc<dyn Operation> = match mistake {
                None => Rc::clone(operation),
                Some(breach) => Rc::new(Mistaken {
                    operation: Rc::clone(operation),
                    breach,
                    is_passing: false,
                }),
            };
            // Streams ignore the protocol. The other reads alternate between the two.
            let protocol = if cells.len().is_multiple_of(2) {
                Protocol::Grpc
            } else {
                Protocol::Native
            };
            cells.push(Cell {
                id: cells.len(),
                operation,
                protocol,
                level: Some(Consistency::Quorum),
            });
            expectations.push(mistake);
        }
    }
    suite::run_cells(&[UNMASK_REVOKED], cells, &|cells, histories| {
        let mut problems = Vec::new();
        for (cell, history) in cells.iter().zip(histories) {
            let expected = expectations[cell.id];
            let violations = rules::check(history);
            let is_right = match expected {
                Some(breach) => violations
                    .iter()
                    .any(|violation| violation.breach == breach),
                None => violations.is_empty(),
            };
            if !is_right && !history.is_inconclusive() {
                let name = cell.name();
                problems.push(format!(
                    "cell {} ({name}): expected {expected:?}, got {violations:?} from {history}",
                    cell.id
                ));
            }
        }
        problems
    })
}

#[test]
fn rule_5_catches_an_internal_error_and_a_failure_without_a_reason() -> anyhow::Result<()> {
    let cells = vec![
        mistaken(0, Breach::ServerError, Consistency::Quorum, false)?,
        mistaken(1, Breach::CauseUnnamed, Consistency::Quorum, false)?,
    ];
    suite::run_cells(&[ONE_DOWN], cells, &|_, histories| {
        let mut problems = Vec::new();
        for history in histories {
            let violations = rules::check(history);
            let is_caught = violations
                .iter()
                .any(|violation| violation.breach == Breach::CauseUnnamed);
            if !is_caught && !history.is_inconclusive() {
                problems.push(format!(
                    "expected CauseUnnamed, got {violations:?} from {history}"
                ));
            }
        }
        problems
    })
}
