"""Executes statements through a session of the Cassandra driver."""

# mypy: disable-error-code="import-not-found, import-untyped"

import copy
import itertools
import random
import re
import struct
import threading
import time
import uuid
from collections import OrderedDict
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import timedelta
from typing import Any, NamedTuple, Self, Unpack

import grpc
from cassandra import ConsistencyLevel, DriverException, InvalidRequest, RequestValidationException
from cassandra.auth import PlainTextAuthProvider
from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile, NoHostAvailable
from cassandra.connection import ConnectionException
from cassandra.policies import DCAwareRoundRobinPolicy, FallthroughRetryPolicy, TokenAwarePolicy
from cassandra.protocol import ErrorMessage
from cassandra.query import BoundStatement, SimpleStatement

from ._retries import Attempts, Mode, classify, parse_error
from ._rpc import Endpoints, backoff
from .consumer import Member
from .errors import Outcome, RequestError
from .feed import Feed, FeedOptions, Reader, Start, changes_request
from .receipt import Receipt, parse_receipt

Values = Sequence[Any] | Mapping[str, Any]

_DRIVER_ERRORS = (DriverException, NoHostAvailable, ConnectionException, ErrorMessage, OSError)
_PREPARED_MAX = 1000


class Result:
    """The result of a statement. Iterating over it yields the driver's rows, and fetches further pages."""

    def __init__(self, response: Any, fetch: Callable[[bytes], Result]) -> None:
        payload = response.response_future.custom_payload or {}
        self._fetch = fetch
        self._paging_state: bytes | None = response.paging_state
        self.current_rows: list[Any] = list(response.current_rows)
        """The rows of this page."""
        self.receipt: Receipt | None = parse_receipt(payload)
        """The receipt of this page, if one was requested."""
        self.applied: bool = True
        """Whether the condition of a transaction or an LWT held. It is true for other statements."""
        if "quorate-applied" in payload:
            self.applied = payload["quorate-applied"] == b"true"
        elif self.current_rows and response.column_names[0] == "[applied]":
            row = self.current_rows[0]
            self.applied = row["[applied]"] if isinstance(row, Mapping) else row[0]

    def pages(self) -> Iterator[Result]:
        """Yields this page and the following ones, each with its own receipt."""
        page = self
        yield page
        while page._paging_state:
            page = page._fetch(page._paging_state)
            yield page

    def __iter__(self) -> Iterator[Any]:
        return (row for page in self.pages() for row in page.current_rows)

    def one(self) -> Any:
        """Returns the first row, or None."""
        return next(iter(self), None)


