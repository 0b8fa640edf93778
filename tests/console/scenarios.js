// Generates API responses for states that are costly to stage with real nodes. All figures are synthetic.
// cluster.spec.js compares the fields with those of a real node.

const SCENARIOS = ["empty", "busy", "broken", "large"];
const MARKUP = "<img src=x onerror=alert(1)>";
const GIB = 2 ** 30;
const STARTED = Date.now();
const ORDERS = { keyspace: "shop", table: "orders" };
const STATEMENTS = [
  "SELECT id, total FROM shop.orders WHERE status = ? AND total > ? ALLOW FILTERING",
  "UPDATE shop.orders SET paid = ? WHERE customer = ? AND id = ?",
  "SELECT * FROM shop.orders WHERE customer = ? LIMIT ?",
  "INSERT INTO shop.orders (customer, id, status, total) VALUES (?, ?, ?, ?) IF NOT EXISTS",
  "DELETE FROM shop.orders WHERE customer = ? AND id < ?",
];
const SCHEMA = [
  `CREATE TABLE shop.orders (
    customer int,
    id timeuuid,
    status text,
    total decimal,
    "${MARKUP}" text,
    PRIMARY KEY (customer, id)
) WITH CLUSTERING ORDER BY (id DESC)
    AND gc_grace_seconds = 864000;`,
  "CREATE INDEX by_status ON shop.orders (status);",
];
const QUEUE = { keyspace: "shop", table: "jobs", statement: "SELECT id FROM shop.jobs WHERE queue = ? LIMIT ?" };
/** The unit and the typical value on one node of each series. */
const SERIES = {
  reads: ["per_second", 4100],
  writes: ["per_second", 1500],
  errors: ["per_second", 0],
  requests: ["per_second", 5700],
  read_p50: ["ms", 0.4],
  read_p99: ["ms", 2.1],
  write_p50: ["ms", 1.1],
  write_p99: ["ms", 3.8],
  replica_read_p99: ["ms", 0.3],
  sync_p99: ["ms", 1.6],
  replica_lag: ["ms", 600],
  cpu: ["cores", 2.8],
  memory: ["bytes", 9 * GIB],
  hints: ["bytes", 0],
  compaction_pending: ["bytes", GIB / 5],
  data: ["bytes", 41 * GIB],
  disk_free: ["bytes", 209 * GIB],
};

const times = (length, make) => Array.from({ length }, (_, index) => make(index));
/** A repeatable number between 0 and 1. */
const noise = (seed) => Math.abs(Math.sin(seed * 12.9898 + 1) * 43758.5453) % 1;
const address = (index) => `10.0.0.${index + 1}:7000`;
const latency = (rate, p50) => ({
  count: Math.round(rate * 60),
  per_second: rate,
  p50_micros: rate && p50,
  p99_micros: rate && p50 * 4,
  max_micros: rate && p50 * 9,
});

function node(scenario, index, count) {
  const load = scenario === "empty" ? 0 : 0.9 + noise(index) / 5;
  const isSlow = scenario === "broken" && index === 1;
  const up = !(scenario === "broken" && index === 2);
  const stats = {
    uptime_secs: 86400 * 12,
    not_ready: null,
    replica_lag_ms: 640,
    hints: scenario === "broken" ? [{ target: address(2), hints: 84000, bytes: 9e6 }] : [],
    process: {
      cores: 8,
      resident_bytes: 9 * GIB,
      memory_limit_bytes: 16 * GIB,
      open_files: 812,
      open_files_max: 65536,
      disk_free_bytes: (isSlow ? 20 : 250 - 41 * load) * GIB,
      disk_size_bytes: 250 * GIB,
    },
    storage: {
      writable_bytes: (isSlow ? 8 : 190) * GIB,
      growth_bytes_per_hour: load ? (isSlow ? 4 * GIB : GIB / 50) : null,
      usage: load
        ? {
            tables_bytes: 30 * GIB,
            commit_log_bytes: GIB,
            hints_bytes: 0,
            snapshots_bytes: 4 * GIB,
            quarantine_bytes: 0,
            state_bytes: GIB,
          }
        : null,
    },
    recent: {
      secs: 5,
      requests: 28000 * load,
      cpu_cores: 2.8 * load,
      cpu_wait_share: (isSlow ? 0.31 : 0.02) * load,
      reads: latency(4100 * load, 500),
      writes: latency(1500 * load, isSlow ? 200e3 : 1000),
      log_syncs: latency(400 * load, isSlow ? 190e3 : 600),
    },
  };
  return {
    address: address(index),
    host_id: `5b1c7e0a-93d4-4f6b-8a21-${String(index).padStart(12, "0")}`,
    datacenter: index < 50 ? "east" : "west",
    rack: `rack${1 + (count > 3 ? Math.floor((index % 50) / 17) : index)}`,
    up,
    down_secs: up ? null : 95,
    hint_window_secs: 10800,
    state: index === 99 ? "Joining" : "Normal",
    conditions: index === 41 ? ["silent"] : [],
    disk_full: false,
    build: "0.4.0",
    owns: 1 / count,
    data_bytes: 41 * GIB * load,
    clock_offset_ms: up ? (isSlow ? 1300 : 0) : null,
    clock_error_ms: 1,
    stats: up && index !== 41 ? { ...stats, last_minute: stats.recent } : null,
  };
}

