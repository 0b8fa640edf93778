// Runs statements through the manual's executeOnce. tests/drivers/manual/retries.rs describes input and output.
'use strict';

const readline = require('node:readline');
const { WriteError, executeOnce } = require('execute-once');
const { connect } = require('./common');

async function answer(client, cql, values) {
  let isRetried = false;
  const observed = {
    execute(query, parameters, options) {
      isRetried = 'quorate-operation-repeated' in options.customPayload;
      return client.execute(query, parameters, options);
    },
  };
  try {
    const result = await executeOnce(observed, cql, values);
    return [result.wasApplied(), isRetried, result.first().values().at(-1)];
  } catch (error) {
    return [error instanceof WriteError ? error.outcome : 'unexpected', false, error.message.replaceAll('\n', ' ')];
  }
}

async function main(host) {
  const client = await connect(host);
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const [id, cql, ...values] = line.split('\t');
    answer(client, cql, values.map(Number)).then(fields => console.log([id, ...fields].join('\t')));
  }
  await client.shutdown();
}

main(process.argv[2]);
