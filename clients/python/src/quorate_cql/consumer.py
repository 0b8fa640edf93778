"""A member of a named consumer. It reads the streams that the cluster assigns to it, and syncs between pages."""

import copy
import time
import uuid
from dataclasses import replace
from typing import Any, Self

import grpc

from ._decode import time_of
from ._rpc import Endpoints, Link, log, message
from .errors import FeedError, FeedReason
from .events import Page
from .feed import Reader

_SYNC_INTERVAL = 1
# The number of silent nodes that a sync can try within one lease.
_ATTEMPTS_PER_LEASE = 4


class Member:
    """An iterator over the pages of this member's streams. Close it after use.

    A page counts as processed when the next one is requested, or at `acknowledge`, so each event is processed at
    least once. No thread renews the lease: a member that hangs loses its streams, and later joins again.
    """

    def __init__(self, endpoints: Endpoints, changes: Any, lease: int, exclusive: bool) -> None:
        if not 5 <= lease <= 3600:
            raise ValueError("the lease must be from 5 to 3600 seconds")
        self._endpoints = endpoints
        self._changes = changes
        self._link = Link(endpoints)
        kind = changes.WhichOneof("start")
        self._request = message("SyncConsumerRequest")(
            keyspace=changes.keyspace,
            table=changes.table,
            consumer=changes.consumer,
            member=str(uuid.uuid4()),
            lease_secs=lease,
            exclusive=exclusive,
            start={kind: getattr(changes, kind)} if kind else {},
        )
        self._assignment = message("SyncConsumerResponse")()
        self._reader: Reader | None = None
        self._received: Page | None = None
        self._returned: tuple[str, int] | None = None
        # The last page of these streams without its events, and the consumer's resolved time at that moment.
        self._reported: tuple[Page, int] | None = None
        self._next_sync = self._lease_end = 0.0
        self._has_ended = False
        self._sync()

    @property
    def streams(self) -> tuple[int, ...]:
        """The streams of the last page."""
        return tuple(self._assignment.streams)

    @property
    def fence(self) -> int:
        """The fencing token of those streams. A stream's next member has a higher one."""
        return int(self._assignment.fence)

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Page:
        self._finish_page()
        while not self._has_ended:
            wait = min(self._next_sync, self._lease_end) - time.monotonic()
            if wait <= 0:
                self._sync_or_rejoin()
            elif self._reader is None:
                time.sleep(wait)
            elif self._received is not None:
                page, self._received = self._received, None
                self._returned = (page.cursor, self._reader.resolved)
                resolved = self._assignment.resolved
                self._reported = (replace(page, events=()), resolved)
                return replace(page, resolved=time_of(resolved) if resolved else None)
            elif self._reader.has_ended:
                fence = self.fence
                self._sync_or_rejoin()
                # Only the acknowledgement of the last page gives the consumer its resolved time.
                if self._reported is not None and self._reported[1] < self._assignment.resolved:
                    self._received = self._reported[0]
                # The cluster may have assigned other streams meanwhile.
                elif self.fence == fence:
                    self.close()
            else:
                self._received = self._reader.poll(wait)
        raise StopIteration

    def acknowledge(self) -> None:
        """Stores the position after the last page now. Raises `FeedError` if the lease is lost."""
        self._finish_page()
        if self.fence and not self._has_ended:
            self._sync()

    def renew(self) -> None:
        """Renews the lease without acknowledging the last page. Raises `FeedError` if the lease is lost."""
        if self.fence and not self._has_ended:
            # A new assignment is offered again at the next sync.
            self._call()

    def close(self) -> None:
        """Gives up the streams. The last page is delivered again, unless it was acknowledged."""
        if self._has_ended:
            return
        self._has_ended = True
        if self._reader is not None:
            self._reader.close()
        try:
            self._leave()
        finally:
            self._link.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _leave(self) -> None:
        self._request.leave = True
        try:
            self._call()
        except FeedError as error:
            # An earlier attempt may have succeeded.
            if error.reason is not FeedReason.LEASE_LOST:
                raise
        finally:
            self._request.leave = False
            self._lease_end = 0

    def _finish_page(self) -> None:
        if self._returned is not None:
            self._request.cursor, resolved = self._returned
            self._returned = None
            if self._changes.resolved_interval_secs:
                self._request.resolved = resolved

    def _sync_or_rejoin(self) -> None:
        try:
            self._sync()
        except FeedError as error:
            if error.reason is not FeedReason.LEASE_LOST:
                raise
            log.warning("a member of the consumer %s lost its lease; joining again", self._request.consumer)

    def _sync(self) -> None:
        try:
            assignment = self._call()
        except FeedError as error:
            if error.reason is FeedReason.LEASE_LOST:
                # After a reset, the streams would otherwise stay unassigned until the lease has ended.
                self._leave()
                self._request.member = str(uuid.uuid4())
                self._assign(message("SyncConsumerResponse")())
            raise
        self._next_sync = time.monotonic() + _SYNC_INTERVAL
        self._assign(assignment)

    def _assign(self, assignment: Any) -> None:
        self._assignment = assignment
        if assignment.fence == self._request.fence:
            return
        self._request.fence = assignment.fence
        self._request.cursor = ""
        self._request.resolved = 0
        if self._reader is not None:
            self._reader.close()
        self._reader = self._received = self._reported = None
        if assignment.cursor:
            changes = copy.deepcopy(self._changes)
            changes.cursor = assignment.cursor
            self._reader = Reader(self._endpoints, changes)

    def _call(self) -> Any:
        """Sends a sync until a node answers it."""
        timeout = self._endpoints.heartbeat_timeout
        # A join has no lease to lose, and may have to wait for the barrier of an initial scan.
        if self._request.fence:
            timeout = min(timeout, self._request.lease_secs / _ATTEMPTS_PER_LEASE)
        self._link.succeeded()
        while True:
            sync = self._link.channel().unary_unary(
                "/quorate.v1.Quorate/SyncConsumer",
                type(self._request).SerializeToString,
                message("SyncConsumerResponse").FromString,
            )
            sent_at = time.monotonic()
            try:
                assignment = sync(self._request, timeout=timeout, metadata=self._endpoints.metadata())
            except grpc.RpcError as error:
                self._link.failed(error)
            else:
                self._lease_end = sent_at + assignment.lease_left_millis / 1000
                return assignment