function history(scenario, nodes, query) {
  const step_millis = (Number(query.get("window") ?? 300) * 1000) / 60;
  const series = Object.entries(SERIES).map(([name, [unit, typical]], seed) => {
    const value = (index, at) => {
      if (scenario === "empty") return at < 57 || unit === "ms" ? null : 0;
      const hasFailed = scenario === "broken" && at > 40;
      if (hasFailed && index === 2) return null;
      if (hasFailed && typical === 0) return name === "hints" ? (at - 40) * 4400 : 20 + 9 * noise(at);
      const factor = hasFailed && index === 1 && /write_|sync/.test(name) ? 200 : 1;
      return (
        factor * typical * (0.8 + noise(index) / 4 + Math.sin(at / 9 + seed) / 14 + noise(at + index * 61 + seed) / 10)
      );
    };
    const lines = nodes
      .map((node, index) => [node.address, times(60, (at) => value(index, at))])
      .filter(([node]) => node === (query.get("node") ?? node));
    const combine = (a, b) => (b === null ? a : unit === "ms" ? Math.max(a, b) : a + b);
    return {
      name,
      unit,
      promql: `sum(example_${name})`,
      values: times(60, (at) => lines.map(([, line]) => line[at]).reduce(combine, null)),
      nodes: Object.fromEntries(query.has("per_node") ? lines : []),
    };
  });
  const copied = nodes.filter(({ up }) => !up).map((node) => node.address);
  return { start_millis: Date.now() - 59 * step_millis, step_millis, series, copied };
}

function table(scenario, index) {
  const scale = 1 / (index + 1) ** 2;
  return {
    keyspace: "shop",
    table: ["orders", "payments", "products", "sessions", "stock"][index] ?? `tenant_${index}`,
    disk_bytes: 84 * GIB * scale,
    memtable_bytes: 0,
    rows_estimated: 3e8 * scale,
    reads: latency(8400 * scale, 300 + 300 * noise(index)),
    writes: latency(3100 * scale, 900),
    ranges: 144,
    ranges_never_repaired: 0,
    repair_age_secs: 80000 * noise(index),
    ranges_with_gap: scenario === "broken" && index === 0 ? 16 : 0,
    schema: index === 0 ? SCHEMA : [],
  };
}

function statement(index) {
  const calls = index === 0 ? latency(120, 48000) : latency(4000 / index ** 2, 700);
  return {
    ...ORDERS,
    statement: STATEMENTS[index] ?? `SELECT c${index} FROM shop.orders WHERE customer = ?`,
    window_secs: 60,
    samples: 230,
    calls,
    total_micros: calls.count * calls.p50_micros,
    waiting_micros: index === 0 ? 0 : calls.count * (calls.p50_micros - 200),
    errors: 0,
    rows_scanned: calls.count * ([900, 0, 12][index] ?? 0),
    rows_returned: calls.count * ([3, 0, 12][index] ?? 0),
    tombstones: 0,
    tombstones_max: 0,
    filtering: index === 0,
    unprepared: index === 4 ? calls.count : 0,
    not_token_aware: 0,
  };
}

