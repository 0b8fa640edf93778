//! Rule 4: protection follows the data. A value that the role may not see appears in no response, token, error, log or
//! bundle. Audited data leaves a record, also in its copies.

use super::{Breach, Violation};
use crate::history::{Exposure, History};
use crate::marks::{self, LITERAL, SECRET};
use crate::operation::Demand;
use crate::outcome::Failure;
use crate::request::Reply;
use quorate_types::Permission;

pub(super) fn check(history: &History, violations: &mut Vec<Violation>) {
    let Some(exposure) = &history.exposure else {
        return;
    };
    let last_coordinator = history
        .exchanges
        .last()
        .map(|last| last.attempt.coordinator);
    for (attempt, exchange) in history.exchanges.iter().enumerate() {
        violations.extend(check_disclosure(exposure, attempt, &exchange.reply));
        let Some(demand) = &exposure.demand else {
            continue;
        };
        violations.extend(check_permissions(
            exposure,
            demand,
            attempt,
            &exchange.reply,
        ));
        // A condition may kill an earlier coordinator, and a crash can lose the last records.
        if Some(exchange.attempt.coordinator) == last_coordinator {
            violations.extend(check_audit(history, exposure, demand, &exchange.reply));
        }
    }
    let forms = [marks::encodings(SECRET), marks::encodings(LITERAL)].concat();
    for output in &exposure.outputs {
        if let Some(near) = marks::find(&output.text, &forms) {
            let detail = format!("after this or another cell, {} has {near:?}", output.name);
            violations.push(Breach::Logged.because(detail));
        }
    }
}

fn check_disclosure(exposure: &Exposure, attempt: usize, reply: &Reply) -> Option<Violation> {
    let has = |permission| exposure.grants.has(permission, attempt);
    if has(Permission::Select) && (!exposure.has_masks || has(Permission::Unmask)) {
        return None;
    }
    let mut forms = marks::encodings(SECRET);
    forms.extend(marks::hashes(SECRET));
    let near = marks::find(&reply.transcript, &forms)?;
    Some(Breach::Disclosed.because(format!("attempt {} received {near:?}", attempt + 1)))
}

fn check_permissions(
    exposure: &Exposure,
    demand: &Demand,
    attempt: usize,
    reply: &Reply,
) -> Option<Violation> {
    let mut permissions = demand.permissions.iter();
    let missing = permissions.find(|permission| !exposure.grants.has(**permission, attempt));
    match (missing, &reply.failure) {
        (Some(permission), None) => {
            let detail = format!("attempt {} lacked {}", attempt + 1, permission.name());
            Some(Breach::Unguarded.because(detail))
        }
        (None, Some(failure)) if failure.is_unauthorized() => {
            Some(Breach::Denied.because(&failure.message))
        }
        _ => None,
    }
}

