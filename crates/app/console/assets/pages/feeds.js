// The change feeds on the Tables page: their backlogs, their slowest consumers and their named ones.

import * as format from "../format.js";
import { table } from "../table.js";
import { badge, facts, meter, nodeLink, tableLink } from "../widgets.js";

/** @import { Feed, NamedConsumer } from "../report.js" */
/** @import { Tone } from "../widgets.js" */

// The thresholds of the health checks.
const OUTBOX_AGE_SECS = 60;
const CONSUMER_LAG_SHARE = 0.75;
const STOPPED_LAG_SECS = 600;

/** @type {Record<string, string>} */
const BLOCKERS = {
  too_few_nodes: "Too few nodes for the replication factor",
  no_log_majority: "The log lacks a majority of its replicas",
  no_read_quorum: "A range of the table lacks a read quorum",
};

/** @param {Feed} feed */
const lagMax = (feed) => feed.consumer_ttl_secs || feed.ttl_secs;

/** @param {Feed} feed */
const lagShare = (feed) => feed.consumer_lag_secs / lagMax(feed);

/** @type {(feed: Feed, consumer: NamedConsumer) => boolean} */
const isStopped = (feed, consumer) =>
  consumer.members.length === 0 && consumer.lag_secs >= Math.min(STOPPED_LAG_SECS, Math.floor(feed.ttl_secs / 2));

/** @param {NamedConsumer} consumer */
const isLagging = (consumer) => consumer.lag_secs > CONSUMER_LAG_SHARE * consumer.retention_secs;

/** @param {NamedConsumer} consumer */
function describe(consumer) {
  if (consumer.expired) return "Its changes have expired";
  const lag = `${format.seconds(consumer.lag_secs)} of ${format.seconds(consumer.retention_secs)}`;
  const scan = consumer.scanning ? "Scanning. " : "";
  return `${scan}Members: ${consumer.members.length}. Pending: ${format.number(consumer.pending)}. Lag: ${lag}.`;
}

/** @type {(feed: Feed) => [Tone, string]} */
function state(feed) {
  if (feed.full_nodes.length > 0) return ["critical", "Outbox full"];
  if (feed.named_consumers.some((consumer) => consumer.expired)) return ["critical", "Consumer expired"];
  if (feed.blocked_by) return ["warning", "Stalled"];
  if (feed.outbox_age_secs > OUTBOX_AGE_SECS) return ["warning", "Behind"];
  if (feed.named_consumers.some((consumer) => isStopped(feed, consumer))) return ["warning", "Consumer stopped"];
  const lags = lagShare(feed) > CONSUMER_LAG_SHARE || feed.named_consumers.some(isLagging);
  return lags ? ["warning", "Consumer lagging"] : ["good", "Healthy"];
}

/** @param {Feed[]} rows */
export function feedTable(rows) {
  return table({
    title: "Change feeds",
    note: rows[0] && "Backlogs are estimates, and include all replicas. Named consumers are in the details.",
    rows,
    id: format.tableName,
    pageRows: 5,
    empty: ["No change feeds", "To enable one, run `ALTER TABLE … WITH cdc = true`."],
    columns: [
      { title: "Table", value: format.tableName, cell: (feed) => tableLink(format.tableName(feed)) },
      { title: "State", value: (feed) => state(feed)[1], cell: (feed) => badge(...state(feed)) },
      { title: "Backlog", value: (feed) => feed.outbox_bytes, format: format.bytes },
      { title: "Backlog age", value: (feed) => feed.outbox_age_secs, format: format.seconds },
      { title: "Consumers", value: (feed) => feed.consumers, format: format.integer },
      {
        title: "Consumer lag",
        value: (feed) => (feed.consumers > 0 ? lagShare(feed) : null),
        format: format.percent,
        cell: (feed) =>
          feed.consumers > 0
            ? meter(lagShare(feed), `${format.seconds(feed.consumer_lag_secs)} of ${format.seconds(lagMax(feed))}`)
            : null,
      },
    ],
    details: (feed) =>
      facts({
        Retention: format.seconds(feed.ttl_secs),
        "Blocked streams": `${feed.blocked_streams} of ${feed.streams}`,
        Cause: feed.blocked_by && BLOCKERS[feed.blocked_by],
        "Recent error": feed.error,
        "Refusing writes": format.list(feed.full_nodes.map(format.node)),
        "Changes in outboxes": format.number(feed.outbox_changes),
        Published: format.number(feed.published),
        Delivered: format.number(feed.delivered),
        "Slowest consumer on": feed.consumer_node && nodeLink(feed.consumer_node),
        ...Object.fromEntries(feed.named_consumers.map((named) => [`Consumer ${named.name}`, describe(named)])),
      }),
  });
}
