// Receipts, session tokens and staleness bounds in custom payloads.
'use strict';

const { policies, types } = require('cassandra-driver');
const { inspect } = require('node:util');
const { expect } = require('./common');

const INSERT = "INSERT INTO single.keys (k, v) VALUES (0, 'v')";

async function receipts(client) {
  const send = (cql, consistency, token) =>
    client.execute(cql, [], {
      consistency,
      retry: new policies.retry.FallthroughRetryPolicy(),
      customPayload: {
        'quorate-receipt': Buffer.alloc(0),
        'quorate-session': token,
        'quorate-max-staleness': Buffer.from('200ms'),
      },
    });

  const error = await send(INSERT, types.consistencies.two, Buffer.alloc(0)).catch(error => error);
  expect(error.code, types.responseErrorCodes.unavailableException, 'the error code');
  // If a newer driver exposes it, update the table in docs/develop/drivers.md.
  expect(inspect(error, { depth: 5 }).includes('quorate-receipt'), false, 'whether an error has its payload');

  const written = await send(INSERT, types.consistencies.one, Buffer.alloc(0));
  const token = written.info.customPayload['quorate-session'];
  expect(token.length > 0, true, 'whether there is a token');
  const read = await send('SELECT v FROM single.keys WHERE k = 0', types.consistencies.one, token);
  const names = JSON.parse(read.info.customPayload['quorate-receipt']).guarantees.map(one => one.name);
  for (const name of ['read_your_writes', 'bounded_staleness']) {
    expect(names.includes(name), true, `whether ${name} is in ${names}`);
  }
  console.log('receipts: of a bounded read in a session');
}

module.exports = { receipts };
