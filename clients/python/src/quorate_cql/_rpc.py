"""The gRPC messages, the choice of a node, and the classification of errors."""

import base64
import logging
import random
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from importlib import resources
from typing import Any

import grpc
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

from .errors import FeedError, FeedReason

log = logging.getLogger("quorate_cql")

# A private pool cannot conflict with classes that the application has generated from the same file.
_POOL = descriptor_pool.DescriptorPool()
_DESCRIPTORS = resources.files("quorate_cql").joinpath("quorate.desc").read_bytes()
for _file in descriptor_pb2.FileDescriptorSet.FromString(_DESCRIPTORS).file:
    _POOL.AddSerializedFile(_file.SerializeToString())

_REASONS = {
    1: FeedReason.EXPIRED,
    2: FeedReason.FOREIGN_CURSOR,
    3: FeedReason.DIVERGED,
    4: FeedReason.MALFORMED_CURSOR,
    5: FeedReason.NO_FEED,
    30: FeedReason.LEASE_LOST,
}
_REFUSALS = (
    grpc.StatusCode.INVALID_ARGUMENT,
    grpc.StatusCode.FAILED_PRECONDITION,
    grpc.StatusCode.PERMISSION_DENIED,
    grpc.StatusCode.UNAUTHENTICATED,
    grpc.StatusCode.UNIMPLEMENTED,
)


def message(name: str) -> Any:
    """Returns the class of a message of `quorate.v1`."""
    return message_factory.GetMessageClass(_POOL.FindMessageTypeByName(f"quorate.v1.{name}"))


def backoff() -> Iterator[float]:
    """Yields the pauses between attempts, in seconds."""
    pause = 0.05
    while True:
        yield pause * random.uniform(0.5, 1)
        pause = min(1, 2 * pause)


@dataclass(frozen=True)
class Endpoints:
    """The nodes' gRPC services, and the settings for calling them."""

    addresses: Callable[[], list[str]]
    credentials: grpc.ChannelCredentials | None
    authorization: Callable[[], str] | None
    heartbeat_timeout: float
    retry_timeout: float

    @staticmethod
    def basic(role: str, password: str) -> Callable[[], str]:
        return lambda: "Basic " + base64.b64encode(f"{role}:{password}".encode()).decode()

    def metadata(self) -> tuple[tuple[str, str], ...]:
        return (("authorization", self.authorization()),) if self.authorization else ()


class Link:
    """A channel to one node at a time, which moves to the next node after a failure."""

    def __init__(self, endpoints: Endpoints) -> None:
        self._endpoints = endpoints
        self._channel: grpc.Channel | None = None
        self._address = ""
        self._rotation = random.randrange(1 << 16)
        self.succeeded()

    def channel(self) -> grpc.Channel:
        if self._channel is None:
            addresses = self._endpoints.addresses()
            self._rotation += 1
            self._address = addresses[self._rotation % len(addresses)]
            # A change is never split, so a limit could stop a consumer for good.
            options = [("grpc.max_receive_message_length", -1), ("grpc.use_local_subchannel_pool", 1)]
            if self._endpoints.credentials is None:
                self._channel = grpc.insecure_channel(self._address, options)
            else:
                self._channel = grpc.secure_channel(self._address, self._endpoints.credentials, options)
        return self._channel

    def succeeded(self) -> None:
        self._failed_at: float | None = None
        self._pauses = backoff()

    def failed(self, cause: Exception) -> None:
        """Closes the channel, and pauses before the next attempt. Raises `FeedError` if there should be none."""
        self.close()
        text = str(cause)
        if isinstance(cause, grpc.RpcError):
            text = cause.details() or cause.code().name
            if reason := _reason_of(cause):
                raise FeedError(text, reason) from cause
        if self._failed_at is None:
            self._failed_at = time.monotonic()
        if time.monotonic() - self._failed_at >= self._endpoints.retry_timeout:
            self.succeeded()
            raise FeedError(f"the change feed is unavailable: {self._address}: {text}", FeedReason.STALLED) from cause
        log.warning("a change feed call to %s failed; retrying: %s", self._address, text)
        time.sleep(next(self._pauses))

    def close(self) -> None:
        if self._channel is not None:
            self._channel.close()
            self._channel = None


def _reason_of(error: Any) -> FeedReason | None:
    """Returns None if another attempt may succeed."""
    for key, value in error.trailing_metadata() or ():
        if key == "grpc-status-details-bin":
            for detail in message("StatusDetails").FromString(value).details[:1]:
                if reason := message("Error").FromString(detail.value).feed_reason:
                    return _REASONS.get(reason, FeedReason.REFUSED)
    return FeedReason.REFUSED if error.code() in _REFUSALS else None
