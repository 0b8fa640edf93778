"""Reads a change feed from one node at a time, and resumes on another from the last page that was returned."""

import queue
import threading
import time
from collections.abc import Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from typing import Any, Literal, Self, TypedDict

import grpc

from ._decode import EPOCH, Decoder
from ._rpc import Endpoints, Link, message
from .events import Page

Start = Literal["now", "oldest", "initial_scan"] | datetime


class FeedOptions(TypedDict, total=False):
    """The options that feeds and named consumers share."""

    rows: bool
    columns: Sequence[str]
    stop_at_end: bool
    resolved_every: int


def changes_request(
    keyspace: str,
    table: str,
    start: Start,
    cursor: str | None,
    *,
    rows: bool = False,
    columns: Sequence[str] = (),
    stop_at_end: bool = False,
    resolved_every: int = 0,
) -> Any:
    if isinstance(columns, str):
        raise TypeError("columns must be a list of names, not a string")
    request = message("ChangesRequest")(
        keyspace=keyspace,
        table=table,
        rows=rows,
        columns=columns,
        stop_at_end=stop_at_end,
        resolved_interval_secs=resolved_every,
        wire_values=True,
    )
    if cursor is not None:
        request.cursor = cursor
    elif isinstance(start, datetime):
        request.time = (start.astimezone() - EPOCH) // timedelta(microseconds=1)
    elif start in ("oldest", "initial_scan"):
        getattr(request, start).SetInParent()
    elif start != "now":
        raise ValueError(f"start must be 'now', 'oldest', 'initial_scan' or a datetime, not {start!r}")
    return request


class _Call:
    """A `Changes` call. A thread reads its responses, because gRPC cannot wait for one with a timeout."""

    def __init__(self, responses: Any) -> None:
        self._responses = responses
        self._received: queue.Queue[Any] = queue.Queue()
        self._demand = threading.Semaphore(1)
        self.active_at = time.monotonic()
        self.decoder: Decoder | None = None
        threading.Thread(target=self._read, name="quorate-feed", daemon=True).start()

    def _read(self) -> None:
        try:
            while self._demand.acquire():
                self._received.put(next(self._responses))
        except StopIteration:
            self._received.put(ConnectionError("the node ended the stream"))
        except grpc.RpcError as error:
            self._received.put(error)

    def receive(self, timeout: float) -> Any:
        """Returns a response, an exception, or None after the timeout. At most one response is read ahead."""
        with suppress(queue.Empty):
            response = self._received.get(timeout=max(0, timeout))
            self.active_at = time.monotonic()
            self._demand.release()
            return response
        return None

    def close(self) -> None:
        self._responses.cancel()
        self._demand.release()


class Reader:
    """The position in a feed, and the call that reads from it."""

    def __init__(self, endpoints: Endpoints, request: Any) -> None:
        self._endpoints = endpoints
        self._request = request
        self._link = Link(endpoints)
        self._call: _Call | None = None
        self._has_started = False
        self.has_ended = False
        self.resolved = 0

    def poll(self, timeout: float) -> Page | None:
        """Returns the next page, or None after the timeout or a failure that can be retried."""
        if self._call is None:
            changes = self._link.channel().unary_stream(
                "/quorate.v1.Quorate/Changes",
                type(self._request).SerializeToString,
                message("ChangesResponse").FromString,
            )
            self._call = _Call(changes(self._request, metadata=self._endpoints.metadata()))
        call = self._call
        silence_left = call.active_at + self._endpoints.heartbeat_timeout - time.monotonic()
        response = call.receive(min(timeout, silence_left))
        if response is None:
            if timeout < silence_left:
                return None
            response = TimeoutError(f"the node sent no page for {self._endpoints.heartbeat_timeout} s")
        if isinstance(response, Exception):
            self.disconnect()
            self._link.failed(response)
            return None
        is_resuming = self._has_started and call.decoder is None
        # A new call can begin with a lower time.
        resolved = max(self.resolved, response.resolved)
        try:
            if response.HasField("schema") or call.decoder is None:
                call.decoder = Decoder(response.schema)
            page = call.decoder.page(response, resolved)
        except BaseException:
            # Reading on in this call would skip the page.
            self.disconnect()
            raise
        # A node sends its first page even if it cannot read the log. Counting that as progress would hide an outage.
        if is_resuming and not page.events and not response.last:
            return None
        self._link.succeeded()
        self._request.cursor = page.cursor
        self._has_started = True
        self.resolved = resolved
        if response.last:
            self.close()
        return page

    def disconnect(self) -> None:
        if self._call is not None:
            self._call.close()
            self._call = None
        self._link.close()

    def close(self) -> None:
        self.has_ended = True
        self.disconnect()


class Feed:
    """An iterator over the pages of a change feed, which neither skips nor repeats an event. Close it after use."""

    def __init__(self, reader: Reader) -> None:
        self._reader = reader
        self._first: Page | None = None
        # The first page fixes the position, so that a write after `changes` has returned is never missed.
        self._first = next(self)

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Page:
        page, self._first = self._first, None
        while page is None:
            if self._reader.has_ended:
                raise StopIteration
            page = self._reader.poll(1)
        return page

    def close(self) -> None:
        self._first = None
        self._reader.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __del__(self) -> None:
        self.close()
