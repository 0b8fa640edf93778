//! Shows that the matrix can fail: mistakes are injected between real operations and a real cluster.

use crate::cell::Cell;
use crate::conditions::nodes::ONE_DOWN;
use crate::operation::{Operation, Profile, Seen, Sighting, Step};
use crate::outcome::{Failure, Outcome};
use crate::request::{Attempt, Protocol, Receipt, Reply};
use crate::rules::{self, Breach};
use crate::site::Site;
use crate::{operations, suite};
use anyhow::Context;
use quorate_tests::proto::Consistency;
use std::rc::Rc;

/// An operation whose action makes the mistake that must cause `breach`.
struct Mistaken {
    operation: Rc<dyn Operation>,
    breach: Breach,
}

impl Mistaken {
    async fn act_wrongly(
        &self,
        site: &Site,
        cell: &Cell,
        attempt: &Attempt,
    ) -> anyhow::Result<Reply> {
        if self.breach == Breach::EffectLost {
            return Ok(Reply::new(Outcome::Done));
        }
        let at_quorum = Cell {
            level: Some(Consistency::Quorum),
            ..cell.clone()
        };
        let mut reply = self.operation.act(site, &at_quorum, attempt).await?;
        match self.breach {
            _ if reply.outcome != Outcome::Done => {}
            Breach::ReceiptOverstates => reply.receipt.acknowledged.push(site.host(3)),
            Breach::AppliedTooOften => {
                reply = self.operation.act(site, &at_quorum, attempt).await?;
            }
            Breach::FailureTookEffect => {
                let unavailable = Failure {
                    code: Some(0x1000),
                    message: "injected".to_owned(),
                };
                reply = Reply::failed(unavailable, Receipt::default());
            }
            _ => {}
        }
        Ok(reply)
    }
}

impl Operation for Mistaken {
    fn name(&self) -> String {
        format!("{:?}", self.breach)
    }

    fn profile(&self) -> Profile {
        self.operation.profile()
    }

    fn set_up<'a>(&'a self, site: &'a Site, cell: &'a Cell) -> Step<'a> {
        self.operation.set_up(site, cell)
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
    let append = operations::all()
        .into_iter()
        .find(|operation| operation.name() == "append.plain");
    let append = append.context("the operation is missing")?;
    let cells = (0..).zip(mistakes).map(|(id, (breach, level))| Cell {
        id,
        operation: Rc::new(Mistaken {
            operation: Rc::clone(&append),
            breach,
        }),
        protocol: Protocol::Grpc,
        level: Some(level),
    });
    suite::run_cells(&[ONE_DOWN], cells.collect(), &|_, histories| {
        let mut problems = Vec::new();
        for ((expected, _), history) in mistakes.iter().zip(histories) {
            let violations = rules::check(history);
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
    })
}
