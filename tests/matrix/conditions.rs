//! The conditions, in groups.

pub(crate) mod data;
pub(crate) mod datacenters;
pub(crate) mod minorities;
pub(crate) mod nodes;
pub(crate) mod partitions;
pub(crate) mod resources;
pub(crate) mod retries;
pub(crate) mod roles;
pub(crate) mod shapes;
pub(crate) mod time;

use crate::condition::Condition;

pub(crate) mod healthy {
    use crate::condition::{Condition, Grants};
    use crate::exposure;
    use quorate_tests::SUPERUSER;
    use quorate_types::Permission;

    /// Nearly every operation runs under this condition, so it also checks rule 4, with the superuser as the role.
    pub(crate) const CONDITIONS: &[Condition] = &[Condition {
        plan: |plan| {
            let grants = Grants {
                granted: &Permission::ALL,
                revoked: &[],
            };
            exposure::prepare(plan, grants, &format!("audit_roles={SUPERUSER}"));
        },
        ..Condition::HEALTHY
    }];
}

/// The groups that decide which nodes run and which are asked. Two such conditions would contradict each other.
const DISTURBANCES: [&[Condition]; 5] = [
    nodes::CONDITIONS,
    partitions::CONDITIONS,
    minorities::CONDITIONS,
    datacenters::CONDITIONS,
    retries::CONDITIONS,
];
/// The groups that leave all nodes running.
pub(crate) const CIRCUMSTANCES: [&[Condition]; 4] = [
    time::CONDITIONS,
    data::CONDITIONS,
    roles::CONDITIONS,
    resources::CONDITIONS,
];

pub(crate) fn all() -> Vec<Condition> {
    [
        healthy::CONDITIONS,
        &DISTURBANCES.concat(),
        &CIRCUMSTANCES.concat(),
        shapes::CONDITIONS,
    ]
    .concat()
}

/// Returns the pairs of conditions, each in the order in which they begin.
pub(crate) fn pairs() -> Vec<[Condition; 2]> {
    let mut pairs = Vec::new();
    for circumstance in CIRCUMSTANCES.concat() {
        pairs.extend(
            DISTURBANCES
                .concat()
                .into_iter()
                .map(|disturbance| [circumstance, disturbance]),
        );
    }
    pairs.retain(|pair| pair.iter().all(|condition| condition.is_pairable));
    pairs
}
