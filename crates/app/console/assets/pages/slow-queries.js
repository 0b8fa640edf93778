// The Slow queries page: where each slow request spent its time, and the requests that are still running.

import { liveReport } from "../api.js";
import { el, tag } from "../dom.js";
import * as format from "../format.js";
import { table } from "../table.js";
import { badge, command, facts, meter, nodeLink, statement, stats, tableLink } from "../widgets.js";
import { ofTable } from "./statements.js";
import { partitionKey } from "./tables.js";

/** @import { Content } from "../dom.js" */
/** @import { ReplicaTime, RunningQuery, SlowQuery, SlowStep } from "../report.js" */

/** Shorter requests would end before anyone could read their row. */
const RUNNING_MICROS_MIN = 100_000;

/** @param {SlowQuery} query */
const slowestStep = (query) => [...query.steps].sort((a, b) => b.micros - a.micros)[0]?.name;

/** The steps that no replica can slow down, as in `involves_replicas`. */
const LOCAL_STEPS = ["plan", "functions", "execute", "finish", "lock wait", "service level queue"];

/** @param {SlowQuery} query */
const slowestReplica = (query) => (LOCAL_STEPS.includes(slowestStep(query)) ? undefined : query.replicas[0]?.node);

/** @param {SlowQuery} query */
const work = (query) => query.duration_micros - query.waiting_micros;

/** @param {SlowQuery} query */
const mostlyWaited = (query) => query.waiting_micros > work(query);

/**
 * Returns the table whose slow queries did the most work, and that time. Other tables may just have waited for it.
 * @param {SlowQuery[]} rows
 */
function busiestTable(rows) {
  /** @type {Map<string, number>} */
  const sums = new Map();
  for (const row of rows.filter((row) => row.table && !mostlyWaited(row))) {
    sums.set(format.tableName(row), (sums.get(format.tableName(row)) ?? 0) + work(row));
  }
  return [...sums].sort((a, b) => b[1] - a[1])[0];
}

/** Shows what the slow queries have in common. @param {SlowQuery[]} rows */
function summary(rows) {
  /** @type {(name: string, value: (row: SlowQuery) => string) => [string, string, string]} */
  const mostCommon = (name, value) => {
    const counts = new Map();
    for (const key of rows.map(value).filter(Boolean)) counts.set(key, (counts.get(key) ?? 0) + 1);
    const [key, count] = [...counts].sort((a, b) => b[1] - a[1])[0] ?? [format.MISSING, 0];
    return [name, key, `in ${count} of ${rows.length}`];
  };
  const busiest = busiestTable(rows);
  return stats(
    ["Slow queries", format.integer(rows.length), `since ${format.dateTime(rows.at(-1)?.started_millis)}`],
    ["Most work", busiest?.[0] ?? format.MISSING, busiest ? `${format.micros(busiest[1])} in all` : "None stands out"],
    ["Mostly waited", format.integer(rows.filter(mostlyWaited).length), "for other requests, disks or the network"],
    mostCommon("Slowest step", (row) => format.label(slowestStep(row) ?? "")),
    mostCommon("Slowest replica", (row) => format.node(slowestReplica(row) ?? "")),
  );
}

/** @param {ReplicaTime} replica */
function replicaNote({ answer, service_micros, rows_scanned, tombstones }) {
  return [
    format.label(answer),
    service_micros && `${format.micros(service_micros)} on the replica`,
    rows_scanned && format.plural(rows_scanned, "row"),
    tombstones && format.plural(tombstones, "tombstone"),
  ]
    .filter(Boolean)
    .join(" · ");
}

/** @param {SlowQuery} query */
function details(query) {
  /** @type {(name: Content, micros: number, note?: string) => Content} */
  const bar = (name, micros, note) => [
    el("span", name),
    el("span.track", tag("span", { style: { width: `${(100 * micros) / query.duration_micros}%` } })),
    el("span.numeric", format.micros(micros)),
    el("small", note),
  ];
  return [
    command(query.statement),
    el(
      ".timings",
      el("h3", "Steps"),
      query.steps.map((step) => bar(format.label(step.name), step.micros)),
      query.replicas.length > 0 && el("h3", "Replicas"),
      query.replicas.map((replica) => bar(nodeLink(replica.node), replica.micros, replicaNote(replica))),
    ),
    facts({
      Started: format.dateTime(query.started_millis),
      Table: query.table && tableLink(format.tableName(query)),
      "Waited for": query.contended && [format.tableName(query.contended), " ", partitionKey(query.contended)],
      "Queued in service level": query.service_level,
      Work: `About ${format.micros(work(query))}`,
      Level: query.consistency,
      Coordinator: nodeLink(query.node),
      Role: query.role,
      Client: query.client,
      "Rows scanned": format.integer(query.rows_scanned),
      "Rows returned": format.integer(query.rows_returned),
      Tombstones: format.integer(query.tombstones),
      "Trace ID": query.trace_id && el("code", query.trace_id),
    }),
  ];
}

