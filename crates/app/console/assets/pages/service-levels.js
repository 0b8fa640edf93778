// The service levels on the Nodes page, summed over the nodes that replied.

import * as format from "../format.js";
import { table } from "../table.js";
import { meter } from "../widgets.js";

/** @import { NodeReport, ServiceLevel } from "../report.js" */

/** @type {(parts: ServiceLevel[], field: Exclude<keyof ServiceLevel, "name">) => number} */
const sum = (parts, field) => parts.reduce((total, part) => total + part[field], 0);

/** @param {NodeReport[]} nodes */
export function serviceLevelTable(nodes) {
  const all = nodes.flatMap((node) => node.stats?.service_levels ?? []);
  if (all.length === 0) return null;
  const names = [...new Set(all.map((part) => part.name))];
  const use = (/** @type {ServiceLevel[]} */ row) => sum(row, "running") / (sum(all, "running") || 1);
  return table({
    title: "Service levels",
    note: "Use is the level's part of the time that requests ran in the last 5 to 10 s.",
    rows: names.map((name) => all.filter((part) => part.name === name)),
    id: (row) => row[0].name,
    empty: ["", ""],
    columns: [
      { title: "Level", value: (row) => row[0].name },
      { title: "Shares", value: (row) => row[0].shares, format: format.integer },
      { title: "Use", value: use, format: format.percent, cell: (row) => meter(use(row), format.percent(use(row))) },
      { title: "Requests/s", value: (row) => sum(row, "requests_per_second"), format: format.number },
      { title: "Refused/s", value: (row) => sum(row, "refusals_per_second"), format: format.number },
      { title: "Waiting", value: (row) => sum(row, "waiting"), format: format.integer },
    ],
  });
}
