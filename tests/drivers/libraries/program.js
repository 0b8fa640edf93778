// The tasks of scenarios.py, with the recipes in examples/drivers/node.

const { Client, types } = require('cassandra-driver');
const { createInterface } = require('node:readline');
const { Session, readWithin, receiptOf } = require('../../../examples/drivers/node/consistency');
const { executeOnce } = require('../../../examples/drivers/node/execute-once');
const { follow } = require('../../../examples/drivers/node/feed');

const { env } = process;
const answer = (...fields) => console.log(['=', ...fields].join(' '));
const client = new Client({
  contactPoints: [env.QUORATE_DEV_HOST],
  localDataCenter: 'dc1',
  protocolOptions: { port: Number(env.QUORATE_DEV_NATIVE_PORT) },
  socketOptions: { readTimeout: 2000 },
});

const tasks = {
  async transfer() {
    await client.connect();
    for await (const line of createInterface({ input: process.stdin })) {
      const [payer, amount] = line.split(' ').map(Number);
      executeOnce(client, env.QTEST_TRANSFER, [payer, amount, payer, payer + 100]).then(
        (result) => answer(payer, result.wasApplied()),
        (error) => answer(payer, error.outcome),
      );
    }
  },
  async session() {
    const session = new Session(client);
    const options = { consistency: types.consistencies.one, customPayload: { 'quorate-receipt': Buffer.alloc(0) } };
    for (let value = 1; value <= 20; value++) {
      await session.execute(env.QTEST_WRITE, [value], options);
      const own = await session.execute(env.QTEST_READ, [], options);
      const bounded = await readWithin(client, 1000, env.QTEST_READ, []);
      answer(own.first().value, ...[own, bounded].flatMap((result) => receiptOf(result).guarantees.map((g) => g.name)));
    }
  },
  async follow() {
    for await (const page of follow('bank.accounts', env.QTEST_CURSOR, ['--from=oldest', '--request-timeout=6'])) {
      const changes = page.events.filter((event) => event.type === 'change');
      answer(page.cursor, ...changes.map((change) => `${change.key.id}:${change.rows[0].cells.balance.value}`));
    }
  },
};
tasks[env.QTEST_TASK]();
