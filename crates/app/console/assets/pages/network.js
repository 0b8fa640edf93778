// The Network page: the round-trip times between all pairs of nodes.

import { liveReport } from "../api.js";
import { el, tag } from "../dom.js";
import * as format from "../format.js";
import { table } from "../table.js";
import { badge, card, nodeLink } from "../widgets.js";

/** @import { Link } from "../report.js" */

const MATRIX_NODES_MAX = 12;

/** Applies the threshold of the check `slow_link`. @param {Link} link */
const isSlow = (link) => link.min_micros - (link.is_remote ? 2 * link.best_micros : 0) >= 100_000;

/** @param {Link} link */
function median(link) {
  const text = format.micros(link.p50_micros);
  return isSlow(link) ? badge("warning", text) : text;
}

/** @param {Link[]} links The slowest come first, so a matrix of some nodes has theirs. */
function matrix(links) {
  const all = [...new Set(links.flatMap(({ from, to }) => [from, to]))];
  const nodes = all.slice(0, MATRIX_NODES_MAX).sort((a, b) => a.localeCompare(b, "en", { numeric: true }));
  const byPair = new Map(links.map((link) => [`${link.from} ${link.to}`, link]));
  const rows = nodes.map((from) =>
    el(
      "tr",
      tag("th", { scope: "row" }, nodeLink(from)),
      nodes.map((to) => {
        const link = byPair.get(`${from} ${to}`);
        return el("td.numeric", link ? median(link) : el("span.muted", format.MISSING));
      }),
    ),
  );
  const head = el(
    "tr",
    el("th", "From / to"),
    nodes.map((to) => el("th.numeric", format.node(to))),
  );
  const title = "Round trips between nodes";
  const subset = all.length > nodes.length ? ` These are the ${nodes.length} nodes with the slowest links.` : "";
  return card(
    { title, note: `The median of about ten seconds. A dash means that no probe was sent or answered.${subset}` },
    el(".scroll", tag("table", { "aria-label": title }, el("thead", head), el("tbody", rows))),
  );
}

/** @param {Link[]} rows */
function linkTable(rows) {
  return table({
    title: "Links",
    note: "Links with the most delay that distance does not explain come first.",
    rows,
    id: (row) => `${row.from} ${row.to}`,
    searchable: true,
    pageRows: 10,
    empty: ["No links", "Round trips appear here once the cluster has two running nodes."],
    columns: [
      { title: "From", value: (row) => row.from, cell: (row) => nodeLink(row.from) },
      { title: "To", value: (row) => row.to, cell: (row) => nodeLink(row.to) },
      { title: "Datacenter", value: (row) => (row.is_remote ? "Other" : "Same") },
      { title: "Median", value: (row) => row.p50_micros, format: format.micros, cell: median },
      { title: "Shortest", value: (row) => row.min_micros, format: format.micros },
      { title: "Longest", value: (row) => row.max_micros, format: format.micros },
      { title: "Best of the day", value: (row) => row.best_micros, format: format.micros },
    ],
  });
}

export function Network() {
  return liveReport("links?limit=1000", ({ links }) => [links.length > 0 && matrix(links), linkTable(links)]);
}
