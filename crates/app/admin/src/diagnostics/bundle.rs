//! The `bundle` command: saves the reports of a cluster as a compressed tar archive of bounded size.

use super::client::{Client, Query, Reply};
use super::{doctor, format};
use crate::text::now_millis;
use anyhow::{Context, ensure};
use quorate_cli::terminal::printable_lines;
use quorate_cli::units::Size;
use quorate_diagnostics::{Report, Section};
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeSet;
use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};

const BYTES_MAX: usize = 20_000_000;
/// The space that is reserved for the list of omissions.
const OMISSIONS_BYTES_MAX: usize = 1 << 20;
/// A tar archive ends with two empty blocks.
const TAR_END: [u8; 1024] = [0; 1024];

/// The sections, in the order in which they get space. Clients are left out because they choose their own descriptions.
const SECTIONS: [Section; 24] = [
    Section::Findings,
    Section::Events,
    Section::Cluster,
    Section::Nodes,
    Section::Settings,
    Section::LogFilters,
    Section::Schema,
    Section::Tables,
    Section::Tasks,
    Section::Errors,
    Section::SlowQueries,
    Section::RunningQueries,
    Section::Locks,
    Section::Feeds,
    Section::Statements,
    Section::SlowSteps,
    Section::Contention,
    Section::Links,
    Section::HotPartitions,
    Section::LargePartitions,
    Section::Ring,
    Section::Logs,
    Section::History,
    Section::Metrics,
];

/// The result of the command.
#[derive(Serialize)]
pub(super) struct Summary {
    file: String,
    bytes: u64,
    omitted: BTreeSet<String>,
}

impl Summary {
    pub(super) fn text(&self) -> String {
        let file = if self.file == "-" {
            "the bundle to standard output"
        } else {
            &self.file
        };
        let written = format!("Wrote {file} ({})", Size(self.bytes));
        let omitted = self.omitted.iter().map(|part| format!("Omitted {part}"));
        format::lines(omitted.chain([written]))
    }
}

/// Collects a bundle and writes it to a new file, which only its owner can read.
pub(super) async fn write(client: &mut Client, path: Option<PathBuf>) -> anyhow::Result<Summary> {
    let mut archive = Archive::new(now_millis());
    let path = path.unwrap_or_else(|| format!("{}.tar.zst", archive.directory).into());
    let failure = || format!("cannot write {}", path.display());
    ensure!(!path.exists(), "{}: it already exists", failure());
    let directory = path.parent().unwrap_or(Path::new("."));
    ensure!(
        directory.join(".").is_dir(),
        "{}: there is no such directory",
        failure()
    );
    // Fail before the collection if the directory is not writable, and leave no file behind after Ctrl-C.
    drop(
        tempfile::NamedTempFile::new_in(directory)
            .map_err(|error| io::Error::from(error.kind()))
            .with_context(failure)?,
    );

    let omitted = collect(client, &mut archive).await?;
    let bytes = archive.finish()?;
    let mut file = tempfile::NamedTempFile::new_in(directory).with_context(failure)?;
    file.write_all(&bytes).with_context(failure)?;
    file.persist_noclobber(&path).with_context(failure)?;
    Ok(Summary {
        file: path.display().to_string(),
        bytes: bytes.len() as u64,
        omitted,
    })
}

/// Collects a bundle and writes it to standard output.
pub(super) async fn write_to_stdout(client: &mut Client) -> anyhow::Result<Summary> {
    ensure!(
        !io::stdout().is_terminal(),
        "cannot write a bundle to a terminal: redirect standard output, and do not pass -t to kubectl or docker"
    );
    let mut archive = Archive::new(now_millis());
    let omitted = collect(client, &mut archive).await?;
    let bytes = archive.finish()?;
    let mut stdout = io::stdout();
    stdout
        .write_all(&bytes)
        .and_then(|()| stdout.flush())
        .context("cannot write to standard output")?;
    Ok(Summary {
        file: "-".to_owned(),
        bytes: bytes.len() as u64,
        omitted,
    })
}

/// Fills the archive, and returns a description of each part that is missing from it.
async fn collect(client: &mut Client, archive: &mut Archive) -> anyhow::Result<BTreeSet<String>> {
    let mut omitted = BTreeSet::new();
    // The history is saved twice: in detail for the last hour, and for the whole day. The statements of that day
    // come last, so that a full bundle omits them first.
    let sections = SECTIONS.map(|section| (section, section.name(), 3_600));
    for (section, name, window) in sections.into_iter().chain([
        (Section::History, "history_day", 86_400),
        (Section::StatementHistory, "statement_history", 86_400),
    ]) {
        let query = Query::new(section.name())
            .with("hide_keys", &true)
            .with("limit", &1_000)
            .with("window", &window)
            .with("per_node", &true);
        let reply = match client.report(query).await {
            Ok(reply) => reply,
            Err(status) if archive.compressed.is_empty() => return Err(status.into()),
            Err(status) => {
                omitted.insert(format!("{name}: {}", status.message()));
                continue;
            }
        };
        omitted.extend(omissions(&reply.value));
        for (file, text) in files(section, name, &reply)? {
            if !archive.add(&file, &text, BYTES_MAX - OMISSIONS_BYTES_MAX)? {
                omitted.insert(format!("{file}: the bundle is full"));
            }
        }
    }
    archive.add(
        "omitted.txt",
        &format::lines(omitted.iter().cloned()),
        BYTES_MAX,
    )?;
    Ok(omitted)
}

