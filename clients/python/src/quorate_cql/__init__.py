"""Safe retries, receipts, sessions and change feeds for Quorate, over the Cassandra driver."""

from ._retries import new_key
from .client import Client, Result, Session, connect
from .consumer import Member
from .errors import FeedError, FeedReason, Outcome, QuorateError, RequestError
from .events import Bound, Cell, Change, Event, Expiry, Image, Notice, Page, Partition, Range, RowChange, Stored
from .feed import Feed
from .receipt import Decision, Guarantee, PartitionReceipt, Receipt, Replica, TransactionReceipt

__all__ = [
    "Bound",
    "Cell",
    "Change",
    "Client",
    "Decision",
    "Event",
    "Expiry",
    "Feed",
    "FeedError",
    "FeedReason",
    "Guarantee",
    "Image",
    "Member",
    "Notice",
    "Outcome",
    "Page",
    "Partition",
    "PartitionReceipt",
    "QuorateError",
    "Range",
    "Receipt",
    "Replica",
    "RequestError",
    "Result",
    "RowChange",
    "Session",
    "Stored",
    "TransactionReceipt",
    "connect",
    "new_key",
]
