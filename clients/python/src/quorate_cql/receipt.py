"""Receipts, parsed from the JSON in a response's custom payload. Unknown keys are ignored."""

import json
from dataclasses import dataclass, field, fields
from datetime import timedelta
from typing import Any


@dataclass(frozen=True)
class Guarantee:
    """A guarantee that a request delivered, such as `read_your_writes`."""

    name: str
    scope: str | None
    datacenter: str | None
    staleness_micros: int | None

    @property
    def staleness(self) -> timedelta | None:
        """The bound of `bounded_staleness`."""
        return None if self.staleness_micros is None else timedelta(microseconds=self.staleness_micros)


@dataclass(frozen=True)
class Replica:
    """One replica's part in a request."""

    host_id: str
    address: str
    datacenter: str
    asked: bool
    alive: bool
    answer: str
    micros: int


@dataclass(frozen=True)
class Decision:
    """The Paxos details of an LWT or a serial read."""

    serial_consistency: str | None
    round_trips: int
    contentions: int


@dataclass(frozen=True)
class PartitionReceipt:
    """One partition's part in a transaction."""

    table: str
    token: int
    role: str
    lock_wait_micros: int


@dataclass(frozen=True)
class TransactionReceipt:
    """The details of a request that ran as a transaction."""

    attempts: int
    partitions: tuple[PartitionReceipt, ...]
    false_condition: str | None


@dataclass(frozen=True)
class Receipt:
    """A report of how one attempt was executed, and which consistency it achieved."""

    outcome: str
    guarantees: tuple[Guarantee, ...]
    flags: tuple[str, ...]
    summary: str
    consistency: str | None
    replication_factor: int
    block_for: int
    answered: int
    replicas: tuple[Replica, ...]
    timestamp: int | None
    change_ids: tuple[str, ...]
    decision: Decision | None
    transaction: TransactionReceipt | None
    json: str = field(repr=False)
    """The whole receipt, as one line for `quorate admin verify --receipts`."""

    def guarantee(self, name: str) -> Guarantee | None:
        """Returns the first guarantee with this name, or None if the request did not prove it."""
        return next((guarantee for guarantee in self.guarantees if guarantee.name == name), None)


def _build(cls: Any, source: dict[str, Any], **converted: Any) -> Any:
    return cls(**{item.name: source.get(item.name) for item in fields(cls)} | converted)


def parse_receipt(payload: dict[str, bytes]) -> Receipt | None:
    """Returns the receipt in a response's custom payload."""
    if not (text := payload.get("quorate-receipt")):
        return None
    source = json.loads(text)
    if transaction := source.get("transaction"):
        parts = (_build(PartitionReceipt, part, token=int(part["token"])) for part in transaction["partitions"])
        transaction = _build(TransactionReceipt, transaction, partitions=tuple(parts))
    receipt: Receipt = _build(
        Receipt,
        source,
        guarantees=tuple(_build(Guarantee, guarantee) for guarantee in source["guarantees"]),
        flags=tuple(source["flags"]),
        summary=source["guarantee"],
        replicas=tuple(_build(Replica, replica) for replica in source["replicas"]),
        change_ids=tuple(source.get("change_ids") or ()),
        decision=_build(Decision, source["decision"]) if source.get("decision") else None,
        transaction=transaction,
        json=text.decode(),
    )
    return receipt
