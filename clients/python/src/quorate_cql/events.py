"""The pages and events of a change feed. Values have the types of the Cassandra driver.

Write timestamps are microseconds since 1970, and expiry times are seconds since 1970.
"""

from dataclasses import dataclass
from datetime import datetime
from typing import Any, Literal
from uuid import UUID


@dataclass(frozen=True)
class Cell:
    """A write to a column, or to one element of a collection or user-defined type that is not frozen."""

    column: str
    element: Any
    """A map's key, a set's element, a list's position or a field's name. It is None for the whole column."""
    value: Any
    """None for a deletion."""
    timestamp: int
    expires_at: int | None


@dataclass(frozen=True)
class Expiry:
    """The times at which a row's first value, and the row itself, expire."""

    first: int
    row: int | None


@dataclass(frozen=True)
class Image:
    """The state of a row on one side of a change. `row` is None if it does not exist."""

    row: dict[str, Any] | None
    expiry: Expiry | None


@dataclass(frozen=True)
class RowChange:
    """A write to one row. `clustering` is None for the static row."""

    clustering: dict[str, Any] | None
    deleted_at: int | None
    inserted_at: int | None
    expires_at: int | None
    cells: tuple[Cell, ...]
    current: dict[str, Any] | None
    """With `rows=True`, the row as it is now, or None if it does not exist."""
    current_expiry: Expiry | None
    before: Image | None
    after: Image | None


@dataclass(frozen=True)
class Bound:
    """One end of a range of rows."""

    prefix: dict[str, Any]
    inclusive: bool


@dataclass(frozen=True)
class Range:
    """A deletion of rows, in clustering order. An open end is None."""

    start: Bound | None
    end: Bound | None
    deleted_at: int


@dataclass(frozen=True)
class Partition:
    """The data of an event."""

    key: dict[str, Any]
    deleted_at: int | None
    ranges: tuple[Range, ...]
    rows: tuple[RowChange, ...]
    images_incomplete: bool


@dataclass(frozen=True)
class Change:
    """One write to one partition."""

    id: str
    stream: int
    offset: int
    time: datetime
    partition: Partition
    transaction_id: UUID | None
    transaction_changes: int | None
    more_rows: bool


@dataclass(frozen=True)
class Stored:
    """Rows from an initial scan or a rescan, or the remaining rows of a change with `more_rows`."""

    partition: Partition


@dataclass(frozen=True)
class Notice:
    """An event without rows. Only `replica_lost` has a `host_id`."""

    kind: Literal["scan_finished", "truncate", "schema", "replica_lost"]
    host_id: str | None = None


Event = Change | Stored | Notice


@dataclass(frozen=True)
class Page:
    """Some events, possibly none, and the position after them. Store the cursor together with their effects."""

    events: tuple[Event, ...]
    cursor: str
    caught_up: bool
    resolved: datetime | None
    """With `resolved_every`, a time before which all writes that a quorum acknowledged have been delivered."""
    descending: tuple[str, ...]
    """The clustering columns that sort in reverse."""
    column_dropped_at: int | None
