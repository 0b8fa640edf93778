// The Disks page: what uses each node's disk, and how fast that grows.

import { liveReport, missingNotice } from "../api.js";
import { useHistoryCharts } from "../chart.js";
import * as format from "../format.js";
import { table } from "../table.js";
import { badge, meter, nodeLink } from "../widgets.js";

/** @import { Panel } from "../chart.js" */
/** @import { DiskUsage, NodeReport } from "../report.js" */

/** @type {Panel} */
export const FREE_SPACE_PANEL = { title: "Free disk space", series: { Free: "disk_free" } };
/** @type {Panel[]} */
const PANELS = [FREE_SPACE_PANEL, { title: "Size of the tables", series: { Data: "data" } }];

/** @type {Record<string, (usage: DiskUsage) => number>} */
const USES = {
  Tables: (usage) => usage.tables_bytes,
  Snapshots: (usage) => usage.snapshots_bytes,
  "Commit log": (usage) => usage.commit_log_bytes,
  Hints: (usage) => usage.hints_bytes,
  Other: (usage) => usage.quarantine_bytes + usage.state_bytes,
};

/** Returns the figures of a node's disk, or nothing if it did not reply. @param {NodeReport} node */
function disk({ address, disk_full, stats }) {
  if (!stats?.process.disk_size_bytes) return [];
  const { disk_free_bytes: free, disk_size_bytes: size } = stats.process;
  const { usage, writable_bytes: writable, growth_bytes_per_hour: growth } = stats.storage;
  const own = usage && Object.values(USES).reduce((sum, bytes) => sum + bytes(usage), 0);
  return [
    {
      address,
      isFull: disk_full,
      share: 1 - free / size,
      free,
      usage,
      foreign: own == null ? null : Math.max(size - free - own, 0),
      growth,
      secsLeft: growth != null && growth > 0 ? (3600 * (writable ?? free)) / growth : null,
    },
  ];
}

/** @param {NodeReport[]} nodes */
function diskTable(nodes) {
  return table({
    title: "Disk use",
    note: "Snapshots count only the files that no table has any more. Growth is measured over the last hour.",
    rows: nodes.flatMap(disk).sort((a, b) => b.share - a.share),
    id: (row) => row.address,
    pageRows: 15,
    empty: ["No measurements", "No node has reported its disk."],
    columns: [
      {
        title: "Node",
        value: (row) => row.address,
        cell: (row) => [nodeLink(row.address), row.isFull && [" ", badge("critical", "Full")]],
      },
      {
        title: "Used",
        value: (row) => row.share,
        format: format.percent,
        cell: (row) => meter(row.share, format.percent(row.share)),
      },
      { title: "Free", value: (row) => row.free, format: format.bytes },
      ...Object.entries(USES).map(([title, bytes]) => ({
        title,
        value: (/** @type {{ usage: DiskUsage | null }} */ { usage }) => usage && bytes(usage),
        format: format.bytes,
      })),
      { title: "Other programs", value: (row) => row.foreign, format: format.bytes },
      { title: "Growth/h", value: (row) => row.growth, format: format.bytes },
      { title: "Full in", value: (row) => row.secsLeft, format: format.seconds },
    ],
  });
}

export function Disks() {
  const charts = useHistoryCharts({ title: "Trend", panels: PANELS, startsByNode: true, secondsMin: 900 });
  return liveReport("nodes", ({ nodes, missing }) => [
    missingNotice(missing.map(({ node }) => node)),
    diskTable(nodes),
    charts,
  ]);
}
