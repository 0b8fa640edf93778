//! Checks of expected errors. A test that accepts any error would also pass after a lost connection.

use anyhow::ensure;
use std::fmt::{Debug, Display};

/// Checks that `result` is an error whose text or causes contain `expected`.
pub fn fails_with(result: Result<impl Debug, impl Display>, expected: &str) -> anyhow::Result<()> {
    fails_with_any(result, &[expected])
}

/// Like [`fails_with`], for a request that can correctly fail in several ways.
pub fn fails_with_any(
    result: Result<impl Debug, impl Display>,
    expected: &[&str],
) -> anyhow::Result<()> {
    let result = result.map_err(|error| format!("{error:#}"));
    ensure!(
        matches!(&result, Err(error) if expected.iter().any(|text| error.contains(text))),
        "expected an error with one of {expected:?}, got {result:?}"
    );
    Ok(())
}
