//! Runs the CQL examples of the manual on one cluster, in the order of its contents, as a reader would.

use super::{blocks, read};
use anyhow::{Context, ensure};
use quorate_tests::{Setup, program, with_cluster};
use std::fs::File;

/// The errors of examples that need more than the tutorial's cluster. Their statements are still parsed.
const EXPECTED_ERRORS: [&str; 4] = [
    // These need a compiler for WebAssembly. `tests/cql/functions.rs` runs them.
    "Unknown function slug",
    "Unknown function 'slug'",
    "Unknown function 'deviation'",
    // The cluster has one datacenter.
    "{dc2}",
];

/// Returns the pages for users. The sample applications have schemas of their own.
fn pages(summary: &str) -> anyhow::Result<Vec<&str>> {
    let (for_users, _) = summary
        .split_once("\n# Internals")
        .context("the contents have no part about internals")?;
    let targets = for_users
        .lines()
        .filter_map(|line| line.split_once("](")?.1.strip_suffix(')'));
    Ok(targets
        .filter(|page| !page.starts_with("examples/"))
        .collect())
}

#[test]
fn examples_of_all_pages_run_in_order_on_one_cluster() -> anyhow::Result<()> {
    // A query of a new view waits for its build for half of the timeout.
    let setup = Setup::nodes(3).set("read_timeout_ms=30000");
    with_cluster(setup, async |cluster| {
        let directory = tempfile::tempdir()?;
        let input = directory.path().join("page.cql");
        let summary = read("docs/SUMMARY.md", cluster)?;
        let (mut tested, mut failures) = (Vec::new(), Vec::new());
        for page in pages(&summary)? {
            let script: String = blocks(&format!("docs/{page}"), cluster)?
                .into_iter()
                .filter(|block| matches!(block.language.as_str(), "sql" | "cql"))
                .map(|block| block.text)
                .collect();
            if script.is_empty() {
                continue;
            }
            tested.push(page);
            // `COPY FROM STDIN` finds its data in the script only if that is the standard input.
            std::fs::write(&input, script)?;
            let output = program()?
                .args(["shell", "--host", &cluster.host(1), "--continue-on-error"])
                .args(["--request-timeout", "30"])
                .current_dir(directory.path())
                .stdin(File::open(&input)?)
                .output()?;
            let messages = String::from_utf8(output.stderr)?;
            let errors: Vec<_> = messages
                .lines()
                .filter(|line| line.starts_with("<stdin>:"))
                .collect();
            let is_expected =
                |error: &&str| EXPECTED_ERRORS.iter().any(|text| error.contains(text));
            if !output.status.success() && (errors.is_empty() || !errors.iter().all(is_expected)) {
                failures.push(format!("{page}:\n{messages}"));
            }
        }
        ensure!(failures.is_empty(), "{}", failures.join("\n"));
        for part in ["start/", "develop/", "operate/", "reference/"] {
            ensure!(
                tested.iter().any(|page| page.starts_with(part)),
                "no example was found in {part}"
            );
        }
        Ok(())
    })
}