/** Returns a queue that is full of tombstones, a statement that waits behind it, and a driver's schema query. */
function troubledStatements() {
  const entry = (calls, fields) => ({
    ...statement(2),
    calls,
    total_micros: calls.count * calls.p50_micros,
    ...fields,
  });
  const counts = (rows) => ({ rows_scanned: rows, rows_returned: rows });
  return [
    entry(latency(50, 900e3), { ...counts(3000), waiting_micros: 3000 * 899e3 }),
    entry(latency(3, 1.6e6), { ...QUEUE, ...counts(180), waiting_micros: 0, tombstones: 108e5, tombstones_max: 60e3 }),
    entry(latency(1, 900), {
      keyspace: "system_schema",
      table: "columns",
      statement: "SELECT * FROM system_schema.columns",
      ...counts(6000),
      waiting_micros: 0,
    }),
  ];
}

/** Returns errors of which the first continues. Its role contains markup. */
function errors(scenario) {
  const entry = (index) => ({
    ...ORDERS,
    kind: index === 0 ? "InvalidRequest" : "WriteTimeout",
    statement: `INSERT INTO shop.orders (customer, note${index || ""}) VALUES (?, ?)`,
    role: index === 0 ? MARKUP : "shop",
    cause:
      index === 0
        ? "Undefined column name note in table shop.orders"
        : `Operation timed out - received only 1 responses. The request waited for a reply from ${address(1)}.`,
    client: "10.0.1.7",
    nodes: [address(0), address(1)],
    count: index === 0 ? 1181 : 12,
    per_second: index === 0 ? 39 : 0,
    ongoing: index === 0 ? 1181 : 0,
    ongoing_secs: index === 0 ? 30 : 0,
    last_secs_ago: index * 300,
  });
  return times({ broken: 2, large: 200 }[scenario] ?? 0, entry);
}

function events(scenario) {
  const all = times(3, address);
  const event = (secs, kind, subject, message, observers, role = null) => ({
    time_millis: STARTED - secs * 1000,
    kind,
    subject,
    message,
    role,
    observers,
  });
  const incidents = [
    event(95, "down", address(2), "was marked down", all.slice(0, 2)),
    event(110, "silent", address(2), "stopped answering, but is not marked down", all.slice(0, 2)),
    event(900, "paused", address(1), "resumed after a pause of 6.2 s", [address(1)]),
    event(2000, "recovered", address(2), "left the condition fenced", all),
    event(2100, "fenced", address(2), "entered the condition fenced", all),
    event(2105, "started", address(2), "started version 0.4.0, after a crash or a forced stop", [address(2)]),
    event(3000, "role", "cluster", `created role ${MARKUP}`, all, MARKUP),
  ];
  return [
    ...(scenario === "broken" ? incidents : []),
    event(4000, "setting", "cluster", "set slow_query_ms to 200", all, "operator"),
    event(9000, "schema", "cluster", "created table shop.orders", all, "operator"),
    event(9900, "topology", "cluster", "finished range movement 7", all),
  ];
}

function slowQuery(scenario, index) {
  const micros = Math.round(510e3 + 900e3 * noise(index));
  const isScan = index % 4 === 2;
  const counts = { rows_scanned: isScan ? 91000 : 0, tombstones: isScan ? 1200 : 0 };
  const replica = (at, micros) => ({
    node: address(at),
    answer: isScan ? "data" : "acknowledged",
    micros,
    service_micros: at ? micros - 2000 : null,
    ...counts,
  });
  return {
    ...ORDERS,
    ...counts,
    node: address(0),
    started_millis: STARTED - index * 7000,
    duration_micros: micros + 100,
    waiting_micros: isScan ? 0 : micros - 100,
    statement: STATEMENTS[isScan ? 0 : 1],
    role: "checkout",
    client: "10.0.8.14",
    consistency: "QUORUM",
    outcome: scenario === "broken" && index % 4 === 1 ? "write_timeout" : "ok",
    filtering: isScan,
    rows_returned: isScan ? 3 : 0,
    steps: [
      { name: "plan", micros: 100 },
      { name: isScan ? "read" : "write", micros },
    ],
    replicas: [replica(1, micros), replica(0, 1200)],
    trace_id: null,
    contended: null,
    service_level: null,
    ...(scenario === "broken" && isScan && { ...QUEUE, filtering: false, rows_scanned: 1, tombstones: 60e3 }),
    ...(scenario === "broken" &&
      index === 5 && {
        steps: [{ name: "lock wait", micros }],
        contended: { ...ORDERS, key: `customer = '${MARKUP}'`, token: "5" },
      }),
  };
}

