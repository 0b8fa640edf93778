//! Runs cells under an extreme shape. They pass through the phases in turns, so that they can share costly rows.

use crate::cell::Cell;
use crate::condition::{Condition, Data};
use crate::history::{History, Strain};
use crate::operation::Turn;
use crate::site::Site;
use crate::{runner, watch};
use std::collections::BTreeMap;
use std::time::Instant;

/// Returns the history of each cell. After the loss of a node, the remaining ones have no attempts.
pub(crate) async fn run(
    site: &Site,
    conditions: &[Condition],
    cells: &[Cell],
) -> anyhow::Result<Vec<History>> {
    let data = &site.plan.data;
    let bystander = Box::pin(watch::prepare(site)).await?;
    let mut histories: BTreeMap<usize, History> = BTreeMap::new();
    for turn in turns(data, cells) {
        let Some(first) = turn.first() else { continue };
        site.watch.attribute_to(first);
        let started_at = Instant::now();
        let work = Box::pin(runner::run(site, conditions, &turn));
        let Some(results) = Box::pin(watch::during(site, &bystander, work)).await? else {
            break;
        };
        let (name, count) = (first.name(), turn.len());
        eprintln!("{count} cells from {name}: {:.1?}", started_at.elapsed());
        histories.extend(turn.iter().map(|cell| cell.id).zip(results));
    }
    let history = |cell: &Cell| History {
        trial: site.plan.trial,
        strain: Some(Strain {
            is_large_write: cell.operation.is_large_write(data),
            ..site.watch.strain(cell)
        }),
        ..histories.remove(&cell.id).unwrap_or_default()
    };
    Ok(cells.iter().map(history).collect())
}

fn turns(data: &Data, cells: &[Cell]) -> Vec<Vec<Cell>> {
    let mut counts: BTreeMap<Turn, usize> = BTreeMap::new();
    let mut turns: BTreeMap<(Turn, usize), Vec<Cell>> = BTreeMap::new();
    for cell in cells {
        let turn = cell.operation.turn(data);
        let earlier = counts.entry(turn).or_default();
        let position = match turn {
            Turn::Together | Turn::Destroying => (turn, 0),
            Turn::Sharing(_) => (Turn::Sharing(""), *earlier),
            Turn::Afterwards | Turn::Last => (turn, *earlier),
        };
        *earlier += 1;
        turns.entry(position).or_default().push(cell.clone());
    }
    turns.into_values().collect()
}

#[test]
fn cells_that_share_a_row_have_different_turns() {
    let plan = crate::condition::Plan::new(&[crate::conditions::shapes::VALUE]);
    let cells = crate::cell::cells(&crate::operations::all(), &plan);
    let turns = turns(&plan.data, &cells);
    assert_eq!(turns.iter().map(Vec::len).sum::<usize>(), cells.len());
    let mut sharing = 0;
    for turn in turns {
        let mut rows = std::collections::BTreeSet::new();
        for cell in turn {
            if let Turn::Sharing(row) = cell.operation.turn(&plan.data) {
                assert!(rows.insert(row), "{} shares its turn", cell.name());
                sharing += 1;
            }
        }
    }
    assert!(sharing > cells.len() / 2);
}