fn omissions(report: &Report) -> impl Iterator<Item = String> {
    let missing = report
        .missing
        .iter()
        .map(|missing| format!("reports of {}: {}", missing.node, missing.reason));
    let truncated = report
        .truncated
        .iter()
        .map(|name| format!("part of {name}: the report reached its limit"));
    let others = report.local_only.then(|| {
        "the other nodes: run `quorate admin finalize` to complete the upgrade".to_owned()
    });
    missing.chain(truncated).chain(others)
}

/// Returns the names and contents of the files for one section.
fn files(
    section: Section,
    name: &str,
    reply: &Reply<Report>,
) -> serde_json::Result<Vec<(String, String)>> {
    let report = &reply.value;
    Ok(match section {
        Section::Findings => vec![("doctor.txt".to_owned(), doctor::findings(report))],
        Section::Schema => vec![("schema.cql".to_owned(), report.schema.join("\n\n"))],
        Section::Metrics => report
            .metrics
            .iter()
            .map(|metrics| (node_file(name, &metrics.node), metrics.text.clone()))
            .collect(),
        Section::Logs => {
            let logs = report.logs.iter().map(|log| {
                let entries = log.entries.iter().map(|entry| {
                    let time = format::timestamp(entry.time_ms);
                    format!(
                        "{time:.3} {:>5} {}: {}",
                        entry.level, entry.target, entry.message
                    )
                });
                (node_file(name, &log.node), format::lines(entries))
            });
            logs.collect()
        }
        _ => {
            let json: Value = reply.json.parse()?;
            vec![(
                format!("{name}.json"),
                serde_json::to_string_pretty(&json.get(section.name()))?,
            )]
        }
    })
}

/// Returns a portable file name for a node, which cannot lead out of the directory.
fn node_file(directory: &str, address: &str) -> String {
    let is_special =
        |character: char| !character.is_ascii_alphanumeric() && !".-".contains(character);
    format!("{directory}/{}.txt", address.replace(is_special, "_"))
}

/// A tar archive in memory. Each file is a Zstandard frame of its own, so its size is known before it is added.
struct Archive {
    directory: String,
    created_secs: u64,
    compressed: Vec<u8>,
}

impl Archive {
    fn new(now_millis: u64) -> Self {
        let time = format::time(now_millis).replace(['-', ':'], "");
        Self {
            directory: format!("quorate-bundle-{time}"),
            created_secs: now_millis / 1_000,
            compressed: Vec::new(),
        }
    }

    /// Adds a file with escaped lines. Returns false if the finished archive might then exceed `bytes_max`.
    fn add(&mut self, name: &str, text: &str, bytes_max: usize) -> io::Result<bool> {
        let text = printable_lines(text);
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(tar::EntryType::Regular);
        header.set_size(text.len() as u64);
        header.set_mode(0o600);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(self.created_secs);
        let mut entry = tar::Builder::new(Vec::<u8>::new());
        entry.append_data(
            &mut header,
            Path::new(&self.directory).join(name),
            text.as_bytes(),
        )?;
        let frame = compress(entry.get_ref())?;
        let fits = self.compressed.len() + frame.len() + TAR_END.len() <= bytes_max;
        if fits {
            self.compressed.extend(frame);
        }
        Ok(fits)
    }

    fn finish(mut self) -> io::Result<Vec<u8>> {
        self.compressed.extend(compress(&TAR_END)?);
        Ok(self.compressed)
    }
}

fn compress(bytes: &[u8]) -> io::Result<Vec<u8>> {
    zstd::bulk::compress(bytes, zstd::DEFAULT_COMPRESSION_LEVEL)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn archive_skips_a_file_over_the_limit_and_stays_readable() {
        let large = format::lines((0..20_000_u64).map(|number| number.pow(4).to_string()));
        let mut archive = Archive::new(0);
        assert!(archive.add("first", "a\u{1b}", 4_000).unwrap());
        assert!(!archive.add("large", &large, 4_000).unwrap());
        assert!(
            archive
                .add(&node_file("logs", "../../a:1"), "b", 4_000)
                .unwrap()
        );
        let bytes = archive.finish().unwrap();
        assert!(bytes.len() <= 4_000);

        let mut archive = tar::Archive::new(zstd::Decoder::new(bytes.as_slice()).unwrap());
        let files = archive.entries().unwrap().map(|entry| {
            let entry = entry.unwrap();
            let name = entry.path().unwrap().display().to_string();
            format!("{name}: {}", io::read_to_string(entry).unwrap())
        });
        assert_eq!(
            files.collect::<Vec<_>>(),
            [
                "quorate-bundle-19700101T000000Z/first: a\\u001b\n",
                "quorate-bundle-19700101T000000Z/logs/.._.._a_1.txt: b\n",
            ]
        );
    }
}
