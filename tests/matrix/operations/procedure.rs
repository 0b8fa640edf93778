//! An operation whose action runs the program `quorate`: an admin command, a tool or a node.
//!
//! A procedure is data. A command line omits the program's name, and backticks enclose a word that has spaces. All
//! texts can have these variables:
//!
//! | Variable | Value |
//! |---|---|
//! | `$o` | A name that only this cell uses. It is also the name of its backup repository. |
//! | `$p` | A partition key that only this cell uses. It has the mark of rule 4 if that is checked. |
//! | `$secret` | The stored value that rule 4 follows |
//! | `$long` | A text of 2,000 bytes |
//! | `$d` | The cell's directory, in which its programs run |
//! | `$r` | The replication of the cluster |
//! | `$f` | Further options of a feed, which the condition needs |
//! | `$h1` to `$h9` | The address of a node |
//! | `$quorate` | The path of the program |
//! | `$source` | The address of the [source of imports](Move::Source) |
//! | `$authority`, `$certificate`, `$key` | The files with which a client connects to that source |
//! | `$webhook` | The URL of a webhook, whose requests count as the output of the command |
//! | `$id` | The value that the last [`Move::Keep`] or [`Move::KeepId`] has kept |

mod access;
mod evidence;
mod moves;
mod program;

pub(super) use evidence::Evidence;
pub(super) use moves::Move;

use crate::cell::Cell;
use crate::marks::SECRET;
use crate::operation::{
    Demand, Interface, Levels, Needs, Operation, Profile, Schedule, Seen, Sighting, Step,
};
use crate::outcome::Outcome;
use crate::request::{Attempt, Reply, transcript};
use crate::site::{STATE_TIMEOUT, Site};
use quorate_tests::proto::Consistency;
use std::cell::RefCell;
use std::rc::Rc;

#[derive(Clone, Copy)]
pub(super) struct Procedure {
    pub(super) name: &'static str,
    /// The set-up, in parts that procedures can share.
    pub(super) set_up: &'static [&'static [Move]],
    pub(super) action: Action,
    /// The exit status with which the program reports that it did its work.
    pub(super) status: i32,
    /// The texts that the output of a success contains, each with the number of its occurrences.
    pub(super) prints: &'static [(&'static str, usize)],
    pub(super) effects: &'static [Evidence],
    /// The evidence that must exist at the end, whatever the outcome.
    pub(super) keeps: &'static [Evidence],
    /// Whether a success only starts the work.
    pub(super) is_deferred: bool,
    /// The moves that make the cluster whole again after the condition has ended.
    pub(super) clean_up: &'static [Move],
    /// The settings of a cluster that the procedure has to itself.
    pub(super) settings: &'static [&'static str],
    pub(super) profile: Profile,
    pub(super) conditions: &'static [&'static str],
}

