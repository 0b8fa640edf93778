"""Transactions across partitions, as text and prepared."""

from common import expect, say

TRANSFER = """
BEGIN TRANSACTION
  LET payer = (SELECT balance FROM shop.accounts WHERE id = {payer});
  SELECT payer.balance;
  IF payer.balance >= {amount} THEN
    UPDATE shop.accounts SET balance -= {amount} WHERE id = {payer};
    UPDATE shop.accounts SET balance += {amount} WHERE id = {payee};
  END IF
COMMIT TRANSACTION
"""
BALANCES = "BEGIN TRANSACTION SELECT id, balance FROM shop.accounts WHERE id IN (1, 2); COMMIT TRANSACTION"


def transactions(session):
    session.execute("CREATE TABLE shop.accounts (id int PRIMARY KEY, balance int) WITH transactional_mode = 'full'")
    for account in (1, 2):
        session.execute("INSERT INTO shop.accounts (id, balance) VALUES (%s, 100)", (account,))

    def check(future, balance_before, applied):
        expect(future.result().one()[0], balance_before, "the payer's balance before the transfer")
        # Protocol version 3 has no payloads.
        if session.cluster.protocol_version >= 4:
            expect(future.custom_payload["quorate-applied"], applied, "whether the condition held")

    check(session.execute_async(TRANSFER.format(payer=1, payee=2, amount=10)), 100, b"true")
    positional = session.prepare(TRANSFER.format(payer="?", payee="?", amount="?"))
    check(session.execute_async(positional, (1, 20, 20, 1, 20, 2)), 90, b"true")
    named = session.prepare(TRANSFER.format(payer=":payer", payee=":payee", amount=":amount"))
    check(session.execute_async(named, {"payer": 1, "payee": 2, "amount": 30}), 70, b"true")
    check(session.execute_async(named, {"payer": 1, "payee": 2, "amount": 41}), 40, b"false")
    for statement in (BALANCES, session.prepare(BALANCES)):
        expect(dict(session.execute(statement).all()), {1: 40, 2: 160}, "the balances")
    say("transactions: as text, and prepared with positional and named markers")