/** Returns the links of up to 30 running nodes, slowest first. In a broken cluster, those to the second are slow. */
function links(scenario, nodes) {
  const running = nodes.filter(({ stats }) => stats).slice(-30);
  const all = running.flatMap((from, row) =>
    running
      .filter((to) => to !== from)
      .map((to, column) => {
        const usual = Math.round(200 + 300 * noise(row * 31 + column));
        const micros = scenario === "broken" && to.address === address(1) ? 400e3 : usual;
        return {
          from: from.address,
          to: to.address,
          is_remote: from.datacenter !== to.datacenter,
          min_micros: micros - 50,
          p50_micros: micros,
          max_micros: micros + 900,
          best_micros: usual - 60,
        };
      }),
  );
  return all.sort((a, b) => b.min_micros - a.min_micros);
}

function tasks(scenario) {
  const task = (kind, subject, fields) => ({
    id: `${kind}-1`,
    kind,
    subject,
    node: null,
    state: "running",
    started_millis: STARTED - 600e3,
    cancellable: false,
    ...fields,
  });
  const result =
    scenario === "broken" ? { state: "failed", message: "the repository is full" } : { state: "succeeded" };
  return [
    task("repair", "shop.orders", { node: address(0), fraction: 0.32, cancellable: true }),
    task("movement", "join 10.0.0.100", { step: "copying", fraction: 0.71, bytes_per_second: GIB / 16, secs_left: 40 }),
    task("compaction", "all tables", { node: address(1), bytes_left: GIB / 5 }),
    task("backup", "nightly", { ended_millis: STARTED - 90e3, ...result }),
  ];
}

function feed(scenario, index) {
  const stall = { blocked_streams: 3, blocked_by: "no_log_majority", outbox_age_secs: 95 };
  const consumer = {
    name: "search",
    members: [{ id: "a", streams: [0, 1, 2, 3, 4, 5, 6, 7] }],
    pending: 12,
    lag_secs: 1,
    retention_secs: 604800,
    scanning: false,
    expired: false,
  };
  const faults = [
    { ...stall, full_nodes: [address(0)], outbox_bytes: 3 * GIB, error: MARKUP },
    { consumer_lag_secs: 72000 },
    stall,
    { outbox_age_secs: 70, consumers: 0, consumer_lag_secs: 0, consumer_node: null },
    { named_consumers: [{ ...consumer, members: [], lag_secs: 3600 }] },
  ];
  const { keyspace, table: name } = table(scenario, index);
  return {
    keyspace,
    table: name,
    streams: 8,
    ttl_secs: 86400,
    outbox_changes: 900,
    outbox_bytes: 250e3,
    outbox_age_secs: 0,
    full_nodes: [],
    blocked_streams: 0,
    blocked_by: null,
    error: null,
    published: 4e6,
    delivered: 8e6,
    consumers: 2,
    consumer_lag_secs: 1,
    consumer_ttl_secs: 86400,
    consumer_node: address(1),
    named_consumers: [consumer],
    ...(scenario === "broken" && faults[index]),
  };
}

function settings() {
  const setting = (name, value, fields) => ({
    name,
    value,
    default: value,
    local: value,
    source: "default",
    live: false,
    description: "",
    ...fields,
  });
  return [
    setting("audit_log", ""),
    setting("commit_log_segment_bytes", "67108864", { description: "The size of a commit log segment." }),
    setting("hint_window_ms", "10800000", { description: "How long hints are stored for a node that is down." }),
    setting("data_directory", "/var/lib/quorate", { source: "local" }),
    setting("allow_filtering_enabled", "true", { live: true, description: "Whether queries may use ALLOW FILTERING." }),
    setting("slow_query_ms", "500", {
      value: "200",
      source: "cluster",
      author: "operator",
      changed_at_ms: STARTED,
      live: true,
      description: "The threshold of the slow-query log.",
    }),
  ];
}

const SILENT_FINDING = {
  check: "node_silent",
  severity: "warning",
  subject: address(41),
  message: "The node is not marked down, but its state is unknown: no reply within 500 ms.",
  advice: "Check whether it is paused, overloaded or cut off from the network. To ask it directly:",
  command: "quorate admin info --host 10.0.0.42:9160",
};

