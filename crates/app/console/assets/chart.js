// Line charts, drawn with uPlot, and the panel that charts the nodes' history.

import { usePoll, withQuery } from "./api.js";
import { el, h, tag, useLayoutEffect, useRef, useState } from "./dom.js";
import * as format from "./format.js";
import { badge, card, command, icon, segmented } from "./widgets.js";

/** @import { Content } from "./dom.js" */
/** @import { Poll } from "./api.js" */
/** @import { History, Report, Series } from "./report.js" */
/** @import uPlot from "uplot" */

/** @typedef {{ name: string, values: (number | null)[] }} Line */
/**
 * @typedef {object} Plot
 * @property {string} title
 * @property {number[]} x Milliseconds since 1970, or indexes into `xLabels`.
 * @property {string[]} [xLabels]
 * @property {Line[]} lines
 * @property {format.Format} unit
 * @property {string} [placeholder] The text to show if there are no values.
 */
/** @typedef {{ title: string, series: Record<string, string> }} Panel A chart of series, by their labels. */
/**
 * @typedef {object} ChartOptions
 * @property {string} title
 * @property {Panel[]} panels
 * @property {string} [node]
 * @property {string} [table]
 * @property {boolean} [startsByNode]
 * @property {number} [secondsMin] The initial period is the shortest that exceeds this.
 */

/** The dash pattern of each line in the legend. Further lines are grey. */
const DASHES = [[], [6, 2], [2, 2], [8, 2, 2, 2], [4, 4], [1, 3]];
const DECIMAL_STEPS = Array.from({ length: 54 }, (_, at) => Number(`${"125"[at % 3]}e${Math.floor(at / 3) - 6}`));
const BYTE_STEPS = Array.from({ length: 51 }, (_, power) => 2 ** power);
const TIME_STEPS = [1, 2, 5, 10, 15, 30, 60, 120, 240, 360, 720, 1440, 2880].map((minutes) => minutes * 60_000);
/** A staleness curve has 20 points for each power of ten. */
const CURVE_STEPS = [20, 40];
const WINDOWS = { "5 min": 300, "15 min": 900, "1 h": 3600, "24 h": 86400, "7 d": 604800 };
/** @type {Record<string, format.Format>} */
const UNITS = { ms: format.millis, bytes: format.bytes };

/** @param {number} index */
export const seriesColor = (index) => `--series-${index < DASHES.length ? index : "rest"}`;

/** @param {string} variable */
const themed = (variable) => getComputedStyle(document.documentElement).getPropertyValue(variable).trim();

/** Labels midnight with its date, and other ticks with their time of day. @param {number} millis */
function timeTick(millis) {
  const time = format.time(millis).slice(0, 5);
  return time === "00:00" ? format.dateTime(millis).slice(5, 10) : time;
}

/** @type {(plot: Plot, onCursor: (index?: number | null) => void) => Omit<uPlot.Options, "width" | "height">} */
function plotOptions({ lines, unit, xLabels }, onCursor) {
  const axis = { stroke: () => themed("--muted"), font: `11px ${themed("font-family")}`, ticks: { show: false } };
  return {
    ms: 1,
    padding: [12, 20, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false }, points: { show: false }, sync: { key: "page" } },
    hooks: { setCursor: [(plot) => onCursor(plot.cursor.idx)] },
    scales: { x: { time: !xLabels }, y: { range: (_plot, _min, max) => [0, max * 1.1 || 1] } },
    axes: [
      {
        ...axis,
        size: 26,
        space: 46,
        grid: { show: false },
        incrs: xLabels ? CURVE_STEPS : TIME_STEPS,
        values: (_plot, ticks) => ticks.map((tick) => (xLabels ? xLabels[tick] : timeTick(tick))),
      },
      {
        ...axis,
        size: 58,
        // A chart of zeros needs no grid between 0 and 1.
        space: (_plot, _axis, _min, max, height) => (max === 1 ? height : 22),
        grid: { stroke: () => themed("--line"), width: 1 },
        incrs: unit === format.bytes ? BYTE_STEPS : DECIMAL_STEPS,
        values: (_plot, ticks) => ticks.map(unit),
      },
    ],
    // The first line is drawn last, on top of the others.
    series: [
      {},
      ...lines
        .map((_, index) => ({
          stroke: () => themed(seriesColor(index)),
          fill: lines.length <= 2 ? () => `${themed(seriesColor(index))}12` : undefined,
          width: index < DASHES.length ? 1.6 : 0.6,
          dash: DASHES[index]?.map((length) => length * devicePixelRatio),
          points: { show: false, size: 4, filter: isolatedPoints },
        }))
        .reverse(),
    ],
  };
}

/**
 * Returns the points between two gaps, which a line would not show.
 * @type {(plot: uPlot, series: number) => number[]}
 */
function isolatedPoints(plot, series) {
  const values = plot.data[series];
  return [...values.keys()].filter((at) => values[at] != null && values[at - 1] == null && values[at + 1] == null);
}

/**
 * Returns a legend with the values under the cursor or, for a time series, the latest ones.
 * @type {(plot: Plot, cursor?: number | null) => Content}
 */
function legend({ lines, unit, x, xLabels }, cursor) {
  const entries = lines.slice(0, DASHES.length).map(({ name, values }, index) => {
    const style = { stroke: `var(${seriesColor(index)})`, strokeDasharray: DASHES[index].join(" ") };
    const value = cursor == null ? (values.at(-1) ?? values.at(-2)) : values[cursor];
    return el(
      "li",
      el("svg", tag("path", { d: "M0 2h16", style })),
      name,
      (cursor != null || !xLabels) && el("b", unit(value)),
    );
  });
  return [
    el("ul.legend", entries, lines.length > entries.length && el("li", `and ${lines.length - entries.length} more`)),
    cursor != null && el("small.cursor", xLabels?.[cursor] ?? format.moment(x[cursor])),
  ];
}

