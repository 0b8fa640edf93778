// The Tables page: the size and load of all tables or of one, with their hot and large partitions and change feeds.

import { liveReport, withQuery } from "../api.js";
import { historyCharts } from "../chart.js";
import { el } from "../dom.js";
import * as format from "../format.js";
import { table } from "../table.js";
import { card, link, meter, nodeLink, statement, stats, tableLink } from "../widgets.js";
import { feedTable } from "./feeds.js";
import { ofTable, statementTable } from "./statements.js";

/** @import { Panel } from "../chart.js" */
/** @import { HotPartition, Partition, Report, Table } from "../report.js" */
/** @import { Column } from "../table.js" */

/** @type {Panel[]} */
const PANELS = [
  { title: "Requests per second", series: { Reads: "reads", Writes: "writes" } },
  { title: "Latency, p99", series: { Reads: "read_p99", Writes: "write_p99" } },
];

/** @param {Table} row */
const requestRate = (row) => row.reads.per_second + row.writes.per_second;

/** @param {Table} row */
const size = (row) => row.disk_bytes + row.memtable_bytes;

/** @param {Table} row */
export function lastRepair(row) {
  if (row.ranges === 0) return "Not needed";
  if (row.repair_age_secs == null) return "Not yet";
  return row.ranges_never_repaired > 0 ? "In part" : format.ago(row.repair_age_secs * 1000);
}

/** @param {Partition} partition */
export function partitionKey({ key, token }) {
  if (key == null && token == null) return el("span.muted", "Hidden: your role may not read this key");
  return el("code", key ?? `token ${token}`);
}

/** @type {Column<{ partition: Partition }>[]} */
export const PARTITION_COLUMNS = [
  {
    title: "Table",
    value: (row) => format.tableName(row.partition),
    cell: (row) => tableLink(format.tableName(row.partition)),
  },
  { title: "Partition key", value: (row) => row.partition.key, cell: (row) => partitionKey(row.partition), wide: true },
];

/** @param {Report} report */
function hotTable({ hot_partitions: rows, tables }) {
  const rates = new Map(tables.map((row) => [format.tableName(row), requestRate(row)]));
  const rate = (/** @type {HotPartition} */ row) => row.reads_per_second + row.writes_per_second;
  const share = (/** @type {HotPartition} */ row) => {
    const name = format.tableName(row.partition);
    const total = rates.get(name);
    // The partitions' rates are estimates, whose sum can exceed the table's rate.
    const listed = rows.filter((other) => format.tableName(other.partition) === name).map(rate);
    return total ? rate(row) / Math.max(total, listed.reduce((a, b) => a + b, 0)) : null;
  };
  return table({
    title: "Hot partitions",
    note: rows[0] && `Estimated from samples of the last ${rows[0].window_secs} s.`,
    rows,
    id: (row) => String(rows.indexOf(row)),
    pageRows: 5,
    empty: ["No hot partitions", "No partition stands out among the recent requests."],
    columns: [
      ...PARTITION_COLUMNS,
      {
        title: "Share of table",
        value: share,
        format: format.percent,
        cell: (row) => meter(share(row) ?? 0, format.percent(share(row))),
      },
      { title: "Reads/s", value: (row) => row.reads_per_second, format: format.number },
      { title: "Writes/s", value: (row) => row.writes_per_second, format: format.number },
    ],
  });
}

/** @param {Report} report */
function largeTable({ large_partitions: rows, collected_millis }) {
  return table({
    title: "Large partitions",
    note: rows[0] && "Sizes are before compression. To measure again, run `quorate admin compact`.",
    rows,
    id: (row) => String(rows.indexOf(row)),
    pageRows: 5,
    empty: ["No large partitions", "Partitions appear here once they are measured at 1 MiB or 1,000 tombstones."],
    columns: [
      ...PARTITION_COLUMNS,
      { title: "Replica", value: (row) => row.node, cell: (row) => nodeLink(row.node) },
      { title: "Size", value: (row) => row.bytes, format: format.bytes },
      { title: "Rows", value: (row) => row.rows, format: format.number },
      { title: "Tombstones", value: (row) => row.tombstones, format: format.number },
      { title: "Measured", value: (row) => collected_millis - row.measured_millis, format: format.ago },
    ],
  });
}

/** @param {Table[]} rows */
function allTables(rows) {
  const largest = Math.max(...rows.map(size));
  return table({
    title: format.plural(rows.length, "table"),
    note: rows[0] && "Sizes include all replicas. Rates and latencies cover the last 5 to 10 s.",
    rows: [...rows].sort((a, b) => size(b) - size(a)),
    id: format.tableName,
    searchable: true,
    pageRows: 10,
    empty: ["No tables", "Run `quorate shell`, then `CREATE TABLE`."],
    columns: [
      { title: "Table", value: format.tableName, cell: (row) => tableLink(format.tableName(row)) },
      {
        title: "Size",
        value: size,
        format: format.bytes,
        cell: (row) => meter(size(row) / largest, format.bytes(size(row))),
      },
      { title: "Reads/s", value: (row) => row.reads.per_second, format: format.number },
      { title: "Read p99", value: (row) => row.reads.p99_micros || null, format: format.micros },
      { title: "Writes/s", value: (row) => row.writes.per_second, format: format.number },
      { title: "Write p99", value: (row) => row.writes.p99_micros || null, format: format.micros },
      { title: "Repaired", value: (row) => row.repair_age_secs, format: format.seconds, cell: lastRepair },
    ],
  });
}

/** @param {Table} row */
function summary(row) {
  const query = { table: format.tableName(row) };
  return [
    stats(
      ["Size", format.bytes(size(row)), `About ${format.number(row.rows_estimated)} rows on all replicas`],
      ["Reads per second", format.number(row.reads.per_second), `p99 ${format.micros(row.reads.p99_micros || null)}`],
      [
        "Writes per second",
        format.number(row.writes.per_second),
        `p99 ${format.micros(row.writes.p99_micros || null)}`,
      ],
      ["Repaired", lastRepair(row), `${format.plural(row.ranges_with_gap, "range")} with a gap`],
    ),
    el(
      "p.muted",
      "See also this table's ",
      link("slow-queries", query, "slow queries"),
      " and ",
      link("consistency", query, "staleness"),
      ".",
    ),
    historyCharts({ title: "History", panels: PANELS, table: query.table }),
  ];
}

/** @param {Table} row */
function schema(row) {
  const note = "Without comments, mask arguments and view conditions. `DESCRIBE TABLE` prints the full text.";
  return card({ title: "Schema", note }, el(".body.stack.schema", row.schema.map(statement)));
}

/** @param {{ query: URLSearchParams }} properties */
export function Tables({ query }) {
  const name = query.get("table");
  const path = name ? withQuery("tables,partitions,feeds,statements", { table: name }) : "tables,partitions,feeds";
  return liveReport(path, (report) => [
    name ? [report.tables.map(summary), statementTable(ofTable(report.statements, name), 5)] : allTables(report.tables),
    name && report.tables.map(schema),
    hotTable(report),
    largeTable(report),
    feedTable(report.feeds),
  ]);
}
