// The Statements page: the statements that do the most work.

import { liveReport, withQuery } from "../api.js";
import { el, useState } from "../dom.js";
import * as format from "../format.js";
import { table } from "../table.js";
import { badge, command, facts, link, meter, segmented, statement, tableLink } from "../widgets.js";

/** @import { Statement } from "../report.js" */

/**
 * Returns the rows of one table, or all rows. A report's `table` parameter does not apply to statements and queries.
 * @type {<Row extends { keyspace: string, table: string }>(rows: Row[], name: string | null) => Row[]}
 */
export const ofTable = (rows, name) => rows.filter((row) => !name || format.tableName(row) === name);

/** The keyspaces whose tables drivers read for the schema and the topology. */
const SYSTEM_KEYSPACE = /^system(_(auth|distributed|schema|traces|views|virtual_schema))?$/;

/** Zero selects the current statistics instead of their history. */
const PERIODS = { Now: 0, "1 h": 3600, "24 h": 86400, "7 d": 604800 };

/** @param {Statement} row */
const work = (row) => row.total_micros - row.waiting_micros;

/** Returns the same notes as `StatementStats::notes`. @param {Statement} row */
function notes(row) {
  const isCommon = (/** @type {number} */ calls) => calls > row.calls.count / 10;
  return [
    row.errors > 0 && badge("critical", `${format.percent(row.errors / row.calls.count)} failed`),
    row.filtering && badge("warning", "Filtering"),
    isCommon(row.unprepared) && el("span.badge", "Unprepared"),
    isCommon(row.not_token_aware) && el("span.badge", "Not token-aware"),
  ];
}

/** @param {Statement} row */
function details(row) {
  const name = format.tableName(row);
  return [
    command(row.statement),
    facts({
      Table: row.table && tableLink(name),
      Calls: format.integer(row.calls.count),
      Sampled: format.integer(row.samples),
      "Total time": format.micros(row.total_micros),
      "Slowest call": format.micros(row.calls.max_micros),
      "Waiting time": format.micros(row.waiting_micros),
      "Most tombstones in a call": format.integer(row.tombstones_max),
      "See also": row.table && link("slow-queries", { table: name }, "Slow queries of this table"),
    }),
  ];
}

/** @param {Statement[]} rows */
export function statementTable(rows, pageRows = 25) {
  const total = rows.reduce((sum, row) => sum + work(row), 0);
  const period = Math.max(...rows.map((row) => row.window_secs));
  return table({
    title: "Statements by work",
    note:
      rows[0] &&
      `Estimated from samples of the last ${format.seconds(period)}. Waiting is the share of a statement's time ` +
        "that its own rows and tombstones do not explain. Counts are per call.",
    rows: [...rows].sort((a, b) => work(b) - work(a)),
    id: (row) => `${format.tableName(row)} ${row.statement}`,
    details,
    pausesWhenOpen: true,
    searchable: true,
    pageRows,
    empty: ["No recent statements", "Statements appear here as clients run them, with their literals removed."],
    columns: [
      {
        title: "Statement",
        value: (row) => row.statement,
        cell: (row) => [statement(row.statement), notes(row)],
        wide: true,
      },
      {
        title: "Share of work",
        value: work,
        format: format.micros,
        cell: (row) => meter(work(row) / total, format.percent(work(row) / total)),
      },
      { title: "Waiting", value: (row) => row.waiting_micros / row.total_micros, format: format.percent },
      { title: "Calls/s", value: (row) => row.calls.per_second, format: format.number },
      { title: "p50", value: (row) => row.calls.p50_micros, format: format.micros },
      { title: "p99", value: (row) => row.calls.p99_micros, format: format.micros },
      { title: "Scanned", value: (row) => row.rows_scanned / row.calls.count, format: format.number },
      { title: "Returned", value: (row) => row.rows_returned / row.calls.count, format: format.number },
      { title: "Tombstones", value: (row) => row.tombstones / row.calls.count, format: format.number },
    ],
  });
}

export function Statements() {
  const [showsSystem, setShowsSystem] = useState(false);
  const [seconds, setSeconds] = useState(0);
  const section = seconds ? "statement_history" : "statements";
  return [
    el(
      ".row",
      segmented("Period", PERIODS, seconds, setSeconds),
      segmented("Tables", { "User tables": false, "With system tables": true }, showsSystem, setShowsSystem),
    ),
    liveReport(withQuery(section, { window: seconds }), (report) =>
      statementTable(report[section].filter((row) => showsSystem || !SYSTEM_KEYSPACE.test(row.keyspace))),
    ),
  ];
}
