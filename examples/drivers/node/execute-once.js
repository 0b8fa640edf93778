// Retries a write with an idempotency key until its outcome is known. See docs/develop/retries.md.

const { errors, policies, types } = require('cassandra-driver');
const { setTimeout: sleep } = require('node:timers/promises');

class WriteError extends Error {
  /**
   * @param {string} outcome
   * @param {Error} cause
   */
  constructor(outcome, cause) {
    super(cause.message, { cause });
    this.outcome = outcome; // 'failed', 'applied' or 'indeterminate'
  }
}

/**
 * @param {any} client A connected `Client`.
 * @param {string} cql
 * @param {unknown[] | object} values
 */
async function executeOnce(client, cql, values) {
  const options = { prepare: true, isIdempotent: false, retry: new policies.retry.FallthroughRetryPolicy() };
  const key = types.TimeUuid.now().getBuffer();
  const empty = Buffer.alloc(0);
  let mark = 'quorate-operation-first';
  const deadline = performance.now() + 60_000;
  for (;;) {
    const customPayload = { 'quorate-operation': key, 'quorate-outcome': empty, [mark]: empty };
    try {
      return await client.execute(cql, values, { ...options, customPayload });
    } catch (/** @type {any} */ error) {
      const message = error instanceof errors.ResponseError ? error.message : '';
      const outcome = [...message.matchAll(/\[outcome=(\w+)/g)].at(-1)?.[1];
      if (outcome === 'failed' || outcome === 'applied') {
        throw new WriteError(outcome, error);
      }
      if (performance.now() > deadline) {
        throw new WriteError('indeterminate', error);
      }
    }
    mark = 'quorate-operation-repeated';
    await sleep(100);
  }
}

module.exports = { WriteError, executeOnce };
