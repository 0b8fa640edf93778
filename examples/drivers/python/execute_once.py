"""Retries a write with an idempotency key until its outcome is known. See docs/develop/retries.md."""

# mypy: disable-error-code="import-not-found"

import re
import time
import uuid
from typing import Any

from cassandra import InvalidRequest
from cassandra.cluster import ResultSet, Session
from cassandra.policies import FallthroughRetryPolicy
from cassandra.query import PreparedStatement


class WriteError(Exception):
    def __init__(self, outcome: str, error: Exception) -> None:
        super().__init__(str(error))
        self.outcome = outcome  # "failed", "applied" or "indeterminate"


def execute_once(session: Session, prepared: PreparedStatement, values: Any) -> ResultSet:
    statement = prepared.bind(values)
    statement.retry_policy = FallthroughRetryPolicy()
    statement.is_idempotent = False
    key = uuid.uuid1().bytes
    mark = "quorate-operation-first"
    deadline = time.monotonic() + 60
    while True:
        payload = {"quorate-operation": key, "quorate-outcome": b"", mark: b""}
        try:
            return session.execute(statement, custom_payload=payload)
        except Exception as error:
            message = str(error) if isinstance(error, InvalidRequest) else ""
            codes = re.findall(r"\[outcome=(\w+)", message)
            if codes and codes[-1] in ("failed", "applied"):
                raise WriteError(codes[-1], error) from error
            if time.monotonic() > deadline:
                raise WriteError("indeterminate", error) from error
        mark = "quorate-operation-repeated"
        time.sleep(0.1)