#[derive(Clone, Copy)]
pub(super) enum Action {
    /// Runs a command against the coordinator.
    Run(&'static str),
    /// Runs a command against a node, and starts each node that exits meanwhile, as a supervisor does.
    RunOn(u8, &'static str),
    /// Starts a node with these flags. It has succeeded when the node reports that it is ready.
    Serve(u8, &'static str),
}

/// For an option that the program applies by itself, such as the syntax of a file.
pub(super) const HEALTHY: &[&str] = &["healthy"];
/// For a procedure that has its own cluster, or differs little from another. It leaves node 3 to the condition.
pub(super) const OUTAGE: &[&str] = &["healthy", "one_down"];
/// The conditions that a program can notice. Programs choose their own keys and timestamps.
pub(super) const DISTURBED: &[&str] = &[
    "healthy",
    "one_down",
    "one_hung",
    "one_hung_and_noticed",
    "lost_during_movement",
    "partial_partition",
    "leader_without_majority",
    "one_way_partition",
    "majority_down",
    "one_of_two_down",
    "equal_datacenter_down",
    "joining_node",
    "only_seed_lost",
    "two_datacenters",
    "local_replica_down",
    "small_datacenter_down",
    "large_datacenter_down",
    "retry",
    "retry_in_other_datacenter",
    "no_permission",
    "small_memory",
    "encrypted",
    "slow_link",
    "overload",
];

impl Procedure {
    /// A command that changes the metadata.
    pub(super) const COMMAND: Self = Self {
        name: "",
        set_up: &[],
        action: Action::Run(""),
        status: 0,
        prints: &[],
        effects: &[],
        keeps: &[],
        is_deferred: false,
        clean_up: &[],
        settings: &[],
        profile: profile(Schedule::Metadata, Levels::None),
        conditions: DISTURBED,
    };
    /// A procedure that changes the cluster itself.
    pub(super) const APART: Self = Self {
        profile: profile(Schedule::OwnCluster, Levels::None),
        conditions: OUTAGE,
        ..Self::COMMAND
    };
    /// A tool that reads or writes rows at `QUORUM`.
    pub(super) const TOOL: Self = Self {
        profile: profile(Schedule::Concurrent, Levels::Quorum),
        ..Self::COMMAND
    };

    /// Returns the procedure with other needs than those of its level.
    pub(super) const fn needing(mut self, needs: Needs) -> Self {
        self.profile.needs = needs;
        self
    }

    /// Returns the command line of the action.
    pub(super) fn line(&self) -> String {
        match self.action {
            Action::Run(line) | Action::RunOn(_, line) => line.to_owned(),
            Action::Serve(_, flags) => format!("serve {flags}"),
        }
    }
}

pub(super) const fn profile(schedule: Schedule, levels: Levels) -> Profile {
    Profile {
        levels,
        needs: Needs::Level,
        interface: Interface::Single,
        schedule,
        repetition: crate::operation::Repetition::NewRequest,
        is_refused: false,
        is_program: true,
    }
}

pub(super) fn operations_of(family: &str, procedures: &[Procedure]) -> Vec<Rc<dyn Operation>> {
    let operation = |&procedure: &Procedure| {
        Rc::new(ProcedureOperation {
            name: format!("{family}.{}", procedure.name),
            procedure,
            kept: RefCell::default(),
            has_succeeded: false.into(),
        }) as Rc<dyn Operation>
    };
    procedures.iter().map(operation).collect()
}

/// Runs a command line against the coordinator, and returns its output. If the program fails, the error is a
/// [`Failure`](crate::outcome::Failure).
pub(super) async fn run_program(site: &Site, cell: &Cell, line: &str) -> anyhow::Result<String> {
    let kept = RefCell::default();
    let stage = Stage::new(site, cell, &kept);
    let ending = stage
        .run(site.plan.coordinator, line, STATE_TIMEOUT)
        .await?;
    match ending.reply(0).failure {
        Some(failure) => Err(failure.into()),
        None => Ok(ending.output),
    }
}

/// Makes moves for an operation that is no procedure.
pub(super) async fn perform(site: &Site, cell: &Cell, moves: &[Move]) -> anyhow::Result<()> {
    let kept = RefCell::default();
    Stage::new(site, cell, &kept).perform(moves).await
}

/// A procedure has one interface and one level, and so only one cell in a run.
struct ProcedureOperation {
    name: String,
    procedure: Procedure,
    kept: RefCell<String>,
    has_succeeded: std::cell::Cell<bool>,
}

/// The cell in which a procedure runs.
#[derive(Clone, Copy)]
struct Stage<'a> {
    site: &'a Site,
    cell: &'a Cell,
    kept: &'a RefCell<String>,
    /// The role with which programs log in, if not the superuser. Only an action has one.
    role: Option<&'static str>,
}

impl<'a> Stage<'a> {
    fn new(site: &'a Site, cell: &'a Cell, kept: &'a RefCell<String>) -> Self {
        Self {
            site,
            cell,
            kept,
            role: None,
        }
    }

    fn expand(self, text: &str) -> anyhow::Result<String> {
        let site = self.site;
        let datacenter = site.plan.feed_datacenter;
        let feed_options = datacenter.map(|name| format!(", 'datacenter': '{name}'"));
        let mut text = text
            .replace("$f", &feed_options.unwrap_or_default())
            .replace("$o", &self.cell.object())
            .replace("$p", &site.plan.data.key(&self.cell.object()))
            .replace("$secret", SECRET)
            .replace("$long", &"x".repeat(2_000))
            .replace("$d", &site.directory(self.cell).to_string_lossy())
            .replace("$r", &site.plan.replication())
            .replace("$id", &self.kept.borrow());
        for node in 1..=9 {
            text = text.replace(&format!("$h{node}"), &site.host(node));
        }
        if text.contains("$quorate") {
            text = text.replace("$quorate", &quorate_harness::binary()?.to_string_lossy());
        }
        if let Some(source) = site.source.get() {
            let security = source.security()?;
            text = text
                .replace("$source", &source.host(1))
                .replace("$authority", &security.authority().to_string_lossy())
                .replace(
                    "$certificate",
                    &security.certificate("client").to_string_lossy(),
                )
                .replace("$key", &security.key("client").to_string_lossy());
        }
        Ok(text)
    }

    fn words(self, line: &str) -> anyhow::Result<Vec<String>> {
        let mut words = Vec::new();
        for (index, part) in self.expand(line)?.split('`').enumerate() {
            if index % 2 == 1 {
                words.push(part.to_owned());
            } else {
                words.extend(part.split_whitespace().map(str::to_owned));
            }
        }
        Ok(words)
    }
}

impl ProcedureOperation {
    fn stage<'a>(&'a self, site: &'a Site, cell: &'a Cell) -> Stage<'a> {
        Stage::new(site, cell, &self.kept)
    }
}

