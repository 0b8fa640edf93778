// The Overview page: availability, the doctor's findings, the ring and the main charts.

import { liveReport } from "../api.js";
import { useHistoryCharts } from "../chart.js";
import { el, h, tag, useState } from "../dom.js";
import * as format from "../format.js";
import { Ring, isSilent } from "../ring.js";
import { table } from "../table.js";
import { badge, card, command, icon, link, nodeLink, stats, tableLink } from "../widgets.js";
import { useRecentEvents } from "./events.js";

/** @import { Panel } from "../chart.js" */
/** @import { Content } from "../dom.js" */
/** @import { Keyspace, Margin, NodeStats, Report } from "../report.js" */
/** @import { Tone } from "../widgets.js" */

const FINDINGS_SHOWN = 4;
/** The checks that report the errors of clients. The first has the most details. */
const ERROR_CHECKS = ["failing_statement", "failing_requests"];

/** @type {Panel[]} */
export const REQUEST_PANELS = [
  { title: "Requests per second", series: { Reads: "reads", Writes: "writes", All: "requests" } },
  { title: "Errors per second", series: { Errors: "errors" } },
  { title: "Read latency", series: { p99: "read_p99", p50: "read_p50" } },
  { title: "Write latency", series: { p99: "write_p99", p50: "write_p50" } },
];

/** @param {number} spare */
const canFail = (spare) => `${spare > 0 ? format.plural(spare, "more node") : "No more nodes"} can fail`;

/**
 * Describes the availability of the keyspaces with the smallest margin.
 * @param {Report} report
 * @returns {[tone: Tone, headline: string, detail: string]}
 */
function availability({ cluster, nodes, findings, missing }) {
  const keyspaces = cluster?.keyspaces ?? [];
  const down = nodes.filter((node) => !node.up).map((node) => format.node(node.address));
  const silent = nodes
    .filter((node) => node.up && (isSilent(node) || missing.some((absent) => absent.node === node.address)))
    .map((node) => format.node(node.address));
  const isWhole = down.length + silent.length === 0;
  const spare = Math.min(...keyspaces.map(({ quorum }) => quorum.spare_nodes));
  const weakest = keyspaces.filter(({ quorum }) => quorum.spare_nodes <= Math.max(spare, -1));
  const names = format.list(weakest.map(({ name }) => name));
  const detail = [
    isWhole && (nodes.length === 1 ? "The only node is up." : `All ${nodes.length} nodes are up.`),
    down.length > 0 && `${format.list(down)} ${down.length === 1 ? "is" : "are"} down.`,
    silent.length > 0 &&
      `${format.list(silent)} did not reply, and ${silent.length === 1 ? "counts" : "count"} as failed.`,
    spare >= 0 && weakest.length < keyspaces.length && `The margin is smallest in ${names}.`,
    `The health checks found ${findings.length > 0 ? format.plural(findings.length, "fault") : "no faults"}.`,
  ]
    .filter(Boolean)
    .join(" ");

  if (spare < 0) return ["critical", `QUORUM is unavailable in ${names}.`, detail];
  const tone = isWhole && findings.length === 0 ? "good" : "warning";
  if (keyspaces.length === 0) return [tone, "The cluster has no keyspaces yet.", detail];
  return [tone, `QUORUM is available. ${canFail(spare)}.`, detail];
}

/**
 * Leads with the errors of clients, because a cluster can be available and still refuse every request.
 * @param {Report} report
 * @returns {[tone: Tone, headline: string, detail: Content]}
 */
function health(report) {
  const [tone, headline, detail] = availability(report);
  const [failing] = ERROR_CHECKS.flatMap((name) => report.findings.filter(({ check }) => check === name));
  if (!failing) return [tone, headline, detail];
  const target = failing.subject === "cluster" ? "" : ` to ${format.node(failing.subject)}`;
  return [
    tone === "critical" ? tone : failing.severity,
    `Requests${target} are failing.`,
    [`${headline} ${detail} `, link("errors", {}, "Show the errors")],
  ];
}

/** @param {Report} report */
function banner(report) {
  const [tone, headline, detail] = health(report);
  return tag(`.banner.${tone}`, { role: "status" }, icon(tone), el("div", el("strong", headline), el("p", detail)));
}

/** @type {(subject: string, report: Report) => Content} */
function subjectLink(subject, { nodes, cluster }) {
  if (nodes.some(({ address }) => address === subject)) return nodeLink(subject);
  return cluster?.keyspaces.some(({ name }) => subject.startsWith(`${name}.`)) ? tableLink(subject) : subject;
}

