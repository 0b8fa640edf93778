//! Rule 5: every error names its cause. `diagnosis.rs` checks the other half of the rule, that `doctor` names the
//! condition.

use super::{Breach, Violation};
use crate::history::History;
use crate::outcome::Failure;

pub(super) fn check(history: &History, violations: &mut Vec<Violation>) {
    let exchanges = history.exchanges.iter();
    for failure in exchanges.filter_map(|exchange| exchange.reply.failure.as_ref()) {
        // Under an extreme shape, rule 3 reports a `ServerError`.
        let is_internal = history.strain.is_none() && failure.is_server_error();
        if is_internal || lacks_reason(failure) {
            violations.push(Breach::CauseUnnamed.because(format!("{:.300}", failure.message)));
        }
    }
}

/// Returns whether a message lists a replica that has failed, but not why.
fn lacks_reason(failure: &Failure) -> bool {
    let message = &failure.message;
    message.contains("UNKNOWN from /")
        || (message.contains(" failures: /") && !message.contains(" from /"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replica_failure_needs_a_reason() {
        let lacks = |list: &str| {
            lacks_reason(&Failure {
                code: Some(0x1500),
                message: format!("Operation failed - received 0 responses and 1 failures: {list}"),
            })
        };
        assert!(lacks("UNKNOWN from /a") && lacks("/a"));
        assert!(!lacks("DISK_FULL from /a") && !lacks("/a. OVERLOADED from /a: low memory."));
    }
}
