// The Contention page: the partitions at which requests queue, and the locks that are held now.

import { liveReport } from "../api.js";
import * as format from "../format.js";
import { table } from "../table.js";
import { command, nodeLink } from "../widgets.js";
import { PARTITION_COLUMNS } from "./tables.js";

/** @import { ContendedPartition, HeldPartition } from "../report.js" */

/** @param {ContendedPartition} row */
const waited = (row) => row.lock_micros + row.queue_micros;

/** @param {ContendedPartition[]} rows */
function waitTable(rows) {
  return table({
    title: "Contended partitions",
    note: "Waits for locks and behind other LWTs, estimated from samples of the last 30 to 60 s.",
    rows,
    id: (row) => `${format.tableName(row.partition)} ${row.partition.token ?? rows.indexOf(row)}`,
    details: (row) => command(row.statement),
    pausesWhenOpen: true,
    pageRows: 15,
    empty: ["No contention", "No request has recently waited for another one's partition."],
    columns: [
      ...PARTITION_COLUMNS,
      { title: "Waits for", value: (row) => (row.lock_micros >= row.queue_micros ? "Lock" : "LWT queue") },
      { title: "Waiting at once", value: (row) => waited(row) / 1e6 / row.window_secs, format: format.number },
      { title: "Requests", value: (row) => row.requests, format: format.number },
      { title: "Failed", value: (row) => row.errors / row.requests, format: format.percent },
      { title: "Mean wait", value: (row) => waited(row) / row.requests, format: format.micros },
      { title: "Longest", value: (row) => row.max_micros, format: format.micros },
    ],
  });
}

/** @param {HeldPartition[]} rows */
function lockTable(rows) {
  return table({
    title: "Locks held now",
    rows,
    id: (row) => String(rows.indexOf(row)),
    pageRows: 10,
    empty: ["No locks", "No transaction holds a lock."],
    columns: [
      ...PARTITION_COLUMNS,
      { title: "Mode", value: ({ lock }) => lock && format.label(lock.mode) },
      {
        title: "Coordinator",
        value: ({ lock }) => lock?.coordinator,
        cell: ({ lock }) => lock && nodeLink(lock.coordinator),
      },
      { title: "Held for", value: (row) => row.age_micros, format: format.micros },
    ],
  });
}

export function Contention() {
  return liveReport("contention,locks", ({ contention, locks }) => [
    waitTable(contention),
    lockTable(locks.filter(({ lock }) => lock)),
  ]);
}