/** @param {SlowQuery[]} rows */
function slowTable(rows) {
  return table({
    title: "Slow-query log",
    note: "Requests that took longer than `slow_query_ms`, newest first.",
    rows,
    id: (row) => `${row.node} ${row.started_millis} ${row.duration_micros}`,
    details,
    pausesWhenOpen: true,
    searchable: true,
    pageRows: 15,
    empty: ["No slow queries", "To record faster requests, lower `slow_query_ms`."],
    columns: [
      { title: "Started", value: (row) => row.started_millis, format: format.moment },
      { title: "Duration", value: (row) => row.duration_micros, format: format.micros },
      { title: "Waiting", value: (row) => row.waiting_micros / row.duration_micros, format: format.percent },
      {
        title: "Statement",
        value: (row) => row.statement,
        wide: true,
        cell: (row) => [
          statement(row.statement),
          row.outcome !== "ok" && badge("critical", format.label(row.outcome)),
          row.filtering && badge("warning", "Filtering"),
        ],
      },
      { title: "Slowest step", value: slowestStep },
      {
        title: "Slowest replica",
        value: slowestReplica,
        cell: (row) => (slowestReplica(row) ? nodeLink(row.replicas[0].node) : null),
      },
      { title: "Scanned", value: (row) => row.rows_scanned, format: format.number },
      { title: "Tombstones", value: (row) => row.tombstones, format: format.number },
      { title: "Role", value: (row) => row.role, cell: (row) => row.role && el("span.clip", row.role) },
    ],
  });
}

/** @param {SlowStep[]} rows */
function stepTable(rows) {
  const total = rows.reduce((sum, row) => sum + row.micros, 0);
  return table({
    title: "Time by step",
    note: "All slow requests of the last 30 to 60 s. Requests count under their longest step.",
    rows,
    id: (row) => `${row.step} ${format.tableName(row)} ${row.node} ${row.service_level}`,
    pageRows: 5,
    empty: ["No recent slow requests", ""],
    columns: [
      { title: "Step", value: (row) => [format.label(row.step), row.service_level].filter(Boolean).join(": ") },
      { title: "Table", value: format.tableName, cell: (row) => tableLink(format.tableName(row)) },
      { title: "Node", value: (row) => row.node, cell: (row) => nodeLink(row.node) },
      {
        title: "Share of time",
        value: (row) => row.micros,
        format: format.micros,
        cell: (row) => meter(row.micros / total, format.percent(row.micros / total)),
      },
      { title: "Requests", value: (row) => row.requests, format: format.number },
      { title: "Longest", value: (row) => row.max_micros || null, format: format.micros },
    ],
  });
}

/** @param {RunningQuery[]} rows */
function runningTable(rows) {
  return table({
    title: "Running now",
    rows: rows.filter((row) => row.running_micros >= RUNNING_MICROS_MIN),
    id: (row) => `${row.node} ${row.id}`,
    pageRows: 10,
    empty: ["No long requests", `Requests appear here after ${format.micros(RUNNING_MICROS_MIN)}.`],
    columns: [
      { title: "Statement", value: (row) => row.statement, cell: (row) => statement(row.statement), wide: true },
      { title: "Coordinator", value: (row) => row.node, cell: (row) => nodeLink(row.node) },
      { title: "Running for", value: (row) => row.running_micros, format: format.micros },
      { title: "Scanned", value: (row) => row.rows_scanned, format: format.number },
      { title: "Tombstones", value: (row) => row.tombstones, format: format.number },
    ],
  });
}

/** @param {{ query: URLSearchParams }} properties */
export function SlowQueries({ query }) {
  const name = query.get("table");
  return liveReport("slow_queries,slow_steps,running_queries", (report) => {
    const rows = ofTable(report.slow_queries, name);
    const steps = ofTable(report.slow_steps, name);
    return [
      rows.length > 0 && summary(rows),
      steps.length > 0 && stepTable(steps),
      slowTable(rows),
      runningTable(ofTable(report.running_queries, name)),
    ];
  });
}
