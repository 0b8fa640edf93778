//! Lists and samples the cells of a condition. A cell is one operation, through one protocol, at one level.

use crate::condition::{Plan, Scope};
use crate::operation::{Interface, Levels, Operation, Repetition, Schedule};
use crate::request::Protocol;
use crate::shape::Shape;
use quorate_tests::Random;
use quorate_tests::proto::Consistency;
use std::rc::Rc;

#[derive(Clone)]
pub(crate) struct Cell {
    /// A number that no other cell of the condition has.
    pub(crate) id: usize,
    pub(crate) operation: Rc<dyn Operation>,
    pub(crate) protocol: Protocol,
    pub(crate) level: Option<Consistency>,
}

impl Cell {
    /// Returns `OPERATION/PROTOCOL/LEVEL`.
    pub(crate) fn name(&self) -> String {
        format!(
            "{}/{}/{}",
            self.operation.name(),
            self.protocol.name(),
            self.level_name()
        )
    }

    /// Returns a name that no other cell uses, and that is no part of another such name.
    pub(crate) fn object(&self) -> String {
        format!("o{}x", self.id)
    }

    /// Returns the ID of the distributed trace that identifies the cell's requests in the audit log.
    pub(crate) fn trace_id(&self) -> String {
        format!("{:032x}", self.id + 1)
    }

    /// Returns the header that puts a request into that trace, and asks for its spans.
    pub(crate) fn traceparent(&self) -> String {
        format!("00-{}-0000000000000001-01", self.trace_id())
    }

    /// Returns whether the cell has a cluster to itself.
    pub(crate) fn is_apart(&self) -> bool {
        self.operation.profile().schedule == Schedule::OwnCluster
    }

    pub(crate) fn level_name(&self) -> &'static str {
        self.level.map_or("none", |level| {
            level.as_str_name().trim_start_matches("CONSISTENCY_")
        })
    }
}

/// Returns all cells of the operations under a plan.
pub(crate) fn cells(operations: &[Rc<dyn Operation>], plan: &Plan) -> Vec<Cell> {
    let mut cells = Vec::new();
    for operation in operations {
        let profile = operation.profile();
        let is_in_scope = match plan.scope {
            Scope::Everything => true,
            Scope::Rows | Scope::RowsAtQuorum => {
                profile.levels != Levels::None && profile.schedule == Schedule::Concurrent
            }
            Scope::Movements => profile.schedule == Schedule::Alone,
            Scope::Shape => match profile.schedule {
                Schedule::Concurrent => true,
                // Of these, only `TRUNCATE` has a level and rows.
                Schedule::Metadata => {
                    profile.levels != Levels::None || plan.data.shape == Some(Shape::Tables)
                }
                // These move tables of their own. The operations of `uses.rs` move the extreme rows.
                Schedule::Alone | Schedule::OwnCluster => false,
            },
        };
        if !is_in_scope
            || !plan
                .conditions
                .iter()
                .all(|name| operation.runs_under(name))
        {
            continue;
        }
        let protocols: &[Protocol] = match profile.interface {
            Interface::BothProtocols => &Protocol::ALL,
            Interface::Single => &[Protocol::Grpc],
        };
        for level in levels(profile.levels, plan) {
            for &protocol in protocols {
                cells.push(Cell {
                    id: cells.len(),
                    operation: Rc::clone(operation),
                    protocol,
                    level,
                });
            }
        }
    }
    cells
}

/// Keeps one protocol for each operation and level, and omits the operations that consist of two requests.
pub(crate) fn thin(cells: &mut Vec<Cell>, random: &mut Random) {
    let count = Protocol::ALL.len();
    let mut turn = 0;
    let mut previous = String::new();
    cells.retain(|cell| {
        let profile = cell.operation.profile();
        if profile.interface == Interface::Single {
            return profile.repetition != Repetition::Twice;
        }
        if cell.protocol == Protocol::Grpc {
            let name = cell.operation.name();
            turn = if name == previous {
                (turn + 1) % count
            } else {
                random.below(count as u64) as usize
            };
            previous = name;
        }
        Protocol::ALL.get(turn) == Some(&cell.protocol)
    });
}

fn levels(levels: Levels, plan: &Plan) -> Vec<Option<Consistency>> {
    use Consistency::{
        All, Any, EachQuorum, LocalOne, LocalQuorum, LocalSerial, One, Quorum, Serial,
    };
    let chosen: &[Consistency] = match (levels, plan.has_two_datacenters()) {
        (Levels::None | Levels::Own, _) => return vec![None],
        (Levels::Quorum, _) => &[Quorum],
        _ if matches!(plan.scope, Scope::RowsAtQuorum | Scope::Shape) => &[Quorum],
        (Levels::Common, false) => &[One, Quorum, All],
        (Levels::Write, false) => &[Any, One, Quorum, All],
        (Levels::Read, false) => &[One, Quorum, All, Serial],
        (Levels::Common | Levels::Write, true) => &[LocalOne, LocalQuorum, EachQuorum, Quorum],
        (Levels::Read, true) => &[
            LocalOne,
            LocalQuorum,
            EachQuorum,
            Quorum,
            LocalSerial,
            Serial,
        ],
    };
    chosen.iter().copied().map(Some).collect()
}

/// Removes random items until at most `count` are left, and keeps their order.
pub(crate) fn sample<T>(items: &mut Vec<T>, count: usize, random: &mut Random) {
    while items.len() > count {
        items.remove(random.below(items.len() as u64) as usize);
    }
}

/// Returns whether a name matches a pattern, in which `*` stands for any text.
pub(crate) fn matches(pattern: &str, name: &str) -> bool {
    let Some((prefix, rest)) = pattern.split_once('*') else {
        return pattern == name;
    };
    name.strip_prefix(prefix).is_some_and(|tail| {
        (0..=tail.len()).any(|skipped| tail.get(skipped..).is_some_and(|end| matches(rest, end)))
    })
}

#[test]
fn star_in_a_pattern_matches_any_text() {
    assert!(matches("*", "") && matches("a*.c*", "ab.b.cd") && matches("a", "a"));
    assert!(!matches("a", "ab") && !matches("*.c", "a.cd") && !matches("b*", "ab"));
}
