//! Formats the findings of the health checks.

use super::format::lines;
use quorate_cli::{runbooks, terminal};
use quorate_diagnostics::Report;

/// Returns a paragraph for each fault. The command is on a line of its own, so that it can be copied.
pub(super) fn findings(report: &Report) -> String {
    lines(report.findings.iter().flat_map(|finding| {
        let severity = finding.severity.name().to_uppercase();
        let mut paragraph = vec![
            format!("{severity}  {}  [{}]", finding.subject, finding.check),
            format!("  {}", finding.message),
            format!("  {}", finding.advice),
            format!("    {}", finding.command),
        ];
        if !finding.runbook.is_empty() {
            let name = terminal::shell_word(runbooks::name_in(&finding.runbook));
            paragraph.push(format!("  Runbook: quorate admin runbook {name}"));
        }
        paragraph.push(String::new());
        paragraph
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_diagnostics::doctor::Finding;

    #[test]
    fn finding_names_its_runbook_if_the_node_sent_one() {
        let text = |runbook: &str| {
            let finding = Finding {
                runbook: runbook.to_owned(),
                ..Finding::default()
            };
            findings(&Report {
                findings: vec![finding],
                ..Report::default()
            })
        };
        let line = "\n  Runbook: quorate admin runbook fork\n";
        assert!(text("docs/runbooks/fork.md").contains(line));
        assert!(!text("").contains("Runbook"));
    }
}
