//! Measures change feeds on three nodes with three replicas. `benches/README.md` describes the sections.

mod backlog;
mod costs;
mod delay;
mod images;
mod kafka;
mod retention;
mod setup;

use quorate_benches::Run;

type Section = fn(&Run) -> anyhow::Result<()>;

const SECTIONS: [(&str, Section); 6] = [
    ("writes", costs::writes),
    ("images", images::measure),
    ("sparse", costs::sparse),
    ("idle", costs::idle),
    ("delay", delay::measure),
    ("backlog", backlog::measure),
];

fn main() -> anyhow::Result<()> {
    let Some(run) = Run::begin("feed") else {
        return Ok(());
    };
    for (name, section) in SECTIONS {
        if run.wants(name) {
            section(&run)?;
        }
    }
    if run.names("kafka") {
        kafka::measure(&run)?;
    }
    if run.names("retention") {
        retention::measure(&run)?;
    }
    Ok(())
}