/** @param {{ report: Report }} properties */
function Findings({ report }) {
  const { findings } = report;
  const [showsAll, setShowsAll] = useState(false);
  const action =
    findings.length > FINDINGS_SHOWN &&
    tag(
      "button.button",
      { onClick: () => setShowsAll(!showsAll) },
      showsAll ? "Show fewer" : `Show all ${findings.length}`,
    );
  const rows = findings
    .slice(0, showsAll ? undefined : FINDINGS_SHOWN)
    .map((finding) =>
      el(
        "li.finding",
        el("div", badge(finding.severity, format.label(finding.severity))),
        el(
          "div",
          el("strong", subjectLink(finding.subject, report), ": "),
          finding.message,
          finding.runbook && [" ", tag("a", { href: `./${finding.runbook}` }, "Runbook")],
          el("small", finding.advice),
        ),
        finding.command && command(finding.command),
      ),
    );
  return card({ title: "Faults", action }, el("ul", rows));
}

/** @param {Report} report */
function figures({ nodes }) {
  const replies = nodes.flatMap((node) => node.stats ?? []);
  const sum = (/** @type {(stats: NodeStats) => number} */ value) => replies.map(value).reduce((a, b) => a + b, 0);
  const highest = (/** @type {(stats: NodeStats) => number | null} */ value) =>
    Math.max(...replies.flatMap((stats) => value(stats) || []));
  const lag = highest((stats) => stats.replica_lag_ms);
  const isPartial = replies.length < nodes.length;
  const coverage = isPartial ? `${replies.length} of ${nodes.length} nodes` : "slowest node";
  const data = nodes.reduce((total, node) => total + (node.data_bytes ?? 0), 0);
  return stats(
    [
      "Requests per second",
      format.number(sum(({ last_minute: { secs, requests } }) => secs && requests / secs)),
      isPartial ? `Last minute, ${coverage}` : "Last minute",
    ],
    [
      "Read latency, p99",
      format.micros(highest((stats) => stats.last_minute.reads.p99_micros)),
      `Last minute, ${coverage}`,
    ],
    [
      "Write latency, p99",
      format.micros(highest((stats) => stats.last_minute.writes.p99_micros)),
      `Last minute, ${coverage}`,
    ],
    [
      "Replica lag",
      lag > 0 ? `≤ ${format.seconds(Math.ceil(lag / 1000))}` : format.MISSING,
      isPartial ? `Proven bound, ${coverage}` : "Proven bound",
    ],
    ["Data", format.bytes(data), `${format.bytes(sum(({ process }) => process.disk_free_bytes))} free`],
  );
}

/** @param {Margin} margin */
function marginBadge({ spare_nodes, spare_nodes_when_healthy, unavailable_fraction }, prefix = "") {
  if (spare_nodes < 0) return badge("critical", `${prefix}${format.percent(unavailable_fraction)} unavailable`);
  const tone = spare_nodes < spare_nodes_when_healthy ? "warning" : spare_nodes > 0 ? "good" : "info";
  return badge(tone, prefix + canFail(spare_nodes));
}

/** @param {Keyspace[]} keyspaces */
function keyspaceTable(keyspaces) {
  return table({
    title: "Keyspaces",
    rows: [...keyspaces].sort((a, b) => a.quorum.spare_nodes - b.quorum.spare_nodes),
    id: (row) => row.name,
    pageRows: 10,
    empty: ["No keyspaces", "Run `quorate shell`, then `CREATE KEYSPACE`."],
    columns: [
      { title: "Keyspace", value: (row) => row.name },
      {
        title: "Replicas",
        value: (row) =>
          row.datacenters.map((dc) => `${dc.replication_factor} in ${dc.name}`).join(", ") ||
          `${row.replication_factor}`,
      },
      { title: "QUORUM", value: (row) => row.quorum.spare_nodes, cell: (row) => marginBadge(row.quorum) },
      {
        title: "LOCAL_QUORUM",
        value: (row) => Math.min(...row.datacenters.map((dc) => dc.local_quorum.spare_nodes)),
        cell: (row) =>
          row.datacenters[0] &&
          row.datacenters.map((dc) => marginBadge(dc.local_quorum, row.datacenters.length > 1 ? `${dc.name}: ` : "")),
      },
    ],
  });
}

export function Overview() {
  const charts = useHistoryCharts({ title: "Requests", panels: REQUEST_PANELS });
  const events = useRecentEvents();
  return liveReport("overview", (report, isStale) => [
    !isStale && banner(report),
    report.findings.length > 0 && h(Findings, { report }),
    figures(report),
    el(".split", h(Ring, { report }), charts),
    events,
    keyspaceTable(report.cluster?.keyspaces ?? []),
  ]);
}
