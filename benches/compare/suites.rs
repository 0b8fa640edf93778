//! Defines the sections that latte drives. Reads come first, so that every server reads the same
//! flushed rows.

/// A section of the comparison, with its own servers.
pub(crate) struct Suite {
    /// The name of the section, and of its script in `benches/latte`.
    pub(crate) name: &'static str,
    pub(crate) title: &'static str,
    pub(crate) nodes: u8,
    pub(crate) level: &'static str,
    /// The name and settings of each Quorate cluster.
    pub(crate) variants: &'static [(&'static str, &'static [&'static str])],
    pub(crate) datasets: Vec<Dataset>,
    pub(crate) workloads: Vec<Workload>,
}

/// The initial rows of a table.
pub(crate) struct Dataset {
    pub(crate) table: &'static str,
    /// The script's function that writes one row.
    pub(crate) function: &'static str,
    /// The script's parameter that receives `rows`.
    pub(crate) parameter: &'static str,
    pub(crate) rows: u64,
}

/// A function of the script, with its concurrency and optional rate per second.
pub(crate) struct Workload {
    pub(crate) name: &'static str,
    pub(crate) function: &'static str,
    pub(crate) in_flight: usize,
    pub(crate) rate: Option<u32>,
}

impl Workload {
    const fn new(name: &'static str, function: &'static str, in_flight: usize) -> Self {
        Self {
            name,
            function,
            in_flight,
            rate: None,
        }
    }

    const fn at_rate(mut self, rate: u32) -> Self {
        self.rate = Some(rate);
        self
    }
}

pub(crate) fn application(orders: u64) -> Suite {
    Suite {
        name: "application",
        title: "Application tables on one node",
        nodes: 1,
        level: "ONE",
        variants: &[
            ("Quorate", &[]),
            ("Quorate, 256 MiB cache", &["block_cache_bytes=268435456"]),
        ],
        datasets: vec![
            Dataset {
                table: "orders",
                function: "insert",
                parameter: "orders",
                rows: orders,
            },
            Dataset {
                table: "ts",
                function: "append",
                parameter: "points",
                rows: (2 * orders).div_ceil(3),
            },
        ],
        workloads: vec![
            Workload::new("point read", "read", 128),
            Workload::new("series: 100 in the middle", "slice", 16),
            Workload::new("series: newest 100", "newest", 16),
            Workload::new("scan of 1,000 rows", "scan", 4),
            Workload::new("filter over 1/1024 of the rows", "filter", 4),
            Workload::new("COUNT of 1/1024 of the rows", "count", 4),
            Workload::new("update of one column", "update", 128),
            Workload::new("insert of ten columns", "insert", 128),
            Workload::new("series: append", "append", 128),
        ],
    }
}

pub(crate) fn replicated(rows: u64) -> Suite {
    Suite {
        name: "replicated",
        title: "Three nodes at QUORUM",
        nodes: 3,
        level: "QUORUM",
        variants: &[("Quorate", &[])],
        datasets: vec![Dataset {
            table: "kv",
            function: "write",
            parameter: "rows",
            rows,
        }],
        workloads: vec![
            Workload::new("read", "read", 128),
            Workload::new("1,500 reads a second", "read", 128).at_rate(1_500),
            Workload::new("write", "write", 128),
            Workload::new("1,500 writes a second", "write", 128).at_rate(1_500),
            Workload::new("INSERT IF NOT EXISTS", "lwt", 128),
        ],
    }
}