function findings() {
  return [
    [
      "node_down",
      "critical",
      address(2),
      "The node has been down for 95 s. Its hint window ends in 2 h 58 min.",
      "Start it again. To start it with systemd, run on its machine:",
      "systemctl start quorate",
    ],
    [
      "slow_disk",
      "warning",
      address(1),
      "Commit log syncs take 190 ms, against 0.6 ms on other nodes.",
      "Check the disk.",
      "iostat -x 1",
    ],
    [
      "failing_statement",
      "critical",
      "shop.orders",
      "1181 requests have failed in 30 s, most calls of one statement.",
      "Correct the application or the schema.",
      "quorate admin events",
    ],
    ["clock_skew", "warning", address(1), "The clock is 1.3 s ahead.", "Check the time service.", "chronyc tracking"],
  ].map(([check, severity, subject, message, advice, command]) => ({
    check,
    severity,
    subject,
    message,
    advice,
    command,
  }));
}

function cluster(scenario) {
  const margin = (spare) => ({
    spare_nodes: spare - Number(scenario === "broken" || scenario === "large"),
    spare_nodes_when_healthy: spare,
    unavailable_fraction: 0,
  });
  const datacenters = (scenario === "large" ? ["east", "west"] : ["east"]).map((name) => ({
    name,
    replication_factor: 3,
    local_quorum: margin(1),
  }));
  if (scenario === "empty") return { keyspaces: [], repositories: [] };
  return {
    keyspaces: [
      { name: "shop", replication_factor: 3 * datacenters.length, quorum: margin(datacenters.length), datacenters },
    ],
    repositories: [
      {
        name: "nightly",
        last_backup_millis: STARTED - 600e3,
        interval_secs: 86400,
        failed: scenario === "broken" ? ["backup"] : [],
      },
    ],
  };
}

/** Returns every section of a report. */
function sections(scenario, query) {
  const some = (few, many, make) => times({ empty: 0, large: many }[scenario] ?? few, make);
  const count = { empty: 1, large: 100 }[scenario] ?? 3;
  const nodes = times(count, (index) => node(scenario, index, count));
  const oddKeys = scenario === "broken" ? [`customer = '${MARKUP}\u202e\x1b'`, `customer = '${"x".repeat(1000)}'`] : [];
  const partition = (index) => ({
    ...ORDERS,
    ...(index === 2
      ? { key: null, token: null }
      : { key: oddKeys[index] ?? `customer = ${7 + index}`, token: `${index}` }),
  });
  return {
    cluster: cluster(scenario),
    nodes,
    ring: times(count * 16, (index) => ({
      token: `${BigInt(((index + noise(index) / 2) / (count * 16) - 0.5) * 2 ** 64)}`,
      node: address(index % count),
    })),
    findings: { broken: findings(), large: [SILENT_FINDING] }[scenario] ?? [],
    events: scenario === "empty" ? [] : events(scenario),
    tables: some(5, 2000, (index) => table(scenario, index)).slice(0, query.has("table") ? 1 : undefined),
    hot_partitions: some(3, 50, (index) => ({
      partition: partition(index),
      reads_per_second: 4000 / (1 + index * 9),
      writes_per_second: 31,
      window_secs: 10,
    })),
    large_partitions: some(1, 50, (index) => ({
      partition: partition(index + 3),
      node: address(0),
      bytes: GIB / (30 + index),
      rows: 210e3,
      tombstones: 1400,
      measured_millis: STARTED - 6 * 3600e3,
    })),
    statements: scenario === "broken" ? troubledStatements() : some(5, 200, statement),
    errors: errors(scenario),
    slow_queries: some(6, 200, (index) => slowQuery(scenario, index)),
    statement_history: some(5, 200, (index) => ({ ...statement(index), window_secs: Number(query.get("window")) })),
    slow_steps: some(3, 40, (index) => ({
      ...ORDERS,
      step: ["write", "service level queue"][index] ?? "read",
      node: address(index % count),
      service_level: index === 1 ? "reports" : null,
      micros: 90e6 / (1 + 9 * index),
      requests: Math.ceil(100 / (1 + 9 * index)),
      max_micros: 1.4e6,
    })),
    contention: some(3, 50, (index) => ({
      partition: partition(index),
      window_secs: 40,
      requests: 1200,
      errors: index ? 0 : 300,
      lock_micros: index ? 0 : 960e6,
      queue_micros: index ? 24e6 / index : 0,
      max_micros: 2e6,
      statement: STATEMENTS[1],
    })),
    locks: some(1, 20, (index) => ({
      partition: partition(index),
      age_micros: 12e3,
      lock: { mode: "write", coordinator: address(0) },
    })),
    links: links(scenario, nodes),
    running_queries: some(1, 3, (id) => ({
      ...ORDERS,
      id,
      node: address(0),
      running_micros: 1.4e6,
      statement: STATEMENTS[0],
      rows_scanned: 52000,
      tombstones: 0,
    })),
    feeds: some(5, 100, (index) => feed(scenario, index)).slice(0, query.has("table") ? 1 : undefined),
    clients: some(3, 48, (index) => ({
      address: `10.0.8.14:${50000 + index}`,
      protocol: "cql",
      role: "checkout",
      driver: "gocql 1.7",
      tls: true,
      requests: 912000 - index,
    })),
    tasks: scenario === "empty" ? [] : tasks(scenario),
    settings: settings(),
    differing_settings:
      scenario === "broken" ? [{ name: "page_size", values: { 100: [address(0)], 5000: [address(1)] } }] : [],
    history: history(scenario, nodes, query),
    table_history: { ...history(scenario, nodes, query), copied: [] },
  };
}

