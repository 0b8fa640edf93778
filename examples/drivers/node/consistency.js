// Receipts, sessions and bounded reads. See docs/reference/receipts.md.

const { types } = require('cassandra-driver');

/**
 * @typedef {{name: string, scope: string?, datacenter: string?, staleness_micros: number?}} Guarantee
 * @typedef {{outcome: string, guarantees: Guarantee[], flags: string[]}} Receipt
 */

/**
 * Returns the receipt of a request whose custom payload had the key `quorate-receipt`.
 * @param {any} result
 * @returns {Receipt?}
 */
function receiptOf(result) {
  return JSON.parse(result.info.customPayload?.['quorate-receipt']?.toString() ?? 'null');
}

/**
 * Reads from as few replicas as can prove to have every write that is older than the bound.
 * @param {any} client
 * @param {number} milliseconds
 * @param {string} cql
 * @param {unknown[] | object} values
 */
function readWithin(client, milliseconds, cql, values) {
  const bound = Buffer.from(`${milliseconds}ms`);
  const customPayload = { 'quorate-max-staleness': bound, 'quorate-receipt': Buffer.alloc(0) };
  const consistency = types.consistencies.localOne;
  return client.execute(cql, values, { prepare: true, isIdempotent: true, consistency, customPayload });
}

/** Gives read-your-writes and monotonic reads. Await each request before the next, and fetch pages with `pageState`. */
class Session {
  /** @param {any} client */
  constructor(client, token = Buffer.alloc(0)) {
    this.client = client;
    this.token = token;
  }

  /**
   * @param {string} cql
   * @param {unknown[] | object} values
   * @param {Record<string, any>} options The driver's query options.
   */
  async execute(cql, values, options = {}) {
    const customPayload = { ...options.customPayload, 'quorate-session': this.token };
    const result = await this.client.execute(cql, values, { prepare: true, ...options, customPayload });
    this.token = result.info.customPayload?.['quorate-session'] ?? this.token;
    return result;
  }
}

module.exports = { Session, readWithin, receiptOf };
