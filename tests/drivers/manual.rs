//! The commands and code samples of the README, the manual and `examples/drivers` work as printed.

mod feed_guide;
mod grpc;
mod in_order;
mod retries;
mod rust_guide;
mod samples;
mod testing;
mod tutorial;

use anyhow::Context;
use quorate_tests::Cluster;
use std::path::{Path, PathBuf};

/// A fenced code block of a Markdown page.
struct Block {
    language: String,
    text: String,
}

/// Returns the full path of a file of the repository.
fn path_of(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(file)
}

/// Reads a file of the repository, with the addresses of `quorate dev` replaced by those of the test's network.
fn read(file: &str, network: &Cluster) -> anyhow::Result<String> {
    let mut text = std::fs::read_to_string(path_of(file)).context(file.to_owned())?;
    for number in 1..=3 {
        text = text.replace(&format!("127.0.0.{number}"), &network.host(number));
    }
    Ok(text)
}

/// Returns the statements that create the tutorial's keyspace and tables, one on each line. All guides use them.
fn tutorial_schema(network: &Cluster) -> anyhow::Result<String> {
    let tutorial = read("docs/start/tutorial.md", network)?;
    let statements = tutorial.lines().filter(|line| line.starts_with("CREATE "));
    Ok(statements.collect::<Vec<_>>().join("\n"))
}

/// Returns the code blocks of a page, as [`read`] adapts it.
fn blocks(page: &str, network: &Cluster) -> anyhow::Result<Vec<Block>> {
    let text = read(page, network)?;
    let fenced = text.split("```").skip(1).step_by(2);
    let blocks = fenced.filter_map(|block| block.split_once('\n'));
    let blocks = blocks.map(|(language, text)| Block {
        language: language.to_owned(),
        text: text.to_owned(),
    });
    Ok(blocks.collect())
}
