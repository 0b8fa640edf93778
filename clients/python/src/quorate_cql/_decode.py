"""Converts the responses of the `Changes` call, with the codecs of the Cassandra driver."""

# mypy: disable-error-code="import-not-found, import-untyped"

import re
from collections import deque
from datetime import UTC, datetime, timedelta
from typing import Any
from uuid import UUID

from cassandra import cqltypes

from ._rpc import log
from .events import Bound, Cell, Change, Event, Expiry, Image, Notice, Page, Partition, Range, RowChange, Stored

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_PROTOCOL_VERSION = 4
_TOKEN = re.compile(r'"(?:[^"]|"")*"|\w+|[<>,.]')
_TYPES = {
    codec.typename: codec
    for name, codec in vars(cqltypes).items()
    if name.endswith("Type") and name != "DateType" and hasattr(codec, "typename")
}


def time_of(micros: int) -> datetime:
    return EPOCH + timedelta(microseconds=micros)


def _unquote(name: str) -> str:
    return name[1:-1].replace('""', '"') if name.startswith('"') else name


def _parse_type(tokens: deque[str], user_types: dict[str, Any]) -> Any:
    name = tokens.popleft()
    if tokens and tokens[0] == ".":
        tokens.popleft()
        name = tokens.popleft()
    if name.isdigit():
        return int(name)
    if not tokens or tokens[0] != "<":
        return user_types.get(name) or _TYPES[name]
    parameters = []
    while tokens.popleft() != ">":
        parameters.append(_parse_type(tokens, user_types))
    if name == "frozen":
        return parameters[0]
    return (cqltypes.VectorType if name == "vector" else _TYPES[name]).apply_parameters(parameters, None)


def _codec_of(column: Any) -> Any:
    user_types: dict[str, Any] = {}
    for user_type in column.user_types:
        names = tuple(field.name for field in user_type.fields)
        codecs = tuple(_parse_type(deque(_TOKEN.findall(field.type)), user_types) for field in user_type.fields)
        name = _unquote(user_type.name)
        user_types[user_type.name] = cqltypes.UserType.make_udt_class(user_type.keyspace, name, names, codecs)
    return _parse_type(deque(_TOKEN.findall(column.type)), user_types)


def _value(codec: Any, value: Any) -> Any:
    try:
        return codec.from_binary(value.wire, _PROTOCOL_VERSION) if value.HasField("wire") else None
    except ArithmeticError as error:
        # CQL has a wider range of timestamps than Python. A change cannot be corrected, so an error would recur.
        log.warning("a %s in a change feed is out of range, and is returned as bytes: %s", codec.typename, error)
        return value.wire


def _optional(message: Any, field: str) -> Any:
    return getattr(message, field) if message.HasField(field) else None


def _expiry(message: Any, field: str) -> Expiry | None:
    expiry = _optional(message, field)
    return None if expiry is None else Expiry(expiry.first, _optional(expiry, "row"))


class Decoder:
    """Converts the pages that have one schema."""

    def __init__(self, schema: Any) -> None:
        self._columns = [(column.name, _codec_of(column)) for column in schema.columns]
        self._clustering_start = schema.partition_key_count
        clustering = zip(self._columns[self._clustering_start :], schema.descending, strict=False)
        self._descending = tuple(name for (name, _), is_descending in clustering if is_descending)
        self._column_dropped_at = _optional(schema, "column_dropped_at")

    def page(self, response: Any, resolved: int) -> Page:
        # A later release may add kinds of events.
        events = tuple(self._event(event) for event in response.events if event.WhichOneof("event"))
        time = time_of(resolved) if resolved else None
        return Page(events, response.cursor, response.caught_up, time, self._descending, self._column_dropped_at)

    def _event(self, event: Any) -> Event:
        kind = event.WhichOneof("event")
        if kind == "stored":
            return Stored(self._partition(event.stored))
        if kind != "change":
            return Notice(kind, event.replica_lost or None)
        change = event.change
        has_transaction = change.HasField("transaction")
        return Change(
            id=change.id.hex(),
            stream=change.stream,
            offset=change.offset,
            time=time_of(change.time),
            partition=self._partition(change.partition),
            transaction_id=UUID(bytes=change.transaction.id) if has_transaction else None,
            transaction_changes=change.transaction.changes if has_transaction else None,
            more_rows=change.more_rows,
        )

    def _values(self, values: Any, start: int = 0) -> dict[str, Any]:
        return {name: _value(codec, value) for (name, codec), value in zip(self._columns[start:], values, strict=False)}

    def _partition(self, partition: Any) -> Partition:
        return Partition(
            key=self._values(partition.key),
            deleted_at=_optional(partition, "deleted_at"),
            ranges=tuple(
                Range(self._bound(deletion.start), self._bound(deletion.end), deletion.deleted_at)
                for deletion in partition.ranges
            ),
            rows=tuple(self._row(row) for row in partition.rows),
            images_incomplete=partition.images_incomplete,
        )

    def _bound(self, bound: Any) -> Bound | None:
        return Bound(self._values(bound.prefix, self._clustering_start), bound.inclusive) if bound.prefix else None

    def _row(self, row: Any) -> RowChange:
        return RowChange(
            clustering=None if row.is_static else self._values(row.clustering, self._clustering_start),
            deleted_at=_optional(row, "deleted_at"),
            inserted_at=row.marker.timestamp if row.HasField("marker") else None,
            expires_at=_optional(row.marker, "expires_at"),
            cells=tuple(self._cell(cell) for cell in row.cells),
            current=self._values(row.current.values) if row.HasField("current") else None,
            current_expiry=_expiry(row, "current_expiry"),
            before=self._image(row.before) if row.HasField("before") else None,
            after=self._image(row.after) if row.HasField("after") else None,
        )

    def _image(self, image: Any) -> Image:
        return Image(self._values(image.row.values) if image.HasField("row") else None, _expiry(image, "expiry"))

    def _cell(self, cell: Any) -> Cell:
        name, codec = self._columns[cell.column]
        match cell.WhichOneof("element"):
            case "key":
                element, codec = _value(codec.subtypes[0], cell.key), codec.subtypes[-1]
            case "position":
                element, codec = cell.position, codec.subtypes[0]
            case "field":
                element, codec = cell.field, codec.subtypes[codec.fieldnames.index(cell.field)]
            case _:
                element = None
        return Cell(name, element, _value(codec, cell.value), cell.timestamp, _optional(cell, "expires_at"))
