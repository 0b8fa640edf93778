//! Observes the locks and commit records of transactions. The fixture generator and the tests share this file.

use super::transcript;
use super::transcript::TIMEOUT;
use anyhow::ensure;
use quorate_tests::proto::Consistency;
use quorate_tests::until;

/// The mode and the number of commit records of a partition that a transaction has locked for writing.
pub(crate) const LOCK: &str = "\"write\" | 0";

/// Waits until a node stores exactly these locks and commit records, in any order. Reading them resolves none.
pub(crate) async fn wait_for(address: &str, expected: &[&str]) -> anyhow::Result<()> {
    let query = "SELECT mode, commit_records FROM system_views.transaction_locks";
    let mut expected = expected.to_vec();
    expected.sort_unstable();
    until(
        &format!("{address} has {expected:?}"),
        TIMEOUT,
        async || {
            let answer = transcript::answer(address, query, Consistency::One).await?;
            let mut rows: Vec<&str> = answer.lines().skip(1).collect();
            rows.sort_unstable();
            ensure!(answer.starts_with("mode ") && rows == expected, "{answer}");
            Ok(())
        },
    )
    .await
}
