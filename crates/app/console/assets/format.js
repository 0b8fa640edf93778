// Formats numbers and times. A missing value is shown as a dash, never as zero.

/** @typedef {(value: number | null | undefined) => string} Format */

export const MISSING = "–";

/** @type {(format: (value: number) => string) => Format} */
const optional = (format) => (value) => (value == null || !Number.isFinite(value) ? MISSING : format(value));

/** Rounds to three significant digits, or two below 10. @param {number} value */
function round(value) {
  const size = Math.abs(value);
  return size >= 100 ? Math.round(value) : Number(value.toPrecision(size >= 10 ? 3 : 2));
}

/**
 * Returns a format that uses the largest unit that fits.
 * @param {Record<string, number>} sizes The size of each unit by its suffix, in ascending order.
 */
function scaled(sizes) {
  const units = Object.entries(sizes);
  return optional((value) => {
    const [suffix, size] = units.filter(([, size]) => Math.abs(value) >= size * 0.9995).at(-1) ?? units[0];
    return value === 0 ? "0" : `${round(value / size)}${suffix}`;
  });
}

export const number = scaled({ "": 1, k: 1e3, M: 1e6, G: 1e9 });
export const bytes = scaled({ " B": 1, " KiB": 2 ** 10, " MiB": 2 ** 20, " GiB": 2 ** 30, " TiB": 2 ** 40 });
export const seconds = scaled({ " µs": 1e-6, " ms": 1e-3, " s": 1, " min": 60, " h": 3600, " d": 86400 });
export const micros = optional((value) => seconds(value / 1e6));
export const millis = optional((value) => seconds(value / 1e3));
export const integer = optional((value) => Math.round(value).toLocaleString("en-US"));
export const percent = optional((share) => (share > 0 && share < 0.001 ? "< 0.1%" : `${round(share * 100)}%`));

/** Formats milliseconds since 1970 as a local time of day. */
export const time = optional((millis) => new Date(millis).toTimeString().slice(0, 8));

/** Formats milliseconds since 1970 as a local date and time. The Swedish format is that of ISO 8601. */
export const dateTime = optional((millis) => new Date(millis).toLocaleString("sv"));

/** Formats milliseconds since 1970 as a time of day, with the date if that is a day ago or more. */
export const moment = optional((millis) => (Date.now() - millis < 86400e3 ? time : dateTime)(millis));

/** Formats an age in milliseconds. */
export const ago = optional((millis) => {
  const unit = [86400e3, 3600e3, 60e3, 1e3].find((unit) => millis >= unit);
  return unit ? `${seconds((millis - (millis % unit)) / 1e3)} ago` : "just now";
});

/** @type {(count: number, noun: string) => string} */
export const plural = (count, noun) => `${integer(count)} ${noun}${count === 1 ? "" : "s"}`;

/** Turns an identifier such as `index_build` into a label. @param {string} name */
export const label = (name) => name.charAt(0).toUpperCase() + name.slice(1).replaceAll("_", " ");

/** Lists the first few names and counts the rest. @param {string[]} names */
export const list = (names) =>
  names.length > 4 ? `${names.slice(0, 3).join(", ")} and ${names.length - 3} more` : names.join(", ");

/** Quotes an argument for a POSIX shell, if necessary. @param {string} word */
export const shellWord = (word) => (/^[\w.:/=-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);

/** Omits the default internode port from a node's address. @param {string} address */
export const node = (address) => address.replace(/:7000$/, "");

/** @param {{ keyspace: string, table: string }} row */
export const tableName = (row) => `${row.keyspace}.${row.table}`;

/** Turns a message of the server into a sentence. A leading identifier keeps its case. @param {string} text */
export const sentence = (text) => text.replace(/^[a-z]+ /, label).replace(/[^.?]$/, "$&.");
