// Transactions across partitions, as text and prepared.
'use strict';

const { PREPARED, expect } = require('./common');

const transfer = amount => `BEGIN TRANSACTION
  LET payer = (SELECT balance FROM driver.accounts WHERE id = 1);
  SELECT payer.balance;
  IF payer.balance >= ${amount} THEN
    UPDATE driver.accounts SET balance -= ${amount} WHERE id = 1;
    UPDATE driver.accounts SET balance += ${amount} WHERE id = 2;
  END IF
  COMMIT TRANSACTION`;

function check(result, balanceBefore, isApplied) {
  expect(result.first()['payer.balance'], balanceBefore, "the payer's balance before the transfer");
  expect(String(result.info.customPayload['quorate-applied']), String(isApplied), 'whether the condition held');
}

async function transactions(client) {
  await client.execute("CREATE TABLE driver.accounts (id int PRIMARY KEY, balance int) WITH transactional_mode = 'full'");
  await client.execute('UPDATE driver.accounts SET balance = 100 WHERE id IN (1, 2)');
  check(await client.execute(transfer(10)), 100, true);
  check(await client.execute(transfer('?'), [20, 20, 20], PREPARED), 90, true);
  check(await client.execute(transfer('?'), [71, 71, 71], PREPARED), 70, false);
  const payee = await client.execute('SELECT balance FROM driver.accounts WHERE id = 2');
  expect(payee.first().balance, 130, "the payee's balance");
  console.log('transactions: as text and prepared');
}

module.exports = { transactions };