impl Operation for ProcedureOperation {
    fn name(&self) -> String {
        self.name.clone()
    }

    fn profile(&self) -> Profile {
        self.procedure.profile
    }

    fn runs_under(&self, condition: &str) -> bool {
        self.procedure.conditions.contains(&condition)
    }

    fn demand(&self, cell: &Cell) -> Option<Demand> {
        access::demand_of(&self.procedure.line().replace("$o", &cell.object()))
    }

    fn settings(&self) -> &[&str] {
        self.procedure.settings
    }

    fn has_repository(&self) -> bool {
        let mut moves = self.procedure.set_up.iter().copied().flatten();
        moves.any(|step| matches!(step, Move::Repository))
    }

    fn set_up<'a>(&'a self, site: &'a Site, cell: &'a Cell) -> Step<'a> {
        Box::pin(async move {
            // An earlier trial may have run the procedure.
            self.kept.take();
            self.has_succeeded.set(false);
            std::fs::create_dir_all(site.directory(cell))?;
            self.stage(site, cell)
                .perform(&self.procedure.set_up.concat())
                .await
        })
    }

    fn act<'a>(&'a self, site: &'a Site, cell: &'a Cell, attempt: &'a Attempt) -> Step<'a, Reply> {
        Box::pin(async move {
            let stage = Stage {
                role: attempt.role(site),
                ..self.stage(site, cell)
            };
            let ending = match self.procedure.action {
                Action::Run(line) => {
                    stage
                        .run(attempt.coordinator, line, attempt.patience)
                        .await?
                }
                Action::RunOn(node, line) => stage.supervise(node, line, attempt.patience).await?,
                Action::Serve(node, flags) => stage.serve(node, flags, attempt.patience).await?,
            };
            let mut reply = ending.reply(self.procedure.status);
            reply.transcript = transcript(site, &[&ending.output, &ending.errors]);
            if reply.outcome == Outcome::Done {
                self.has_succeeded.set(true);
            }
            for (text, count) in self.procedure.prints {
                let (text, output) = (stage.expand(text)?, &ending.output);
                if reply.outcome == Outcome::Done && output.matches(&text).count() != *count {
                    reply.wrong_answer =
                        Some(format!("expected {count} of {text:?} in {output:?}"));
                }
            }
            Ok(reply)
        })
    }

    fn observe_replica<'a>(
        &'a self,
        site: &'a Site,
        cell: &'a Cell,
        node: u8,
    ) -> Step<'a, Vec<Seen>> {
        Box::pin(async move {
            let last = site.plan.last_coordinator();
            let mut parts = Vec::new();
            // Without a level, only the coordinator must show the effect.
            if cell.level.is_some() || node == last {
                for effect in self.procedure.effects {
                    parts.push(match self.stage(site, cell).on_node(*effect, node).await? {
                        Seen::Times(0) if self.procedure.is_deferred => Seen::Pending,
                        seen => seen,
                    });
                }
            }
            Ok(parts)
        })
    }

    fn observe_work<'a>(
        &'a self,
        site: &'a Site,
        cell: &'a Cell,
        node: u8,
        level: Consistency,
    ) -> Step<'a, Vec<Sighting>> {
        Box::pin(async move {
            let Procedure {
                profile,
                is_deferred,
                effects,
                ..
            } = self.procedure;
            let mut sightings = Vec::new();
            // The effects of the other procedures are ordinary writes, or were seen on the coordinator.
            if is_deferred || matches!(profile.schedule, Schedule::Alone | Schedule::OwnCluster) {
                for effect in effects {
                    sightings.extend(
                        self.stage(site, cell)
                            .as_client(*effect, node, level)
                            .await?,
                    );
                }
            }
            Ok(sightings)
        })
    }

    fn clean_up<'a>(&'a self, site: &'a Site, cell: &'a Cell) -> Step<'a> {
        Box::pin(self.stage(site, cell).perform(self.procedure.clean_up))
    }

    fn observe_result<'a>(&'a self, site: &'a Site, cell: &'a Cell) -> Step<'a, Vec<Sighting>> {
        Box::pin(async move {
            let stage = self.stage(site, cell);

            let mut sightings = Vec::new();
            for effect in self.procedure.effects {
                let seen = match stage.in_cluster(*effect).await? {
                    Seen::Times(0) if self.procedure.is_deferred && self.has_succeeded.get() => {
                        if stage.has_failed_job().await? {
                            Seen::Reported
                        } else {
                            Seen::Pending
                        }
                    }
                    seen => seen,
                };
                sightings.push(Sighting::new(format!("{effect:?}"), seen));
            }
            for kept in self.procedure.keeps {
                if stage.in_cluster(*kept).await? == Seen::Times(0) {
                    sightings.push(Sighting::new(
                        "the cluster",
                        Seen::Wrong(format!("lost {kept:?}")),
                    ));
                }
            }
            Ok(sightings)
        })
    }
}
