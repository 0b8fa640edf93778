// The Nodes page: all nodes side by side, or one node in detail.

import { liveReport, withQuery } from "../api.js";
import { historyCharts, useHistoryCharts } from "../chart.js";
import { el, h } from "../dom.js";
import * as format from "../format.js";
import { isSilent } from "../ring.js";
import { table } from "../table.js";
import { badge, card, command, facts, nodeLink, notice, stats } from "../widgets.js";
import { FREE_SPACE_PANEL } from "./disks.js";
import { useRecentEvents } from "./events.js";
import { REQUEST_PANELS } from "./overview.js";
import { serviceLevelTable } from "./service-levels.js";

/** @import { Panel } from "../chart.js" */
/** @import { Content } from "../dom.js" */
/** @import { Client, NodeReport, NodeStats, Report } from "../report.js" */
/** @import { Tone } from "../widgets.js" */

/** @type {Panel[]} */
const RESOURCE_PANELS = [
  { title: "Commit log sync", series: { p99: "sync_p99" } },
  { title: "Storage read latency", series: { p99: "replica_read_p99" } },
  { title: "CPU cores in use", series: { Cores: "cpu" } },
  { title: "Memory", series: { Resident: "memory" } },
  { title: "Pending hints", series: { Hints: "hints" } },
  { title: "Pending compaction", series: { Backlog: "compaction_pending" } },
  FREE_SPACE_PANEL,
];

/** @type {(node: NodeReport, report: Report) => [Tone, string]} */
function status(node, report) {
  const conditions = node.conditions.concat(node.disk_full ? "disk_full" : []);
  const finding = report.findings.find(({ subject }) => subject === node.address);
  if (!node.up) return ["critical", "Down"];
  if (conditions.length > 0) {
    const tone = conditions.length === 1 && isSilent(node) ? "warning" : "critical";
    return [tone, conditions.map(format.label).join(", ")];
  }
  if (finding) return [finding.severity, format.label(finding.check)];
  if (!node.stats) return ["info", "Not examined"];
  return node.state === "Normal" ? ["good", "Up"] : ["info", node.state];
}

/** @param {NodeStats | null} stats */
const cpuShare = (stats) => (stats?.process.cores ? stats.recent.cpu_cores / stats.process.cores : null);

/** @param {NodeStats | null} stats */
const hintCount = (stats) => stats?.hints.reduce((sum, { hints }) => sum + hints, 0);

/** @param {NodeReport} node */
function clock({ clock_offset_ms: offset, clock_error_ms: error }) {
  if (offset == null) return null;
  if (Math.abs(offset) <= error + 10) return "In sync";
  return `${format.millis(Math.abs(offset))} ${offset > 0 ? "ahead" : "behind"}`;
}

/** @param {Report} report */
function nodeTable(report) {
  const urgency = (/** @type {NodeReport} */ node) =>
    ["critical", "warning", "info", "good"].indexOf(status(node, report)[0]);
  return table({
    title: format.plural(report.nodes.length, "node"),
    note: "Nodes that need attention come first.",
    rows: [...report.nodes].sort((a, b) => urgency(a) - urgency(b)),
    id: (node) => node.host_id,
    searchable: true,
    pageRows: 15,
    empty: ["No nodes", "This node has not joined a cluster yet."],
    columns: [
      { title: "Node", value: (node) => node.address, cell: (node) => nodeLink(node.address) },
      { title: "Status", value: (node) => status(node, report)[1], cell: (node) => badge(...status(node, report)) },
      { title: "Location", value: (node) => `${node.datacenter} / ${node.rack}` },
      { title: "Owns", value: (node) => node.owns, format: format.percent },
      { title: "Data", value: (node) => node.data_bytes, format: format.bytes },
      { title: "Disk free", value: ({ stats }) => stats?.process.disk_free_bytes, format: format.bytes },
      { title: "CPU", value: ({ stats }) => cpuShare(stats), format: format.percent },
      { title: "CPU wait", value: ({ stats }) => stats?.recent.cpu_wait_share, format: format.percent },
      {
        title: "Requests/s",
        value: ({ stats }) => stats?.recent.secs && stats.recent.requests / stats.recent.secs,
        format: format.number,
      },
      { title: "Sync p50", value: ({ stats }) => stats?.recent.log_syncs.p50_micros || null, format: format.micros },
      { title: "Hints", value: ({ stats }) => hintCount(stats), format: format.number },
      { title: "Clock", value: (node) => node.clock_offset_ms, cell: clock },
      { title: "Build", value: (node) => node.build, cell: (node) => node.build.split(" ")[0] },
    ],
  });
}

