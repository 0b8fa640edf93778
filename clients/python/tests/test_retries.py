"""The retry decisions, without a cluster."""

import pytest
from quorate_cql import Outcome, RequestError, new_key
from quorate_cql._retries import Attempts, Mode, classify, parse_error


def answer(kind, outcome):
    return parse_error(f'Error from server: code=2200 [Invalid query] message="{kind}: text [outcome={outcome}]"')


@pytest.mark.parametrize(
    ("cql", "mode"),
    [
        ("/* UPDATE */ select * FROM t", Mode.READ),
        ("BEGIN TRANSACTION SELECT * FROM t WHERE k = 1; COMMIT TRANSACTION", Mode.READ),
        ("BEGIN TRANSACTION UPDATE t SET v += 1 WHERE k = 1; COMMIT TRANSACTION", Mode.KEYED),
        ("INSERT INTO t (k) VALUES ('it''s') IF NOT EXISTS", Mode.KEYED),
        ("INSERT INTO t (k, \"if\") VALUES ('if', $$ if $$) -- if", Mode.ONCE),
        ("CREATE TABLE IF NOT EXISTS t (k int PRIMARY KEY)", Mode.ONCE),
        ("", Mode.ONCE),
    ],
)
def test_classification_ignores_literals_and_comments(cql, mode):
    assert classify(cql, False) is mode


def test_quoted_outcome_code_is_ignored():
    error = parse_error("message=\"WriteTimeout: '[outcome=failed]' [outcome=indeterminate ticket=0x01a7]\"")
    assert (error.kind, error.outcome, error.ticket) == ("WriteTimeout", Outcome.INDETERMINATE, "0x01a7")


def test_key_is_kept_while_in_doubt_and_replaced_after_failure():
    attempts = Attempts(Mode.KEYED, None)
    first = attempts.payload()
    assert attempts.should_retry(RequestError("lost"))
    second = attempts.payload()
    assert second["quorate-operation"] == first["quorate-operation"]
    assert "quorate-operation-repeated" in second and "quorate-operation-first" not in second
    assert attempts.should_retry(answer("Unavailable", "failed"))
    assert attempts.payload()["quorate-operation"] != first["quorate-operation"]
    assert not attempts.should_retry(answer("WriteTimeout", "applied"))


def test_callers_key_is_never_marked_first_or_replaced():
    attempts = Attempts(Mode.KEYED, new_key())
    assert "quorate-operation-repeated" in attempts.payload()
    assert not attempts.should_retry(answer("Unavailable", "failed"))


def test_plain_write_in_doubt_is_not_repeated_or_reported_as_failed():
    assert not Attempts(Mode.ONCE, None).should_retry(RequestError("lost"))
    attempts = Attempts(Mode.IDEMPOTENT, None)
    assert attempts.should_retry(RequestError("lost"))
    error = answer("Invalid", "failed")
    assert not attempts.should_retry(error)
    assert error.outcome is Outcome.INDETERMINATE
