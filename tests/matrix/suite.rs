//! Chooses the conditions and cells of a test, and starts the clusters for them.

use crate::cell::{self, Cell, matches};
use crate::condition::{Condition, Plan, name_of};
use crate::history::History;
use crate::site::Site;
use crate::trial::Trial;
use crate::{conditions, operations, runner, turns, verdict};
use anyhow::{Context, ensure};
use quorate_tests::{Random, Setup, with_owned_cluster};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Instant;

/// The number of cells that the fast tier runs under each of its conditions.
const SAMPLED_CELLS: usize = 100;
/// The number of cells in a sample that may have a cluster to themselves.
const SAMPLED_CLUSTERS: usize = 1;
/// The number of pairs of conditions in the release tier, and of the cells under each.
const PAIRS: usize = 3;
const CELLS_OF_PAIR: usize = 60;

/// Runs a sample of the cells under one random condition of a group.
pub(crate) fn run_sample(group: &[Condition]) -> anyhow::Result<()> {
    let mut group = group.to_vec();
    group.retain(|condition| condition.is_sampled);
    let group = group.as_slice();
    let mut random = Random::stream(Random::seed(), &name_of(group), 0);
    let condition = *random.choice(group).context("the group is empty")?;
    run_at_most(&[condition], SAMPLED_CELLS, SAMPLED_CLUSTERS, &mut random)
}

/// Runs the cells that have a cluster to themselves under each condition of a group, or every `parts`th of them.
pub(crate) fn run_apart(group: &[Condition], part: usize, parts: usize) -> anyhow::Result<()> {
    combine(group.iter().map(|&condition| {
        let mut cells = cell::cells(&operations::all(), &Plan::new(&[condition]));
        cells.retain(Cell::is_apart);
        let cells = cells.into_iter().skip(part).step_by(parts).collect();
        run_cells(&[condition], cells, &|cells, histories| {
            verdict::problems(&[condition], cells, histories, false)
        })
    }))
}

/// Runs all other cells under each condition of a group.
pub(crate) fn run_all(group: &[Condition]) -> anyhow::Result<()> {
    let mut random = Random::stream(Random::seed(), &name_of(group), 0);
    combine(
        group
            .iter()
            .map(|&condition| run_at_most(&[condition], usize::MAX, 0, &mut random)),
    )
}

/// Runs a sample of the cells under random pairs of conditions.
pub(crate) fn run_pairs() -> anyhow::Result<()> {
    let mut random = Random::stream(Random::seed(), "pairs", 0);
    let mut pairs = conditions::pairs();
    cell::sample(&mut pairs, PAIRS, &mut random);
    combine(
        pairs
            .iter()
            .map(|pair| run_at_most(pair, CELLS_OF_PAIR, 0, &mut random)),
    )
}

/// Runs the cells that match `CONDITION/OPERATION/PROTOCOL/LEVEL`, and prints their histories. Commas separate
/// alternatives for the part after the condition.
pub(crate) fn run_chosen(pattern: &str) -> anyhow::Result<()> {
    let (condition_pattern, cell_pattern) = pattern.split_once('/').unwrap_or((pattern, "*"));
    let mut chosen: Vec<Vec<Condition>> = if condition_pattern.contains('+') {
        conditions::pairs().into_iter().map(Vec::from).collect()
    } else {
        conditions::all()
            .into_iter()
            .map(|condition| vec![condition])
            .collect()
    };
    chosen.retain(|conditions| matches(condition_pattern, &name_of(conditions)));
    ensure!(
        !chosen.is_empty(),
        "no condition matches {condition_pattern}"
    );
    let mut random = Random::new(Random::seed());
    let mut count = 0;
    combine(chosen.iter().map(|conditions| {
        let plan = Plan::new(conditions);
        let mut cells = cell::cells(&operations::all(), &plan);
        cells.retain(|cell| {
            let name = cell.name();
            cell_pattern
                .split(',')
                .any(|pattern| matches(pattern, &name))
        });
        cell::sample(&mut cells, plan.cells_max, &mut random);
        count += cells.len();
        run_cells(conditions, cells, &|cells, histories| {
            for (cell, history) in cells.iter().zip(histories) {
                eprintln!("{}/{}: {history}", name_of(conditions), cell.name());
            }
            verdict::problems(conditions, cells, histories, false)
        })
    }))?;
    ensure!(count > 0, "no cell matches {pattern}");
    Ok(())
}

/// Runs at most `count` cells, of which at most `clusters` have a cluster to themselves.
fn run_at_most(
    conditions: &[Condition],
    count: usize,
    clusters: usize,
    random: &mut Random,
) -> anyhow::Result<()> {
    let plan = Plan::new(conditions);
    let mut cells = cell::cells(&operations::all(), &plan);
    if !plan.has_all_variants {
        cell::thin(&mut cells, random);
    }
    let count = count.min(plan.cells_max);
    let is_complete = cells.len() <= count;
    cell::sample(&mut cells, count, random);
    let mut seen = 0;
    cells.retain(|cell| {
        seen += usize::from(cell.is_apart());
        !cell.is_apart() || seen <= clusters
    });
    run_cells(conditions, cells, &|cells, histories| {
        verdict::problems(conditions, cells, histories, is_complete)
    })
}

