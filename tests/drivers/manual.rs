//! The commands and code samples of the README, the tutorial and the driver pages work as printed.

mod grpc;
mod retries;
mod rust_guide;
mod samples;
mod testing;
mod tutorial;

use anyhow::Context;
use quorate_tests::Cluster;
use std::path::Path;

/// A fenced code block of a Markdown page.
struct Block {
    language: String,
    text: String,
}

/// Returns the code blocks of a page, with the addresses of `quorate dev` replaced by those of the test's network.
fn blocks(page: &str, network: &Cluster) -> anyhow::Result<Vec<Block>> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(page);
    let mut text = std::fs::read_to_string(path).context(page.to_owned())?;
    for number in 1..=3 {
        text = text.replace(&format!("127.0.0.{number}"), &network.host(number));
    }
    let fenced = text.split("```").skip(1).step_by(2);
    let blocks = fenced.filter_map(|block| block.split_once('\n'));
    let blocks = blocks.map(|(language, text)| Block {
        language: language.to_owned(),
        text: text.to_owned(),
    });
    Ok(blocks.collect())
}
