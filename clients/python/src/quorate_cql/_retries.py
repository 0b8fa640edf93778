"""Decides how a statement is retried. See decision 120."""

import re
import secrets
import uuid
from enum import Enum, auto

from .errors import Outcome, RequestError

# Literals, quoted names and comments match without a group, so that their words do not count.
_WORD = re.compile(r"""'[^']*'|"[^"]*"|\$\$.*?\$\$|/\*.*?\*/|(?:--|//)[^\n]*|(\w+)""", re.DOTALL)
_CODE = re.compile(r"\[outcome=(failed|indeterminate|applied)(?: ticket=(0x[0-9a-fA-F]+))?")
_KIND = re.compile(r'message="(\w+): ')
_PERMANENT = ("Invalid", "Syntax", "Unauthorized", "Config", "AlreadyExists", "Function", "Protocol", "Authentication")
# A definite failure usually means that replicas are missing, which the caller should learn soon.
_FAILURES_MAX = 3


class Mode(Enum):
    READ = auto()
    """Has no effect."""
    KEYED = auto()
    """Is repeated with an idempotency key."""
    IDEMPOTENT = auto()
    """Is repeated with the same timestamp."""
    ONCE = auto()
    """Is repeated only if it had no effect."""


def new_key() -> uuid.UUID:
    """Returns a new idempotency key, which is valid for five minutes."""
    # Containers can share a MAC address, and two requests with one key would count as one.
    return uuid.uuid1(node=secrets.randbits(48) | 1 << 40, clock_seq=secrets.randbits(14))


def classify(cql: str, is_counter_table: bool) -> Mode:
    """Returns the mode that a statement's text proves to be safe."""
    words = [word.upper() for word in _WORD.findall(cql) if word]
    if words[:1] == ["SELECT"]:
        return Mode.READ
    if words[:2] == ["BEGIN", "TRANSACTION"]:
        return Mode.KEYED if {"INSERT", "UPDATE", "DELETE"} & set(words) else Mode.READ
    if words[:1] not in (["INSERT"], ["UPDATE"], ["DELETE"], ["BEGIN"]):
        return Mode.ONCE
    is_increment = (is_counter_table or words[:2] == ["BEGIN", "COUNTER"]) and "DELETE" not in words
    return Mode.KEYED if is_increment or "IF" in words else Mode.ONCE


def parse_error(message: str, is_in_doubt: bool = False) -> RequestError:
    """Converts the message of an `Invalid` response, the form in which `quorate-outcome` returns every error."""
    # The message can quote the statement, so only the last code is the node's.
    codes = _CODE.findall(message)
    kind = _KIND.search(message)
    # An error without a code is for a request that the node did not decode, and so had no effect.
    undecoded = Outcome.INDETERMINATE if is_in_doubt else Outcome.FAILED
    error = RequestError(message, Outcome(codes[-1][0]) if codes else undecoded)
    error.kind = kind[1] if kind and codes else "Invalid"
    error.ticket = (codes[-1][1] or None) if codes else None
    return error


class Attempts:
    """The state of one request's retries."""

    def __init__(self, mode: Mode, key: uuid.UUID | None) -> None:
        self.mode = mode
        self._key = key or new_key()
        self._is_callers_key = key is not None
        # An earlier process may have sent the caller's key.
        self.is_in_doubt = self._is_callers_key
        self._failures = 0

    def payload(self) -> dict[str, bytes]:
        """Returns the custom payload of the next attempt."""
        payload = {"quorate-outcome": b""}
        if self.mode is Mode.KEYED:
            mark = "quorate-operation-repeated" if self.is_in_doubt else "quorate-operation-first"
            payload |= {"quorate-operation": self._key.bytes, mark: b""}
        return payload

    def should_retry(self, error: RequestError) -> bool:
        """Records a failed attempt, and widens its outcome to cover the earlier ones."""
        is_definite = error.outcome is Outcome.FAILED and error.kind is not None
        if self.mode is Mode.READ:
            error.outcome = Outcome.FAILED
        elif self.mode is Mode.IDEMPOTENT and self.is_in_doubt and is_definite:
            # Without a key, the node knows nothing of the earlier attempts.
            error.outcome = Outcome.INDETERMINATE
        if error.outcome is Outcome.APPLIED or (error.kind or "").startswith(_PERMANENT):
            return False
        if error.outcome is Outcome.INDETERMINATE:
            self.is_in_doubt = True
            return self.mode is not Mode.ONCE
        if self._is_callers_key:
            return False
        # The node may have recorded that the old key must never be applied.
        self._key = new_key()
        self.is_in_doubt = False
        self._failures += is_definite
        return self._failures < _FAILURES_MAX
