"""Runs episodes on one server, and returns its answers in a form that can be compared."""

import time

from client import Client, ServerError
from roles import BODY, PASSWORD
from statements import TTL_STEP
from tables import KEYSPACE, REPLICATION

SUPERUSER = ("cassandra", "cassandra")
UNPREPARED = 0x2500
WAIT_SECONDS_MAX = 120


def normalized(column, value):
    """Returns a value as hexadecimal digits, without what depends on the clock."""
    if value is not None and column.startswith("ttl("):
        return f"{-(int.from_bytes(value) // -TTL_STEP)} steps"
    if value is not None and column.startswith("writetime(") and int.from_bytes(value) > 10**12:
        return "now"
    return None if value is None else value.hex()


def retries(subject):
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while time.monotonic() < deadline:
        yield
        time.sleep(0.02)
    raise TimeoutError(str(subject))


class Server:
    def __init__(self, host, function_body):
        self.host = host
        self.function_body = function_body
        self.clients = {}
        # Both servers create the superuser shortly after they start to listen.
        for _ in retries(f"the superuser's login to {host}"):
            try:
                self.superuser = Client(host, login=SUPERUSER)
                break
            except ServerError:
                continue

    def answers(self, setup, episodes):
        self.superuser.query(f"DROP KEYSPACE IF EXISTS {KEYSPACE}")
        self.superuser.query(f"CREATE KEYSPACE {KEYSPACE} WITH {REPLICATION} AND durable_writes = false")
        self.superuser.query(f"USE {KEYSPACE}")
        for text in setup:
            self.superuser.query(text.replace(BODY, self.function_body))
        return [self.episode(requests) for requests in episodes]

    def episode(self, requests):
        answers = [self.answer(request) for request in requests]
        while self.clients:
            self.clients.popitem()[1].close()
        return answers

    def client(self, role):
        if role and role not in self.clients:
            self.clients[role] = Client(self.host, login=(role, PASSWORD))
            self.clients[role].query(f"USE {KEYSPACE}")
        return self.clients.get(role, self.superuser)

    def answer(self, request):
        """Like a driver, it prepares a statement again if the server has evicted it."""
        for _ in retries(request):
            result = self.attempt(self.client(request.role), request)
            if result.get("error") != UNPREPARED and (result.get("rows") or not request.awaits_row):
                break
        return result

    def attempt(self, client, request):
        text, values = request.statements[0]
        markers = None
        try:
            if values is None:
                columns, rows = client.query(text.replace(BODY, self.function_body), request.page_size)
            else:
                identifiers, markers = zip(*(client.prepare(text) for text, _ in request.statements), strict=True)
                data = [[data for _, data in values] for _, values in request.statements]
                if request.batch_kind is None:
                    columns, rows = client.execute(identifiers[0], data[0], request.page_size)
                else:
                    columns, rows = client.batch(request.batch_kind, list(zip(identifiers, data, strict=True)))
        except ServerError as error:
            return {"markers": markers, "error": error.code, "message": str(error)}
        rows = [[normalized(name, value) for (name, _), value in zip(columns, row, strict=True)] for row in rows]
        return {"markers": markers and list(markers), "columns": columns, "rows": rows}
