//! Checks the certificate commands in the manual against what strict TLS clients require.

use anyhow::ensure;
use quorate_tests::paths_below;
use std::path::Path;

/// RFC 5280 requires the key usage extension in a CA certificate, and Python 3.13 enforces it.
#[test]
fn documented_certificate_authority_has_a_key_usage() -> anyhow::Result<()> {
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs");
    let mut commands = 0;
    for path in paths_below(&docs) {
        if path.extension().is_none_or(|extension| extension != "md") {
            continue;
        }
        let page = std::fs::read_to_string(&path)?.replace("\\\n", " ");
        for line in page
            .lines()
            .filter(|line| line.contains("openssl req -x509"))
        {
            ensure!(
                line.contains("-addext keyUsage=critical,keyCertSign"),
                "{}: Python 3.13 refuses the CA made by: {line}",
                path.display()
            );
            commands += 1;
        }
    }
    ensure!(commands > 0, "the manual does not show how to make a CA");
    Ok(())
}
