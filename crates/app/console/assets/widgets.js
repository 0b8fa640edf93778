// Small elements that the pages share. A state always has an icon or a word besides its colour.

import { el, h, tag, useRef, useState } from "./dom.js";
import * as format from "./format.js";

/** @import { Content } from "./dom.js" */
/** @typedef {"good" | "warning" | "critical" | "info"} Tone */

const CIRCLE = "M3 12a9 9 0 1 0 18 0a9 9 0 1 0-18 0";
/** Paths on a grid of 24 by 24. */
const ICONS = {
  good: `${CIRCLE}M8 12l3 3 5-6`,
  warning: "M12 3 2 20h20zM12 10v4m0 3v0",
  critical: "M8 3h8l5 5v8l-5 5H8l-5-5V8zM9 9l6 6m0-6-6 6",
  info: `${CIRCLE}M12 11v5m0-8v0`,
  overview: "M4 4h6v9H4zM14 4h6v4h-6zM14 12h6v8h-6zM4 17h6v3H4z",
  events: "M3 12h4l3-8 4 16 3-8h4",
  nodes: "M3 4h18v6H3zM3 14h18v6H3zM7 7v0M7 17v0",
  network: "M10 3h4v4h-4zM3 17h4v4H3zM17 17h4v4h-4zM11 7 6 17M13 7l5 10M7 19h10",
  disks: "M4 6a8 3 0 1 0 16 0a8 3 0 1 0-16 0v12a8 3 0 0 0 16 0V6",
  contention: "M5 11h14v10H5zM8 11V7a4 4 0 0 1 8 0v4",
  tables: "M3 5h18v14H3zM3 10h18M9 5v14",
  statements: "m4 6 6 6-6 6M13 18h7",
  errors: `${CIRCLE}M6 6l12 12`,
  "slow-queries": `${CIRCLE}M12 7v5l3 2`,
  consistency: "M2 12a7 7 0 1 0 14 0a7 7 0 1 0-14 0M8 12a7 7 0 1 0 14 0a7 7 0 1 0-14 0",
  tasks: "m3 7 2 2 4-4M3 17l2 2 4-4M13 7h8M13 17h8",
  settings: "M3 7h6m4 0h8M9 4v6M3 17h12m4 0h2M15 14v6",
  next: "m9 6 6 6-6 6",
  copy: "M9 9h11v11H9zM5 15H4V4h11v1",
  code: "m8 7-5 5 5 5M16 7l5 5-5 5",
  pause: "M9 5v14M15 5v14",
  play: "M7 5v14l12-7z",
};

/** @typedef {keyof typeof ICONS} Icon */

/** @param {Icon} name */
export const icon = (name) =>
  tag("svg.icon", { viewBox: "0 0 24 24", "aria-hidden": true }, tag("path", { d: ICONS[name] }));

/** Returns an explanation in which backticks enclose code. @param {string} text */
const prose = (text) =>
  el(
    "p.muted",
    text.split("`").map((part, index) => (index % 2 ? el("code", part) : part)),
  );

export const brand = () => el(".brand", tag("img", { src: "icon.svg", alt: "" }), "Quorate");

/** @type {(header: { title: string, note?: string, action?: Content }, ...content: Content[]) => Content} */
export function card({ title, note, action }, ...content) {
  return el("section.card", el("header", el("div", el("h2", title), note && prose(note)), action), content);
}

/** @type {(heading: string, explanation: string) => Content} */
export const empty = (heading, explanation) => el(".empty", el("strong", heading), prose(explanation));

/** @type {(tone: Tone, text: string) => Content} */
export const badge = (tone, text) => el(`span.badge.${tone}`, icon(tone), text);

/** @type {(tone: Tone, ...content: Content[]) => Content} */
export function notice(tone, ...content) {
  return tag(`.notice.${tone}`, { role: tone === "critical" ? "alert" : undefined }, icon(tone), el("div", content));
}

/** Returns a bar that is filled to `share`, with its value as text. @type {(share: number, text: string) => Content} */
export function meter(share, text) {
  const width = `${Math.min(share || 0, 1) * 100}%`;
  return el("span.meter", el("span", text), el("span.track", tag("span", { style: { width } })));
}

/** Returns labelled values, without those that are missing. @param {Record<string, Content>} values */
export function facts(values) {
  const present = Object.entries(values).filter(([, value]) => value != null && value !== "");
  return el(
    "dl.facts",
    present.map(([name, value]) => el("div", el("dt", name), el("dd", value))),
  );
}

/** Returns a row of headline figures. @param {[name: string, value: string, note: string][]} figures */
export function stats(...figures) {
  return el(
    "dl.stats",
    figures.map(([name, value, note]) => el("div", el("dt", name), el("dd.value", value), el("dd.muted", note))),
  );
}

/** @type {(page: string, query: Record<string, string>, ...content: Content[]) => Content} */
export function link(page, query, ...content) {
  return tag("a", { href: `#/${page}?${new URLSearchParams(query)}` }, content);
}

/**
 * Returns a group of buttons of which one is pressed.
 * @type {<T>(name: string, choices: Record<string, T>, current: T, choose: (value: T) => void) => Content}
 */
export function segmented(name, choices, current, choose) {
  const buttons = Object.entries(choices).map(([text, value]) =>
    tag("button", { "aria-pressed": value === current, onClick: () => choose(value) }, text),
  );
  return tag(".segmented", { role: "group", "aria-label": name }, buttons);
}

/** Returns a statement with its keywords highlighted. The server prints them in capitals. @param {string} text */
export function statement(text) {
  const parts = text.split(/("[^"]*"|\b[A-Z]{2,}\b)/);
  return el(
    "code.cql",
    parts.map((part) => (/^[A-Z]{2,}$/.test(part) ? el("span.keyword", part) : part)),
  );
}

/** @param {{ text: string }} properties */
function Command({ text }) {
  const code = useRef(/** @type {HTMLElement | null} */ (null));
  const [isCopied, setCopied] = useState(false);
  const onClick = () => {
    if (code.current) getSelection()?.selectAllChildren(code.current);
    // Unlike navigator.clipboard, this works without TLS. If it fails, the text stays selected.
    setCopied(document.execCommand("copy"));
  };
  const name = isCopied ? "Copied" : "Copy";
  const attributes = { title: name, "aria-label": name, onClick, onBlur: () => setCopied(false) };
  return el(
    ".command",
    tag("code", { ref: code }, text),
    tag("button.icon-button", attributes, icon(isCopied ? "good" : "copy")),
  );
}

/** Returns a command with a button that copies it. @param {string} text */
export const command = (text) => h(Command, { text });

/** @param {string} node */
export const nodeLink = (node) => link("nodes", { node }, format.node(node));

/** @param {string} table */
export const tableLink = (table) => link("tables", { table }, table);