class _Statements:
    """The method that a client and its sessions share."""

    _client: Client

    def execute(
        self,
        cql: str,
        values: Values = (),
        *,
        consistency: int | None = None,
        serial_consistency: int | None = None,
        max_staleness: timedelta | None = None,
        receipt: bool = False,
        idempotent: bool = False,
        key: uuid.UUID | None = None,
        page_size: int | None = None,
    ) -> Result:
        """Prepares and executes a statement with `?` or `:name` markers, and retries it as far as that is safe.

        Transactions, LWTs and counter updates get an idempotency key, unless `key` gives one. Another write is
        repeated after an unknown outcome only if it is `idempotent`. Raises `RequestError`.
        """
        if not isinstance(key, uuid.UUID | None):
            raise TypeError("key must be a UUID from new_key(); convert a stored one with uuid.UUID(text)")
        client = self._client
        prepared, mode, _ = client._prepare(cql)
        statement = _Statement(prepared, retry_policy=FallthroughRetryPolicy()).bind(values)
        statement.consistency_level = consistency
        statement.serial_consistency_level = serial_consistency
        if page_size is not None:
            statement.fetch_size = page_size
        if key is not None:
            mode = Mode.KEYED
        elif idempotent and mode is Mode.ONCE:
            mode = Mode.IDEMPOTENT
            statement.timestamp = client.driver.cluster.timestamp_generator()
        payload = {"quorate-receipt": b""} if receipt else {}
        if max_staleness is not None:
            payload["quorate-max-staleness"] = b"%dms" % (max_staleness // timedelta(milliseconds=1))

        def fetch(paging_state: bytes | None) -> Result:
            return Result(self._send(statement, Attempts(mode, key), payload, paging_state), fetch)

        return fetch(None)

    def _send(self, statement: Any, attempts: Attempts, payload: dict[str, bytes], paging_state: bytes | None) -> Any:
        return self._client._retry(statement, attempts, payload, paging_state)


class _Prepared(NamedTuple):
    statement: Any
    mode: Mode
    schema: list[Any]


class _Statement(BoundStatement):  # type: ignore[misc]
    timestamp: int | None = None


def _keep_timestamp(future: Any) -> None:
    """Gives each attempt the same timestamp, so that a retry cannot overwrite a later write."""
    if isinstance(future.query, _Statement) and future.query.timestamp is not None:
        future.message.timestamp = future.query.timestamp


def _is_codec_error(error: BaseException | None) -> bool:
    """Returns whether the driver could not encode the request or decode the response, which no retry would change."""
    if isinstance(error, NoHostAvailable):
        return any(isinstance(cause, TypeError | struct.error) for cause in error.errors.values())
    # The driver also closes the connection, so retries would disconnect the client from every node.
    return type(error) is DriverException


class Client(_Statements):
    """Adds Quorate's features to a session of the Cassandra driver. Threads can share it.

    Feeds use gRPC, at `grpc_port` of the driver's nodes or else at `grpc_addresses`. `authorization` returns the
    value of that header for each call, and defaults to the driver's role and password.
    """

    def __init__(
        self,
        driver: Any,
        *,
        retry_timeout: float = 60,
        grpc_port: int = 9160,
        grpc_addresses: Sequence[str] = (),
        grpc_credentials: grpc.ChannelCredentials | None = None,
        authorization: Callable[[], str] | None = None,
    ) -> None:
        self.driver = driver
        """The driver's `Session`."""
        self.retry_timeout = retry_timeout
        """The seconds after which a request or a feed is no longer retried."""
        self._client = self
        self._grpc_port = grpc_port
        self._grpc_addresses = list(grpc_addresses)
        self._grpc_credentials = grpc_credentials
        self._authorization = authorization
        self._prepared: OrderedDict[tuple[str | None, str], _Prepared] = OrderedDict()
        self._prepared_lock = threading.Lock()
        with suppress(ValueError):
            driver.remove_request_init_listener(_keep_timestamp)
        driver.add_request_init_listener(_keep_timestamp)

    def session(self, token: bytes = b"") -> Session:
        """Starts a session with read-your-writes and monotonic reads, or resumes one from its token."""
        return Session(self, token)

    def settle(self, ticket: str) -> bool:
        """Decides the attempt that returned this ticket, and returns whether it was applied."""
        if not re.fullmatch(r"0x[0-9a-fA-F]+", ticket):
            raise ValueError("a ticket consists of 0x and hexadecimal digits")
        statement = SimpleStatement(f"SETTLE {ticket}", retry_policy=FallthroughRetryPolicy())
        try:
            return bool(self._retry(statement, Attempts(Mode.READ, None), {}, None).was_applied)
        except RequestError as error:
            # The failure of SETTLE says nothing about the write.
            error.outcome, error.ticket = Outcome.INDETERMINATE, ticket
            raise

    def changes(
        self,
        keyspace: str,
        table: str,
        *,
        start: Start = "now",
        cursor: str | None = None,
        streams: Sequence[int] = (),
        heartbeat_timeout: float = 20,
        **options: Unpack[FeedOptions],
    ) -> Feed:
        """Opens a table's change feed at `cursor`, or else at `start`. Raises `FeedError`."""
        if isinstance(streams, str):
            raise TypeError("streams must be a list of numbers, not a string")
        request = changes_request(keyspace, table, start, cursor, **options)
        request.streams.extend(streams)
        return Feed(Reader(self._endpoints(heartbeat_timeout), request))

    def join(
        self,
        keyspace: str,
        table: str,
        consumer: str,
        *,
        start: Start = "now",
        cursor: str | None = None,
        lease: int = 30,
        exclusive: bool = False,
        heartbeat_timeout: float = 20,
        **options: Unpack[FeedOptions],
    ) -> Member:
        """Joins a named consumer. `cursor` and `start` apply only if that creates it. Raises `FeedError`."""
        request = changes_request(keyspace, table, start, cursor, **options)
        request.consumer = consumer
        return Member(self._endpoints(heartbeat_timeout), request, lease, exclusive)

    def close(self) -> None:
        """Shuts down the driver's cluster."""
        self.driver.cluster.shutdown()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _endpoints(self, heartbeat_timeout: float) -> Endpoints:
        cluster = self.driver.cluster
        if (cluster.ssl_context or cluster.ssl_options) and self._grpc_credentials is None:
            raise ValueError("the driver uses TLS, so feeds need grpc_credentials")
        authorization = self._authorization
        if authorization is None and isinstance(login := cluster.auth_provider, PlainTextAuthProvider):
            authorization = Endpoints.basic(login.username, login.password)

        def addresses() -> list[str]:
            hosts = self._connected_hosts() or cluster.metadata.all_hosts()
            names = (f"[{host.address}]" if ":" in host.address else host.address for host in hosts)
            return self._grpc_addresses or sorted(f"{name}:{self._grpc_port}" for name in names)

        return Endpoints(addresses, self._grpc_credentials, authorization, heartbeat_timeout, self.retry_timeout)

    def _connected_hosts(self) -> list[Any]:
        return [pool.host for pool in list(self.driver.get_pools()) if not pool.is_shutdown]

    def _schema_of(self, statement: Any) -> list[Any]:
        """Returns the driver's objects for the tables and types of the markers. A schema change replaces them."""
        schema = []
        markers = statement.column_metadata or []
        for name, table in dict.fromkeys((marker.keyspace_name, marker.table_name) for marker in markers):
            if keyspace := self.driver.cluster.metadata.keyspaces.get(name):
                schema += [keyspace.tables.get(table) or keyspace.views.get(table), *keyspace.user_types.values()]
        return schema

    def _prepare(self, cql: str) -> _Prepared:
        text = (self.driver.keyspace, cql)
        prepared = self._prepared.get(text)
        # The driver never updates the types of markers, and a node would misread values that have the old types.
        if prepared is None or prepared.schema != self._schema_of(prepared.statement):
            prepared = self._prepare_uncached(cql)
        with self._prepared_lock:
            self._prepared[text] = prepared
            self._prepared.move_to_end(text)
            if len(self._prepared) > _PREPARED_MAX:
                self._prepared.popitem(last=False)
        return prepared

    def _prepare_uncached(self, cql: str) -> _Prepared:
        deadline = time.monotonic() + self.retry_timeout
        pauses = backoff()
        while True:
            try:
                prepared = self.driver.prepare(cql)
                break
            except _DRIVER_ERRORS as cause:
                # The driver returns a syntax error as a protocol message.
                is_refused = isinstance(cause, RequestValidationException) or getattr(cause, "code", 0) >= 0x2000
                if is_refused or self.driver.is_shutdown or time.monotonic() >= deadline:
                    error = RequestError(str(cause), Outcome.FAILED)
                    error.kind = "Invalid" if is_refused else None
                    raise error from cause
            time.sleep(next(pauses))
        columns = []
        for marker in (prepared.column_metadata or [])[:1]:
            with suppress(KeyError):
                table = self.driver.cluster.metadata.keyspaces[marker.keyspace_name].tables[marker.table_name]
                columns = list(table.columns.values())
        mode = classify(cql, any(column.cql_type == "counter" for column in columns))
        return _Prepared(prepared, mode, self._schema_of(prepared))

    def _retry(self, statement: Any, attempts: Attempts, payload: dict[str, bytes], paging_state: bytes | None) -> Any:
        deadline = time.monotonic() + self.retry_timeout
        pauses = backoff()
        rotation = itertools.count(random.randrange(1 << 16))
        host = None
        while True:
            # The driver merges each payload into the statement's own, which would keep the mark of the first attempt.
            attempt = copy.copy(statement)
            attempt.custom_payload = payload | attempts.payload()
            future = self.driver.execute_async(attempt, paging_state=paging_state, host=host)
            try:
                return future.result()
            except _DRIVER_ERRORS as cause:
                is_answer = isinstance(cause, InvalidRequest)
                error = parse_error(str(cause), attempts.is_in_doubt) if is_answer else RequestError(str(cause))
                error.__cause__ = cause
                if error.kind is not None:
                    error.receipt = parse_receipt(future.custom_payload or {})
                elif isinstance(cause, NoHostAvailable) and not future.attempted_hosts and not attempts.is_in_doubt:
                    error.outcome = Outcome.FAILED
            should_retry = attempts.should_retry(error) and not _is_codec_error(error.__cause__)
            if attempts.mode is Mode.ONCE and error.outcome is Outcome.INDETERMINATE and error.ticket:
                # A write to a transactional table. Only this attempt is in doubt, so its ticket decides.
                with suppress(RequestError):
                    error.outcome = Outcome.APPLIED if self.settle(error.ticket) else Outcome.FAILED
                    should_retry = attempts.should_retry(error)
            if not should_retry or self.driver.is_shutdown or time.monotonic() >= deadline:
                raise error
            time.sleep(next(pauses))
            # The driver would choose the same replica again, even if it hangs.
            tried = future.attempted_hosts
            others = [other for other in self._connected_hosts() if other not in tried]
            others = [other for other in others if not tried or other.datacenter == tried[0].datacenter]
            host = others[next(rotation) % len(others)] if others else None


class Session(_Statements):
    """A sequence of requests with read-your-writes and monotonic reads. They run one at a time."""

    def __init__(self, client: Client, token: bytes) -> None:
        self._client = client
        self._lock = threading.Lock()
        self.token = token
        """The state of the session, with which another process can resume it."""

    def _send(self, statement: Any, attempts: Attempts, payload: dict[str, bytes], paging_state: bytes | None) -> Any:
        with self._lock:
            response = super()._send(statement, attempts, payload | {"quorate-session": self.token}, paging_state)
            self.token = (response.response_future.custom_payload or {}).get("quorate-session") or self.token
            return response


def connect(
    hosts: Sequence[str] = ("127.0.0.1",),
    keyspace: str | None = None,
    *,
    datacenter: str = "",
    request_timeout: float = 10,
    cluster_options: Mapping[str, Any] | None = None,
    **client_options: Any,
) -> Client:
    """Connects with token-aware routing and LOCAL_QUORUM. `cluster_options` go to the driver's `Cluster`."""
    profile = ExecutionProfile(
        load_balancing_policy=TokenAwarePolicy(DCAwareRoundRobinPolicy(local_dc=datacenter)),
        consistency_level=ConsistencyLevel.LOCAL_QUORUM,
        retry_policy=FallthroughRetryPolicy(),
        request_timeout=request_timeout,
    )
    # A node that lacks a statement asks for it, whereas preparing on all nodes would wait for one that hangs.
    defaults = {"execution_profiles": {EXEC_PROFILE_DEFAULT: profile}, "prepare_on_all_hosts": False}
    defaults["protocol_version"] = 5
    cluster = Cluster([hosts] if isinstance(hosts, str) else list(hosts), **defaults | dict(cluster_options or {}))
    try:
        return Client(cluster.connect(keyspace, wait_for_all_pools=True), **client_options)
    except BaseException:
        cluster.shutdown()
        raise
