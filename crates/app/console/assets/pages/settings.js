// The Settings page: each setting's value and origin, and the commands that change it.

import { liveReport } from "../api.js";
import { el, useState } from "../dom.js";
import * as format from "../format.js";
import { table } from "../table.js";
import { command, facts, notice, segmented } from "../widgets.js";

/** @import { Content } from "../dom.js" */
/** @import { Setting, SettingValues } from "../report.js" */

const SOURCES = { cluster: "Cluster", local: "This node", default: "Default" };

/** The units of settings, largest first. @type {[names: RegExp, Record<string, number>][]} */
const UNITS = [
  [/_bytes|^(batch|column_value)_size_/, { TiB: 2 ** 40, GiB: 2 ** 30, MiB: 2 ** 20, KiB: 2 ** 10, B: 1 }],
  [/_ms$/, { d: 86400e3, h: 3600e3, min: 60e3, s: 1e3, ms: 1 }],
];

/**
 * Returns a value. A size or a duration has the largest unit that keeps it exact.
 * @type {(name: string, text: string) => Content}
 */
function value(name, text) {
  const units = /^[1-9]\d{0,14}$/.test(text) && UNITS.find(([names]) => names.test(name))?.[1];
  const unit = Object.entries(units || {}).find(([, size]) => Number(text) % size === 0);
  if (unit) return el("code", `${Number(text) / unit[1]} ${unit[0]}`);
  return text ? el("code", text) : el("span.muted", "Not set");
}

/** @param {Setting} setting */
function source({ source, author, changed_at_ms }) {
  if (source !== "cluster") return el(source === "local" ? "span" : "span.muted", SOURCES[source]);
  return [
    el("span.clip", author ? `Cluster, set by ${author}` : "Cluster"),
    el("small", format.dateTime(changed_at_ms)),
  ];
}

/** @param {Setting} setting */
function details(setting) {
  return [
    facts({
      Default: value(setting.name, setting.default),
      "Configured on this node": value(setting.name, setting.local),
    }),
    setting.live
      ? command(`quorate admin settings set ${setting.name} ${format.shellWord(setting.value)}`)
      : el("p.muted", "To change this setting, edit the node's configuration and restart the node."),
    setting.source === "cluster" && command(`quorate admin settings reset ${setting.name}`),
  ];
}

/** @param {SettingValues} setting */
function difference({ name, values }) {
  const lines = Object.entries(values).map(([text, nodes]) =>
    el("li", value(name, text), ` on ${format.list(nodes.map(format.node))}`),
  );
  return notice("warning", el("strong", `${name} differs between nodes`), el("ul", lines));
}

export function Settings() {
  const [shown, setShown] = useState("all");
  const rank = (/** @type {Setting} */ row) => Object.keys(SOURCES).indexOf(row.source);
  const isShown = (/** @type {Setting} */ row) =>
    shown === "all" || (shown === "live" ? row.live : row.source !== "default");
  return liveReport("settings", ({ settings, differing_settings }) => [
    differing_settings.map(difference),
    el(".row", segmented("Settings to show", { All: "all", Changed: "changed", Live: "live" }, shown, setShown)),
    table({
      title: `${format.label(shown)} settings`,
      note: "The values in effect on this node. A live setting can be changed without a restart.",
      rows: settings.filter(isShown).sort((a, b) => rank(a) - rank(b)),
      id: (row) => row.name,
      details,
      searchable: true,
      empty: ["No changed settings", "Every setting has its default value."],
      columns: [
        {
          title: "Setting",
          value: (row) => `${row.name} ${row.description}`,
          cell: (row) => [el("code", row.name), el("small", row.description)],
          wide: true,
        },
        { title: "Value", value: (row) => row.value, cell: (row) => el("span.wrap", value(row.name, row.value)) },
        { title: "Source", value: (row) => SOURCES[row.source], cell: source },
        {
          title: "Change",
          value: (row) => (row.live ? "Live" : "Restart"),
          cell: (row) => (row.live ? el("span.badge.info", "Live") : el("span.badge", "Restart")),
        },
      ],
    }),
  ]);
}
