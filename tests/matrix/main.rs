//! The matrix: every operation runs under every condition, and rules determine what must happen.
//!
//! `README.md` in this directory explains how to add an operation, a condition or a rule.

mod cell;
mod condition;
mod conditions;
mod diagnosis;
mod exceptions;
mod exposure;
mod flood;
mod guarantees;
mod history;
mod injected;
mod marks;
mod operation;
mod operations;
mod outcome;
mod queries;
mod request;
mod rules;
mod runner;
mod shape;
mod site;
mod suite;
mod topology;
mod trial;
mod turns;
mod verdict;
mod watch;

/// The fast tier. Each test runs a sample of the cells under one random condition.
mod sample {
    use crate::conditions::{
        CIRCUMSTANCES, datacenters, healthy, minorities, nodes, partitions, retries,
    };
    use crate::suite::run_sample;

    #[test]
    fn healthy() -> anyhow::Result<()> {
        run_sample(healthy::CONDITIONS)
    }

    #[test]
    fn nodes() -> anyhow::Result<()> {
        run_sample(&[nodes::CONDITIONS, partitions::CONDITIONS].concat())
    }

    #[test]
    fn datacenters() -> anyhow::Result<()> {
        run_sample(&[datacenters::CONDITIONS, minorities::CONDITIONS].concat())
    }

    #[test]
    fn retries() -> anyhow::Result<()> {
        run_sample(retries::CONDITIONS)
    }

    #[test]
    fn other_conditions() -> anyhow::Result<()> {
        run_sample(&CIRCUMSTANCES.concat())
    }
}

mod all_cells {
    /// Declares a test for each group of conditions.
    macro_rules! groups {
        ($($group:ident),+) => {$(
            #[test]
            #[ignore = "release tier: matrix"]
            fn $group() -> anyhow::Result<()> {
                crate::suite::run_all(crate::conditions::$group::CONDITIONS)
            }
        )+};
    }

    groups!(
        healthy,
        nodes,
        partitions,
        minorities,
        datacenters,
        retries,
        time,
        data,
        roles,
        resources
    );
}

/// Rule 5. The extreme shapes are in `real_time`.
mod findings {
    /// Declares a test for each group of conditions.
    macro_rules! groups {
        ($($group:ident),+) => {$(
            #[test]
            #[ignore = "release tier: matrix"]
            fn $group() -> anyhow::Result<()> {
                crate::diagnosis::run(crate::conditions::$group::CONDITIONS)
            }
        )+};
    }

    groups!(
        healthy,
        nodes,
        partitions,
        minorities,
        datacenters,
        retries,
        data,
        time,
        roles,
        resources
    );
}

/// Rule 3, under each extreme shape. These tests need all processors, and limit how long a refusal takes.
mod real_time {
    macro_rules! shapes {
        ($($test:ident: $shape:ident),+) => {$(
            #[test]
            #[ignore = "release tier: shapes"]
            fn $test() -> anyhow::Result<()> {
                crate::suite::run_all(&[crate::conditions::shapes::$shape])
            }
        )+};
    }

    shapes!(
        extreme_value: VALUE,
        extreme_columns: COLUMNS,
        extreme_collection: COLLECTION,
        extreme_tombstones: TOMBSTONES,
        extreme_expired: EXPIRED,
        extreme_key: KEY,
        extreme_tables: TABLES
    );

    #[test]
    #[ignore = "release tier: shapes"]
    fn findings_under_extreme_shapes() -> anyhow::Result<()> {
        crate::diagnosis::run(crate::conditions::shapes::CONDITIONS)
    }
}

/// The cells that have a cluster to themselves. They mostly wait, so two tests share them.
mod own_clusters {
    use crate::conditions::all;
    use crate::suite::run_apart;

    #[test]
    #[ignore = "release tier: matrix"]
    fn first_half() -> anyhow::Result<()> {
        run_apart(&all(), 0, 2)
    }

    #[test]
    #[ignore = "release tier: matrix"]
    fn second_half() -> anyhow::Result<()> {
        run_apart(&all(), 1, 2)
    }
}

#[test]
#[ignore = "release tier: matrix"]
fn pairs_of_conditions() -> anyhow::Result<()> {
    suite::run_pairs()
}

#[test]
#[ignore = "manual: runs the cells that QUORATE_CELLS names"]
fn chosen() -> anyhow::Result<()> {
    let pattern = std::env::var("QUORATE_CELLS");
    suite::run_chosen(&anyhow::Context::context(
        pattern,
        "QUORATE_CELLS must name cells",
    )?)
}
