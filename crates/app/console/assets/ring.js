// Draws the token ring. A range has the colour of its node or, in a large cluster, of its rack or datacenter.

import { seriesColor } from "./chart.js";
import { el, tag, useState } from "./dom.js";
import * as format from "./format.js";
import { badge, card, nodeLink } from "./widgets.js";

/** @import { NodeReport, Report } from "./report.js" */

const RADIUS = 88;
const TOKEN_MAX = "9223372036854775807";
const GROUPS_MAX = 6;
/** With more tokens than this, single ranges are too thin to see, so each node's ranges are drawn as one arc. */
const ARCS_MAX = 200;

/** @type {[string, (node: NodeReport) => string][]} */
const GROUPINGS = [
  ["node", (node) => node.address],
  ["rack", (node) => `${node.datacenter} / ${node.rack}`],
  ["datacenter", (node) => node.datacenter],
];

/** Returns whether a node is not marked down, but does not answer. @param {NodeReport} node */
export const isSilent = (node) => node.conditions.includes("silent");

/** @param {NodeReport} node */
const answers = (node) => node.up && !isSilent(node);

/**
 * Returns the path between two fractions of a turn, with a small gap at its end.
 * @type {(from: number, to: number) => string}
 */
function arc(from, to) {
  const end = to - Math.min(0.0025, (to - from) / 4);
  const point = (/** @type {number} */ turn) =>
    `${RADIUS * Math.sin(turn * 2 * Math.PI)} ${-RADIUS * Math.cos(turn * 2 * Math.PI)}`;
  return `M${point(from)}A${RADIUS} ${RADIUS} 0 ${Number(end - from > 0.5)} 1 ${point(end)}`;
}

/** Returns each node's path. A token owns the range that ends at it. @param {Report} report */
function paths({ ring, nodes }) {
  const total = nodes.reduce((sum, node) => sum + node.owns, 0) || 1;
  let owned = 0;
  const ends =
    ring.length > ARCS_MAX
      ? nodes.map((node) => ({ node: node.address, end: (owned += node.owns / total) }))
      : ring.map(({ node, token }) => ({ node, end: Number(token) / 2 ** 64 + 0.5 }));
  /** @type {Map<string, string>} */
  const byNode = new Map();
  ends.forEach(({ node, end }, index) => {
    const start = index > 0 ? ends[index - 1].end : ends[ends.length - 1].end - 1;
    byNode.set(node, (byNode.get(node) ?? "") + arc(start, end));
  });
  return byNode;
}

/** @param {{ report: Report }} properties */
export function Ring({ report }) {
  const { nodes, ring } = report;
  const [highlighted, setHighlighted] = useState("");
  const [kind, groupOf] = GROUPINGS.find(([, key]) => new Set(nodes.map(key)).size <= GROUPS_MAX) ?? GROUPINGS[2];
  const groups = [...new Set(nodes.map(groupOf))];
  const color = (/** @type {string} */ group) => `var(${seriesColor(groups.indexOf(group))})`;
  const pathOf = paths(report);

  const arcs = nodes.map((node) => {
    const group = groupOf(node);
    const opacity = highlighted && highlighted !== group ? 0.15 : 1;
    const style = { stroke: answers(node) ? color(group) : "", opacity };
    return tag(
      answers(node) ? "path" : node.up ? "path.warning" : "path.critical",
      { d: pathOf.get(node.address), style },
      el("title", format.node(node.address)),
    );
  });
  const owners = groups.map((group) => {
    const members = nodes.filter((node) => groupOf(node) === group);
    const down = members.filter((node) => !node.up).length;
    const silent = members.filter(isSilent).length;
    const fault = down === members.length ? "var(--critical)" : "var(--warning)";
    return tag(
      "li",
      { onMouseEnter: () => setHighlighted(group), onMouseLeave: () => setHighlighted("") },
      tag("span.swatch", { style: { background: members.some(answers) ? color(group) : fault } }),
      kind === "node" ? nodeLink(group) : group,
      down > 0 && badge("critical", kind === "node" ? "Down" : `${down} down`),
      silent > 0 && badge("warning", kind === "node" ? "Silent" : `${silent} silent`),
      down + silent === 0 &&
        el("span.muted", kind === "node" ? members[0].rack : format.plural(members.length, "node")),
      el("span.numeric", format.percent(members.reduce((sum, node) => sum + node.owns, 0))),
    );
  });
  const up = `${nodes.filter(answers).length} of ${nodes.length}`;
  const order = ring.length > ARCS_MAX ? "grouped by node" : "in token order";
  // The range that wraps around counts as two, as in `quorate admin repair`.
  const ranges = ring.length + Number(ring.at(-1)?.token !== TOKEN_MAX);
  return card(
    { title: "Ring", note: `${format.plural(ring.length, "token")} and ${format.plural(ranges, "range")}, ${order}` },
    el(
      ".body",
      tag(
        "svg.ring",
        { viewBox: "-100 -100 200 200", role: "img", "aria-label": `Token ring: ${up} nodes up` },
        arcs,
        tag("text.value", { y: 4 }, up),
        tag("text", { y: 22 }, "nodes up"),
      ),
      el("ul.owners", owners),
    ),
  );
}