/// Returns the problems of a run, given its cells and their histories.
type Evaluation<'a> = &'a dyn Fn(&[Cell], &[History]) -> Vec<String>;

/// Runs cells on as few clusters as their schedules allow.
pub(crate) fn run_cells(
    conditions: &[Condition],
    cells: Vec<Cell>,
    evaluate: Evaluation<'_>,
) -> anyhow::Result<()> {
    let (apart, together): (Vec<Cell>, Vec<Cell>) = cells.into_iter().partition(Cell::is_apart);
    let batches = std::iter::once(together.as_slice()).chain(apart.chunks(1));
    combine(
        batches
            .filter(|cells| !cells.is_empty())
            .map(|cells| run_trials(conditions, cells, evaluate)),
    )
}

/// Runs cells on one cluster, and those that were too slow on further ones. The first proven violation ends the trials.
fn run_trials(
    conditions: &[Condition],
    cells: &[Cell],
    evaluate: Evaluation<'_>,
) -> anyhow::Result<()> {
    let mut doubtful = run_on_cluster(conditions, cells, Trial::First, evaluate)?;
    if !doubtful.is_empty() {
        doubtful = run_on_cluster(conditions, &doubtful, Trial::Second, evaluate)?;
    }
    for cell in doubtful.chunks(1) {
        run_on_cluster(conditions, cell, Trial::Last, evaluate)?;
    }
    Ok(())
}

/// Returns the cells that need another trial.
fn run_on_cluster(
    conditions: &[Condition],
    cells: &[Cell],
    trial: Trial,
    evaluate: Evaluation<'_>,
) -> anyhow::Result<Vec<Cell>> {
    let name = name_of(conditions);
    let plan = Plan::of_trial(conditions, trial);
    let mut doubtful = Vec::new();
    let started_at = Instant::now();
    let files = tempfile::tempdir()?;
    with_owned_cluster(setup(&plan, cells, files.path()), async |cluster| {
        let site = Site::new(cluster, plan, files);
        let histories = if site.plan.data.shape.is_some() {
            Box::pin(turns::run(&site, conditions, cells)).await
        } else {
            Box::pin(runner::run(&site, conditions, cells)).await
        };
        let histories = histories.with_context(|| {
            format!("{name} did not finish; repeat: {}", verdict::command(&name))
        })?;
        eprintln!(
            "{name}: {} cells in {:.0?}: {:?}",
            cells.len(),
            started_at.elapsed(),
            outcomes(&histories)
        );
        for (cell, history) in cells.iter().zip(&histories) {
            if let Some(doubt) = verdict::doubt(conditions, cell, history) {
                let (breach, detail) = (doubt.breach, doubt.detail);
                eprintln!(
                    "{name}/{}: undecided in trial {trial:?}: {breach:?}: {detail}",
                    cell.name()
                );
                doubtful.push(cell.clone());
            }
        }
        let problems = evaluate(cells, &histories);
        ensure!(
            problems.is_empty(),
            "{} problems under {name}:\n{}",
            problems.len(),
            problems.join("\n")
        );
        Ok(())
    })?;
    Ok(doubtful)
}

/// Returns the set-up of the plan, with the settings and the repositories that the cells need.
fn setup(plan: &Plan, cells: &[Cell], files: &Path) -> Setup {
    let repositories: Vec<String> = cells
        .iter()
        .filter(|cell| cell.operation.has_repository())
        .map(|cell| {
            let (name, top) = (cell.object(), files.display());
            format!("{name} = {{ url = 'file://{top}/{name}/objects', key_files = ['{top}/{name}/key'] }}")
        })
        .collect();
    let setup = plan.setup.clone();
    let setup = setup.set(&format!("repositories={{ {} }}", repositories.join(", ")));
    let settings = cells.iter().flat_map(|cell| cell.operation.settings());
    settings.fold(setup, |setup, setting| setup.set(setting))
}

/// Counts the cells by the outcome of their last attempt.
fn outcomes(histories: &[History]) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for last in histories
        .iter()
        .filter_map(|history| history.exchanges.last())
    {
        *counts
            .entry(format!("{:?}", last.reply.outcome))
            .or_default() += 1;
    }
    counts
}

/// Runs all steps, even after one has failed. Each has printed its whole error.
fn combine(results: impl Iterator<Item = anyhow::Result<()>>) -> anyhow::Result<()> {
    let errors: Vec<String> = results
        .filter_map(Result::err)
        .map(|error| format!("{error:#}"))
        .collect();
    let summaries: Vec<&str> = errors
        .iter()
        .filter_map(|error| error.lines().next())
        .collect();
    ensure!(summaries.is_empty(), "{}", summaries.join(" "));
    Ok(())
}