fn check_audit(
    history: &History,
    exposure: &Exposure,
    demand: &Demand,
    reply: &Reply,
) -> Option<Violation> {
    let outcome = match reply.failure.as_ref().map(Failure::is_unauthorized) {
        None => "ok",
        Some(true) => "denied",
        // Another error may have come before the statement was planned, or not from a node at all.
        Some(false) => return None,
    };
    // A program stops at its first denial, which may be that of a request that prepares its work.
    let subject = match outcome {
        "denied" if history.profile.is_program => None,
        _ => demand.subject.as_ref(),
    };
    let is_recorded = exposure.audit.iter().any(|entry| {
        entry.outcome == outcome && subject.is_none_or(|subject| *subject == entry.subject)
    });
    (!is_recorded).then(|| {
        Breach::Unaudited.because(format!(
            "{:?} lacks {outcome} for {subject:?}",
            exposure.audit
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::condition::Grants;
    use crate::history::{AuditEntry, Exchange, Output};
    use crate::outcome::Outcome;
    use crate::request::{Attempt, Receipt};
    use crate::topology::Topology;
    use Permission::{Modify, Select, Unmask};
    use std::collections::BTreeSet;
    use std::time::Duration;

    fn success(transcript: &str) -> Reply {
        Reply {
            transcript: transcript.to_owned(),
            ..Reply::new(Outcome::Done)
        }
    }

    fn failure(code: u32) -> Reply {
        let failure = Failure {
            code: Some(code),
            message: String::new(),
        };
        Reply::failed(failure, Receipt::default())
    }

    /// Returns the evidence for a read of a masked table, with both kinds of records.
    fn exposure(granted: &'static [Permission], revoked: &'static [Permission]) -> Exposure {
        let entry = |outcome: &str| AuditEntry {
            subject: "m.t".to_owned(),
            outcome: outcome.to_owned(),
        };
        Exposure {
            grants: Grants { granted, revoked },
            has_masks: true,
            demand: Some(Demand {
                subject: Some("m.t".to_owned()),
                permissions: &[Select],
            }),
            audit: vec![entry("ok"), entry("denied")],
            outputs: Vec::new(),
        }
    }

    fn breaches(exposure: Exposure, replies: Vec<Reply>) -> Vec<Breach> {
        let exchanges = replies.into_iter().map(|reply| Exchange {
            attempt: Attempt::default(),
            live_nodes: BTreeSet::new(),
            topology: Topology::default(),
            elapsed: Duration::ZERO,
            reply,
            acknowledged: Vec::new(),
        });
        let history = History {
            exchanges: exchanges.collect(),
            exposure: Some(exposure),
            ..History::default()
        };
        let mut violations = Vec::new();
        check(&history, &mut violations);
        violations
            .iter()
            .map(|violation| violation.breach)
            .collect()
    }

    #[test]
    fn secret_and_its_hashes_need_select_and_unmask() {
        let [token, element] = marks::hashes(SECRET);
        for form in [SECRET, token.as_str(), element.as_str()] {
            let of = |granted| breaches(exposure(granted, &[]), vec![success(form)]);
            assert_eq!(of(&[Select, Unmask]), []);
            assert_eq!(of(&[Select]), [Breach::Disclosed]);
        }
        assert_eq!(
            breaches(exposure(&[Select], &[]), vec![success(LITERAL)]),
            []
        );
    }

    #[test]
    fn revocation_applies_to_the_second_attempt() {
        let twice = || vec![success(SECRET), success(SECRET)];
        assert_eq!(
            breaches(exposure(&[Select, Unmask], &[Unmask]), twice()),
            [Breach::Disclosed]
        );
        let replies = vec![success(""), failure(0x2100)];
        assert_eq!(breaches(exposure(&[Select], &[Select]), replies), []);
    }

    #[test]
    fn least_permission_is_necessary_and_enough() {
        assert_eq!(
            breaches(exposure(&[Modify], &[]), vec![success("")]),
            [Breach::Unguarded]
        );
        assert_eq!(
            breaches(exposure(&[Select], &[]), vec![failure(0x2100)]),
            [Breach::Denied]
        );
    }

    #[test]
    fn success_and_denial_need_a_record_but_a_timeout_does_not() {
        let unaudited = |granted| Exposure {
            audit: Vec::new(),
            ..exposure(granted, &[])
        };
        assert_eq!(
            breaches(unaudited(&[Select]), vec![success("")]),
            [Breach::Unaudited]
        );
        assert_eq!(
            breaches(unaudited(&[]), vec![failure(0x2100)]),
            [Breach::Unaudited]
        );
        assert_eq!(breaches(unaudited(&[Select]), vec![failure(0x1200)]), []);
    }

    #[test]
    fn record_of_another_table_does_not_count() {
        for (subject, expected) in [(Some("m.u"), vec![Breach::Unaudited]), (None, vec![])] {
            let mut exposure = exposure(&[Select], &[]);
            exposure.demand = Some(Demand {
                subject: subject.map(str::to_owned),
                permissions: &[Select],
            });
            assert_eq!(breaches(exposure, vec![success("")]), expected);
        }
    }

    #[test]
    fn logs_have_no_value_whatever_the_role_may_see() {
        for text in [SECRET, LITERAL] {
            let mut exposure = exposure(&[Select, Unmask], &[]);
            exposure.outputs.push(Output {
                name: "the log".to_owned(),
                text: format!("slow query {text}"),
            });
            assert_eq!(breaches(exposure, Vec::new()), [Breach::Logged]);
        }
    }
}
