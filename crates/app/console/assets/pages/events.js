// The Events page, and the shorter lists of events on the overview and on a node's page.

import { liveReport, usePoll } from "../api.js";
import { el } from "../dom.js";
import * as format from "../format.js";
import { table } from "../table.js";
import { badge, link, nodeLink } from "../widgets.js";

/** @import { Poll } from "../api.js" */
/** @import { ClusterEvent, Report } from "../report.js" */
/** @import { Column } from "../table.js" */
/** @import { Tone } from "../widgets.js" */

const RECENT_ROWS = 5;

/** The kinds that are not listed are conditions, such as `fenced`. @type {[Tone, string][]} */
const TONES = [
  ["good", "up answering recovered"],
  ["warning", "silent paused"],
  ["info", "started stopped schema topology setting role"],
];

/** @param {string} kind */
const tone = (kind) => TONES.find(([, kinds]) => kinds.split(" ").includes(kind))?.[0] ?? "critical";

/** @type {Column<ClusterEvent>[]} */
const COLUMNS = [
  { title: "Time", value: (row) => format.dateTime(row.time_millis) },
  { title: "Kind", value: (row) => row.kind, cell: (row) => badge(tone(row.kind), format.label(row.kind)) },
  {
    title: "Subject",
    value: (row) => row.subject,
    cell: (row) => (row.subject === "cluster" ? "Cluster" : nodeLink(row.subject)),
  },
  {
    title: "Event",
    value: (row) => `${row.message} ${row.role ?? ""}`,
    cell: (row) => [row.message.replace(/^./, format.label), row.role && el("small", `By ${row.role}`)],
    wide: true,
  },
  {
    title: "Recorded by",
    value: ({ observers }) => (observers.length > 1 ? `${observers.length} nodes` : format.node(observers[0] ?? "")),
  },
];

/**
 * Lists the latest events of the cluster or of one node. This is a hook, so that they load together with the page.
 * @param {string | null} [subject]
 */
export function useRecentEvents(subject) {
  /** @type {Poll<Report>} */
  const { data, error } = usePoll("events", 5000);
  const rows = data?.events.filter((row) => !subject || row.subject === subject).slice(0, RECENT_ROWS) ?? [];
  const absent = data?.missing.map(({ node }) => format.node(node)) ?? [];
  return table({
    title: "Recent events",
    note: (data && error && "Not updating.") || (absent[0] && `Without the records of ${format.list(absent)}.`),
    action: link("events", {}, "All events"),
    rows,
    id: (row) => String(rows.indexOf(row)),
    empty: data ? ["No events", "Restarts, outages and changes appear here."] : [error?.message ?? "Loading…", ""],
    columns: COLUMNS,
  });
}

export function Events() {
  return liveReport("events?limit=1000", ({ events }) =>
    table({
      title: "Event history",
      note: "Restarts, outages, pauses, and changes of schema, topology, settings and roles, newest first.",
      rows: events,
      id: (row) => String(events.indexOf(row)),
      searchable: true,
      empty: ["No events", "Each node records the events that it observes from its start."],
      columns: COLUMNS,
    }),
  );
}
