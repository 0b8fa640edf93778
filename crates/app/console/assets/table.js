// A table with sorting, filtering, paging and expandable rows.

import { el, h, tag, useState } from "./dom.js";
import * as format from "./format.js";
import { card, empty, icon } from "./widgets.js";

/** @import { Content } from "./dom.js" */

/**
 * @template Row
 * @typedef {object} Column
 * @property {string} title
 * @property {(row: Row) => string | number | null | undefined} value Used for sorting and, if it is text, filtering.
 * @property {format.Format} [format] Makes the column numeric.
 * @property {(row: Row) => Content} [cell] Replaces the formatted value.
 * @property {boolean} [wide] Whether the column takes the remaining width and wraps.
 */

/**
 * @template Row
 * @typedef {object} Options
 * @property {string} title
 * @property {string} [note]
 * @property {Content} [action] Shown in the header of a table that is not searchable.
 * @property {Row[]} rows In their default order.
 * @property {Column<Row>[]} columns
 * @property {(row: Row) => string} id Identifies a row across refreshes.
 * @property {[string, string]} empty The heading and the explanation if there are no rows.
 * @property {(row: Row) => Content} [details]
 * @property {boolean} [pausesWhenOpen] Whether an open row stops updates, which could push it off the page.
 * @property {boolean} [searchable]
 * @property {number} [pageRows]
 */

/** @typedef {{ column: number, descending: boolean }} Order */

const collator = new Intl.Collator("en", { numeric: true });

/**
 * Returns the rows that match the filter, in order. Missing values sort last in both directions.
 * @template Row
 * @param {Options<Row>} options
 * @param {string} filter
 * @param {Order} [order]
 */
function arrange({ rows, columns }, filter, order) {
  const wanted = filter.trim().toLowerCase();
  const matches = (/** @type {unknown} */ value) => typeof value === "string" && value.toLowerCase().includes(wanted);
  const found = rows.filter((row) => !wanted || columns.some((column) => matches(column.value(row))));
  if (!order) return found;
  return found.sort((...pair) => {
    const [a, b] = pair.map(columns[order.column].value);
    if (a == null || b == null) return Number(a == null) - Number(b == null);
    const difference = typeof a === "number" ? a - Number(b) : collator.compare(a, String(b));
    return order.descending ? -difference : difference;
  });
}

/** @type {<Row>(column: Column<Row>) => string} */
const columnClass = (column) => (column.format ? ".numeric" : column.wide ? ".wide" : "");

/** @type {<Row>(column: Column<Row>, row: Row) => Content} */
function cell(column, row) {
  const value = column.value(row);
  const text = typeof value === "number" ? column.format?.(value) : value;
  return el(`td${columnClass(column)}`, column.cell?.(row) ?? text ?? el("span.muted", format.MISSING));
}

/** @type {<Row>(columns: Column<Row>[], order: Order | undefined, sort: (order: Order) => void) => Content} */
function headings(columns, order, sort) {
  return columns.map((column, index) => {
    const isSorted = order?.column === index;
    const direction = isSorted ? (order.descending ? "descending" : "ascending") : undefined;
    const onClick = () => sort({ column: index, descending: isSorted ? !order.descending : !!column.format });
    return tag(`th${columnClass(column)}`, { "aria-sort": direction }, tag("button", { onClick }, column.title));
  });
}

/** @type {(first: number, size: number, total: number, go: (first: number) => void) => Content} */
function pager(first, size, total, go) {
  return el(
    ".pager",
    el("span.muted", `${first + 1}–${Math.min(first + size, total)} of ${format.integer(total)}`),
    tag("button.button", { disabled: first === 0, onClick: () => go(first - size) }, "Previous"),
    tag("button.button", { disabled: first + size >= total, onClick: () => go(first + size) }, "Next"),
  );
}

/**
 * @template Row
 * @param {Options<Row>} options
 */
function Table(options) {
  const { title, columns, id, details, pageRows = 25 } = options;
  const [filter, setFilter] = useState("");
  const [offset, setOffset] = useState(0);
  const [order, setOrder] = useState(/** @type {Order | undefined} */ (undefined));
  const [open, setOpen] = useState(/** @type {{ id: string, rows: Row[] } | undefined} */ (undefined));
  const isPaused = open && options.pausesWhenOpen;
  const all = isPaused ? open.rows : options.rows;
  const rows = arrange({ ...options, rows: all }, filter, order);
  const first = offset < rows.length ? offset : 0;

  const go = (/** @type {number} */ offset) => {
    setOffset(offset);
    setOpen(undefined);
  };
  const sort = (/** @type {Order} */ order) => {
    setOrder(order);
    go(0);
  };
  const search =
    options.searchable &&
    all.length > 0 &&
    tag("input", {
      type: "search",
      placeholder: "Filter",
      "aria-label": `Filter: ${title}`,
      value: filter,
      onInput: (event) => {
        setFilter(event.currentTarget.value);
        go(0);
      },
    });
  const note = isPaused ? "Updates are paused while a row is open." : options.note;
  const header = { title, note, action: search || options.action };
  if (all.length === 0) return card(header, empty(...options.empty));
  if (rows.length === 0) return card(header, empty("No matches", "No row contains this text."));

  const body = rows.slice(first, first + pageRows).map((row) => {
    const isOpen = id(row) === open?.id;
    const onClick = () => setOpen(isOpen ? undefined : { id: id(row), rows: all });
    const toggle = tag(
      "button.icon-button",
      { "aria-label": "Details", "aria-expanded": isOpen, onClick },
      icon("next"),
    );
    return tag(
      "tbody",
      { key: id(row) },
      el(
        "tr",
        details && el("td.toggle", toggle),
        columns.map((column) => cell(column, row)),
      ),
      isOpen && el("tr.details", tag("td", { colSpan: columns.length + 1 }, el("div", details?.(row)))),
    );
  });
  const head = el("thead", el("tr", details && el("td.toggle"), headings(columns, order, sort)));
  return card(
    header,
    el(".scroll", tag("table", { "aria-label": title }, head, body)),
    rows.length > pageRows && pager(first, pageRows, rows.length, go),
  );
}

/**
 * Returns a card that holds a table.
 * @template Row
 * @param {Options<Row>} options
 */
export function table(options) {
  return h(/** @type {(options: Options<Row>) => Content} */ (Table), options);
}
