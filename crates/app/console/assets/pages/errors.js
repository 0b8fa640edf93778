// The Errors page: the requests that failed or were refused, by statement, kind of error and role.

import { liveReport } from "../api.js";
import { useHistoryCharts } from "../chart.js";
import { el } from "../dom.js";
import * as format from "../format.js";
import { table } from "../table.js";
import { badge, facts, statement, tableLink } from "../widgets.js";

/** @import { Panel } from "../chart.js" */
/** @import { ErrorStats } from "../report.js" */

/** @type {Panel[]} */
const PANELS = [
  { title: "Errors per second", series: { Errors: "errors" } },
  { title: "Requests per second", series: { Requests: "requests" } },
];

/** @param {ErrorStats} row */
const details = (row) =>
  facts({
    Table: row.table && tableLink(format.tableName(row)),
    "Recent client": row.client,
    Nodes: format.list(row.nodes.map(format.node)),
    "Failing for": row.ongoing > 0 ? format.seconds(row.ongoing_secs) : null,
  });

/** @param {ErrorStats[]} rows */
function errorTable(rows) {
  return table({
    title: "Errors by statement",
    note:
      rows[0] &&
      "An entry stays for up to an hour after its last error. A cause is omitted if it could quote a value.",
    rows,
    id: (row) => JSON.stringify([row.kind, row.keyspace, row.table, row.statement, row.role]),
    details,
    pausesWhenOpen: true,
    searchable: true,
    empty: ["No recent errors", "Requests appear here when they fail or are refused, with their literals removed."],
    columns: [
      {
        title: "Statement and cause",
        value: (row) => `${row.statement} ${row.cause}`,
        cell: (row) => [statement(row.statement), row.cause && el("p.muted", row.cause)],
        wide: true,
      },
      {
        title: "Error",
        value: (row) => row.kind,
        cell: (row) => badge(row.ongoing > 0 ? "critical" : "info", row.kind),
      },
      { title: "Role", value: (row) => row.role },
      { title: "Errors/s", value: (row) => row.per_second, format: format.number },
      { title: "Count", value: (row) => row.count, format: format.integer },
      { title: "Last", value: (row) => row.last_secs_ago * 1000, format: format.ago },
    ],
  });
}

export function Errors() {
  const charts = useHistoryCharts({ title: "History", panels: PANELS });
  return liveReport("errors", ({ errors }) => [errorTable(errors), charts]);
}