function curve(write_level, read_level) {
  const peak =
    [0, 0.3, 0.67][[write_level, read_level].filter((level) => level === "ONE").length] /
    (read_level === "ONE" ? 1 : 2);
  const delays = [0, ...times(101, (step) => Math.round(10 ** (2 + step / 20)))];
  return {
    write_level,
    read_level,
    points: delays.map((micros) => [micros, micros > 50e3 ? 0 : peak * Math.exp(-micros / 3000)]),
    detection_limit: peak && 0.0015,
    is_measured: true,
  };
}

function forecast(write, read) {
  const predicted = curve(write, read);
  const stale = predicted.points[41][1];
  const values = {
    failures_tolerated: 1,
    unwritable_ranges: 0,
    unreadable_ranges: 0,
    write_p99_micros: 3800,
    read_p99_micros: read === "ONE" ? 700 : 2100,
    staleness_p99_micros: stale && 12000,
    stale_after_10ms: stale,
  };
  return {
    curve: predicted,
    figures: Object.fromEntries(
      Object.entries(values).map(([name, value]) => [name, { value, is_measured: true, detection_limit: null }]),
    ),
  };
}

function staleness({ tables, nodes }, query) {
  const summary = (isBounded) => ({
    p50_micros: 900,
    p99_micros: isBounded ? 12000 : null,
    max_micros: isBounded ? 48000 : null,
  });
  const replicas = nodes.map(({ address, up }) => ({ address, staleness: summary(up), missed: up ? 0 : 0.3 }));
  const levels = ["ONE", "QUORUM"].flatMap((read) => [curve("ONE", read), curve("QUORUM", read)]);
  const details = query.has("table") ? { replicas, levels } : { replicas: [], levels: [] };
  return tables.map(({ keyspace, table }) => ({
    keyspace,
    table,
    write_samples: 2000,
    staleness: summary(nodes.every(({ up }) => up)),
    ...details,
  }));
}

/** Returns the response to a request for `url`. */
function respond(scenario, { pathname, searchParams: query }) {
  const name = pathname.slice("/api/v1/".length);
  if (["session", "login"].includes(name))
    return { role: "operator", authentication: scenario !== "empty", cluster: "Example", node: address(0) };
  if (name === "whatif") {
    const after = forecast(query.get("write") ?? "QUORUM", query.get("read") ?? "QUORUM");
    return { before: forecast("QUORUM", "QUORUM"), after, assumptions: ["The load on each node stays the same."] };
  }
  const all = sections(scenario, query);
  const unreachable = all.nodes.filter(({ stats }) => !stats && !query.has("node")).map(({ address }) => address);
  if (name === "staleness") return { tables: staleness(all, query), unreachable };

  const groups = {
    overview: ["cluster", "ring", "nodes", "findings"],
    partitions: ["hot_partitions", "large_partitions"],
  };
  const selected = name.split(",").flatMap((section) => groups[section] ?? section);
  for (const section of Object.keys(all).filter((section) => !selected.includes(section))) {
    all[section] = Array.isArray(all[section]) ? [] : null;
  }
  return {
    collected_millis: Date.now(),
    local_only: false,
    missing: unreachable.map((node) => ({ node, reason: "no reply within 500 ms" })),
    truncated: [],
    ...all,
  };
}

module.exports = { MARKUP, SCENARIOS, respond };