/** @param {Plot} properties */
export function Chart(properties) {
  const { title, x, xLabels, lines, unit, placeholder } = properties;
  const container = useRef(/** @type {HTMLElement | null} */ (null));
  const plot = useRef(/** @type {uPlot | undefined} */ (undefined));
  const [cursor, setCursor] = useState(/** @type {number | null | undefined} */ (null));
  /** @type {uPlot.AlignedData} */
  const data = [x, ...lines.map((line) => line.values).reverse()];
  const isEmpty = lines.every((line) => line.values.every((value) => value == null));

  useLayoutEffect(() => {
    const element = container.current;
    if (!element || isEmpty) return;
    const size = () => ({ width: element.clientWidth, height: element.clientHeight });
    const chart = (plot.current = new window.uPlot(
      { ...plotOptions(properties, setCursor), ...size() },
      data,
      element,
    ));
    const observer = new ResizeObserver(() => chart.setSize(size()));
    observer.observe(element);
    const theme = matchMedia("(prefers-color-scheme: dark)");
    theme.onchange = () => chart.redraw();
    return () => {
      theme.onchange = null;
      observer.disconnect();
      chart.destroy();
      plot.current = undefined;
    };
  }, [lines.length, unit, isEmpty, xLabels?.join()]);
  useLayoutEffect(() => plot.current?.setData(data), [lines]);

  return el(
    ".chart",
    tag(".plot", { ref: container, role: "img", "aria-label": `Chart: ${title}` }),
    isEmpty && el("p.muted", placeholder),
    legend(properties, cursor),
  );
}

/**
 * Returns a line for each node. If the legend cannot name them all, those with the highest values come first.
 * @param {Series[]} series Combined as their maximum if they are latencies, and otherwise as their sum.
 * @returns {Line[]}
 */
function linesByNode(series) {
  const sum = (/** @type {number[]} */ ...values) => values.reduce((a, b) => a + b, 0);
  const combine = series[0].unit === "ms" ? Math.max : sum;
  const lines = [...new Set(series.flatMap(({ nodes }) => Object.keys(nodes)))].map((node) => {
    const values = series[0].values.map((_, at) => {
      const present = series.flatMap(({ nodes }) => nodes[node]?.[at] ?? []);
      return present.length > 0 ? combine(...present) : null;
    });
    return { name: format.node(node), values, total: sum(...values.map(Number)) };
  });
  return lines.length > DASHES.length ? lines.sort((a, b) => b.total - a.total) : lines;
}

/** @param {{ panel: Panel, history?: History | null, byNode: boolean, placeholder: string }} properties */
function HistoryChart({ panel, history, byNode, placeholder }) {
  const [showsQuery, setShowsQuery] = useState(false);
  const { start_millis = 0, step_millis = 0, series: all = [] } = history ?? {};
  const series = Object.entries(panel.series).flatMap(([label, name]) =>
    all.filter((one) => one.name === name).map((one) => ({ ...one, name: label })),
  );
  const x = series[0]?.values.map((_, index) => start_millis + index * step_millis) ?? [];
  const lines = byNode && series.length > 0 ? linesByNode(series) : series;
  const title = byNode && "p99" in panel.series ? `${panel.title}, p99` : panel.title;
  const toggle = { title: "Show PromQL", "aria-expanded": showsQuery, onClick: () => setShowsQuery(!showsQuery) };
  return card(
    { title, action: tag("button.icon-button", toggle, icon("code")) },
    h(Chart, { title, x, lines, unit: UNITS[series[0]?.unit] ?? format.number, placeholder }),
    showsQuery &&
      el(
        ".body.stack",
        series.map(({ promql }) => command(promql)),
      ),
  );
}

/**
 * Charts the history of the cluster, of one node or of one table. This is a hook, so that the history loads at the same
 * time as the page's report: a silent node delays both.
 * @param {ChartOptions} options
 */
export function useHistoryCharts({ title, panels, node, table, startsByNode = false, secondsMin = 0 }) {
  const [seconds, setSeconds] = useState(Object.values(WINDOWS).find((one) => one > secondsMin) ?? WINDOWS["7 d"]);
  const [byNode, setByNode] = useState(startsByNode);
  const series = panels.flatMap((panel) => Object.values(panel.series)).join();
  const section = table ? "table_history" : "history";
  /** @type {Poll<Report>} */
  const { data, error } = usePoll(withQuery(section, { window: seconds, series, node, table, per_node: byNode }), 5000);
  const history = data?.[section];
  // Without a copy of a node's history, its absence also lowers the totals of the past.
  const absent = (data?.missing ?? []).flatMap(({ node }) => (history?.copied.includes(node) ? [] : format.node(node)));
  const placeholder = error?.message ?? (data ? "No data in this period" : "Loading…");
  return tag(
    ".stack",
    { "aria-busy": !data && !error },
    el(
      ".spread",
      el("h2", title),
      el(
        ".row",
        absent.length > 0 && el("small", `Without the history of ${format.list(absent)}`),
        data && error && badge("warning", "Not updating"),
        !node && segmented("Lines", { Cluster: false, "By node": true }, byNode, setByNode),
        segmented("Period", WINDOWS, seconds, setSeconds),
      ),
    ),
    el(
      ".grid",
      panels.map((panel) => h(HistoryChart, { panel, history, byNode, placeholder })),
    ),
  );
}

/** Like {@link useHistoryCharts}, for charts that depend on a report. @param {ChartOptions} options */
export const historyCharts = (options) => h(useHistoryCharts, options);
