// Writes and reads a row of the tutorial's table. See docs/develop/drivers.md.

const cassandra = require('cassandra-driver');

const options = {
  contactPoints: ['127.0.0.1'],
  localDataCenter: 'dc1',
  queryOptions: { consistency: cassandra.types.consistencies.localQuorum },
};

async function main() {
  const client = new cassandra.Client(options);
  const idempotent = { prepare: true, isIdempotent: true };
  try {
    const insert = 'INSERT INTO shop.carts (user, item, quantity) VALUES (?, ?, ?)';
    await client.execute(insert, ['ada', 'tea', 2], idempotent);

    const select = 'SELECT item, quantity FROM shop.carts WHERE user = ?';
    for await (const row of await client.execute(select, ['ada'], idempotent)) {
      console.log(row.item, row.quantity);
    }
  } finally {
    await client.shutdown();
  }
}

main();