/** @param {NodeStats} node */
function resources(node) {
  const { process } = node;
  return stats(
    ["CPU", format.percent(cpuShare(node)), `of ${format.plural(process.cores, "core")}`],
    ["CPU wait", format.percent(node.recent.cpu_wait_share), "of the worker threads' time"],
    ["Memory", format.bytes(process.resident_bytes), `of ${format.bytes(process.memory_limit_bytes || null)}`],
    ["Disk free", format.bytes(process.disk_free_bytes), `of ${format.bytes(process.disk_size_bytes || null)}`],
    ["Open files", format.integer(process.open_files), `of ${format.integer(process.open_files_max || null)}`],
    ["Pending hints", format.number(hintCount(node)), `for ${format.plural(node.hints.length, "node")}`],
  );
}

/** @param {Client[]} rows */
function clientTable(rows) {
  return table({
    title: "Clients",
    rows,
    id: (row) => `${row.protocol} ${row.address}`,
    searchable: true,
    pageRows: 10,
    empty: ["No clients", "No client is connected to this node."],
    columns: [
      { title: "Address", value: (row) => row.address },
      { title: "Role", value: (row) => row.role },
      { title: "Protocol", value: (row) => (row.protocol === "grpc" ? "gRPC" : "CQL") + (row.tls ? " with TLS" : "") },
      { title: "Driver", value: (row) => row.driver, wide: true },
      { title: "Requests", value: (row) => row.requests, format: format.integer },
    ],
  });
}

/** @type {(node: NodeReport, downSince: number) => [string, string, string]} */
function hintWindow({ down_secs, hint_window_secs }, downSince) {
  if (hint_window_secs == null) return ["Hint window", "Off", "The node will need a repair"];
  const left = hint_window_secs - (down_secs ?? 0);
  const end = format.dateTime(downSince + hint_window_secs * 1000);
  return left >= 0
    ? ["Hint window", `${format.seconds(left)} left`, `Ends at ${end}`]
    : ["Hint window", "Ended", `At ${end}; the node will need a repair`];
}

/**
 * Returns what the other nodes know about one that does not reply.
 * @type {(node: NodeReport, report: Report) => Content}
 */
function outage(node, { nodes, collected_millis }) {
  const backlogs = nodes.flatMap(({ stats }) => stats?.hints.filter(({ target }) => target === node.address) ?? []);
  const sum = (/** @type {"hints" | "bytes"} */ field) => backlogs.reduce((sum, backlog) => sum + backlog[field], 0);
  /** @type {[string, string, string]} */
  const hints = [
    "Hints waiting for it",
    format.number(sum("hints")),
    backlogs[0] ? `${format.bytes(sum("bytes"))} on ${format.plural(backlogs.length, "node")}` : "On the other nodes",
  ];
  if (node.down_secs == null) return stats(hints);
  const since = collected_millis - node.down_secs * 1000;
  return stats(
    ["Down for", format.seconds(node.down_secs), `Since ${format.dateTime(since)}`],
    hints,
    hintWindow(node, since),
  );
}

/** @type {(address: string, report: Report, events: Content) => Content} */
function nodeDetails(address, report, events) {
  const node = report.nodes.find((node) => node.address === address);
  if (!node) return notice("critical", `No member of the cluster has the address ${address}.`);
  const problem = report.missing.find(({ node }) => node === address)?.reason ?? node.stats?.not_ready;
  const finding = !node.stats && report.findings.find(({ subject }) => subject === address);
  const identity = facts({
    State: node.state,
    Datacenter: node.datacenter,
    Rack: node.rack,
    Owns: format.percent(node.owns),
    Uptime: node.stats && format.seconds(node.stats.uptime_secs),
    Clock: clock(node),
    Build: node.build,
    "Host ID": el("code", node.host_id),
  });
  return [
    finding
      ? notice("warning", el(".stack", el("p", `${finding.message} ${finding.advice}`), command(finding.command)))
      : problem && notice("warning", format.sentence(problem)),
    card({ title: "Membership", action: badge(...status(node, report)) }, el(".body", identity)),
    node.stats ? resources(node.stats) : outage(node, report),
    events,
    historyCharts({
      title: node.stats ? "History" : "Last known history",
      panels: [...REQUEST_PANELS, ...RESOURCE_PANELS],
      node: address,
      // Half of the period then shows the time before the outage.
      secondsMin: 2 * (node.down_secs ?? 0),
    }),
    node.stats && liveReport(withQuery("clients", { node: address }), ({ clients }) => clientTable(clients)),
  ];
}

/** @param {{ address: string }} properties */
function OneNode({ address }) {
  const events = useRecentEvents(address);
  return liveReport("nodes,findings", (report) => nodeDetails(address, report, events));
}

function AllNodes() {
  const charts = useHistoryCharts({ title: "Resources", panels: RESOURCE_PANELS, startsByNode: true });
  return liveReport("nodes,findings", (report) => [nodeTable(report), serviceLevelTable(report.nodes), charts]);
}

/** @param {{ query: URLSearchParams }} properties */
export function Nodes({ query }) {
  const address = query.get("node");
  return address ? h(OneNode, { address }) : h(AllNodes, {});
}
