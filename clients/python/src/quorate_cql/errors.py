"""The exceptions of the library."""

from enum import StrEnum

from .receipt import Receipt


class QuorateError(Exception):
    """The base class of the library's exceptions."""


class Outcome(StrEnum):
    """The effect of a request that ended with an error, over all of its attempts."""

    FAILED = "failed"
    """It had no effect, and will have none."""
    INDETERMINATE = "indeterminate"
    """It may have taken effect, or may do so later."""
    APPLIED = "applied"
    """It has taken effect, but its rows are lost or too few replicas confirmed it. Do not repeat it."""


class RequestError(QuorateError):
    """A statement has failed. The driver's last exception is the cause."""

    def __init__(self, message: str, outcome: Outcome = Outcome.INDETERMINATE) -> None:
        super().__init__(message)
        self.outcome = outcome
        self.kind: str | None = None
        """The name of the node's error, such as `Unavailable`, or None if no node answered."""
        self.ticket: str | None = None
        """The argument of `Client.settle`."""
        self.receipt: Receipt | None = None


class FeedReason(StrEnum):
    """The reason why a feed cannot be read."""

    EXPIRED = "expired"
    FOREIGN_CURSOR = "foreign_cursor"
    DIVERGED = "diverged"
    MALFORMED_CURSOR = "malformed_cursor"
    NO_FEED = "no_feed"
    LEASE_LOST = "lease_lost"
    STALLED = "stalled"
    """No node answered within the retry timeout. The last cursor is still valid."""
    REFUSED = "refused"
    """Any other refusal, such as for a missing table or permission."""


class FeedError(QuorateError):
    """A change feed cannot be read."""

    def __init__(self, message: str, reason: FeedReason = FeedReason.REFUSED) -> None:
        super().__init__(message)
        self.reason = reason

    @property
    def is_position_lost(self) -> bool:
        """Whether changes were missed for good, so that a mirror needs an initial scan."""
        return self.reason in (FeedReason.EXPIRED, FeedReason.FOREIGN_CURSOR, FeedReason.DIVERGED)
