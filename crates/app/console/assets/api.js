// Calls /api/v1, and keeps the responses that a page shows up to date.

import { el, h, tag, useEffect, useState } from "./dom.js";
import * as format from "./format.js";
import { notice } from "./widgets.js";

/** @import { Content } from "./dom.js" */
/** @import { Report } from "./report.js" */

const REPORT_INTERVAL_MS = 2000;
const TIMEOUT_MS = 10_000;

/** The state that the frame shares with all polls. */
export const polling = { isPaused: false, onSessionEnd() {} };

export class ApiError extends Error {
  /**
   * @param {number} status Zero if there was no response.
   * @param {string} message
   */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/**
 * Sends a GET request, or a POST request if there is a body. Returns the response's JSON or an ApiError.
 * @template T
 * @param {string} path
 * @param {object} [body]
 * @returns {Promise<T | ApiError>}
 */
export async function request(path, body) {
  // Without this header, a 401 would open the browser's own login dialog.
  const headers = { "X-Requested-With": "fetch" };
  const post = body && { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) };
  try {
    const response = await fetch(`../api/v1/${path}`, { headers, ...post, signal: AbortSignal.timeout(TIMEOUT_MS) });
    if (response.ok) return await response.json();
    // A proxy's error page is not JSON.
    const { error = `the request failed with status ${response.status}` } = await response.json().catch(() => ({}));
    return new ApiError(response.status, format.sentence(error));
  } catch {
    return new ApiError(0, `The node at ${location.host} is not responding.`);
  }
}

/**
 * Returns a path with those parameters that have a value.
 * @type {(name: string, parameters: Record<string, string | number | boolean | null | undefined>) => string}
 */
export function withQuery(name, parameters) {
  const given = Object.entries(parameters).filter(([, value]) => value);
  return `${name}?${new URLSearchParams(given.map(([key, value]) => [key, String(value)]))}`;
}

/**
 * @template T
 * @typedef {{ path?: string, data?: T, receivedAt?: number, error?: ApiError }} Poll
 */

/**
 * Requests `path` repeatedly while the tab is visible. Requests never overlap, and a failure keeps the last data.
 * @template T
 * @param {string} path
 * @param {number} intervalMs
 * @returns {Poll<T>}
 */
export function usePoll(path, intervalMs) {
  const [state, setState] = useState(/** @type {Poll<T>} */ ({}));
  useEffect(() => {
    /** @type {Poll<T>} */
    let last = { path };
    let isActive = true;
    const poll = async () => {
      while (isActive) {
        if (!(last.data || last.error) || !(polling.isPaused || document.hidden)) {
          /** @type {T | ApiError} */
          const result = await request(path);
          if (!isActive) return;
          last =
            result instanceof ApiError ? { ...last, error: result } : { path, data: result, receivedAt: Date.now() };
          if (last.error?.status === 401) return polling.onSessionEnd();
          setState(last);
        }
        const retriesSoon = last.error && last.error.status !== 400;
        await new Promise((resolve) => setTimeout(resolve, retriesSoon ? REPORT_INTERVAL_MS : intervalMs));
      }
    };
    poll();
    return () => (isActive = false);
  }, [path, intervalMs]);
  return state.path === path ? state : {};
}

/** @param {{ path: string, intervalMs: number, view: (data: any, isStale: boolean) => Content }} properties */
function Live({ path, intervalMs, view }) {
  const { data, receivedAt, error } = usePoll(path, intervalMs);
  if (!data && !error) return tag(".empty.muted", { "aria-busy": true }, "Loading…");
  return el(
    ".stack",
    error && notice("critical", error.message, data && ` The data below is from ${format.time(receivedAt)}.`),
    data && view(data, !!error),
  );
}

/**
 * Shows the latest response for `path`.
 * @type {<T>(path: string, intervalMs: number, view: (data: T, isStale: boolean) => Content) => Content}
 */
export const live = (path, intervalMs, view) => h(Live, { path, intervalMs, view });

/** @param {string[]} nodes */
export function missingNotice(nodes) {
  return (
    nodes.length > 0 &&
    notice("warning", `This page lacks the report of ${format.list(nodes.map(format.node))}.`)
  );
}

/**
 * Shows the latest report for `path`, and names the parts that it lacks.
 * @type {(path: string, view: (report: Report, isStale: boolean) => Content) => Content}
 */
export function liveReport(path, view) {
  return live(path, REPORT_INTERVAL_MS, (/** @type {Report} */ report, isStale) => [
    report.local_only
      ? notice("info", "Reports cover only this node until you run ", el("code", "quorate admin finalize"), ".")
      : // A page that lists the nodes marks the missing ones itself.
        report.nodes.length === 0 && missingNotice(report.missing.map(({ node }) => node)),
    view(report, isStale),
    report.truncated.length > 0 &&
      el("small", `These lists have more entries than are shown: ${report.truncated.map(format.label).join(", ")}.`),
  ]);
}
