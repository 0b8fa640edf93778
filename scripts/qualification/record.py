"""The record of a qualification: a file of JSON lines that only grows, and the state that follows from it."""

import json
import os
import re
from dataclasses import asdict, dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Literal

from .units import UsageError

FOLDER = "tests/qualification"
FIRST_QUALIFIED_VERSION = (0, 6, 0)


@dataclass(frozen=True)
class Candidate:
    """The commit to qualify from now on. Of the earlier results, only those of the `kept` checks still count."""

    commit: str
    checks: list[str]
    kept: list[str]
    reason: str | None


@dataclass(frozen=True)
class Result:
    """One run of a unit."""

    unit: str
    commit: str
    verdict: Literal["passed", "failed", "interrupted"]
    wall_seconds: int
    cpu_seconds: int
    machine: str
    tests_passed: int | None = None
    tests_failed: int | None = None
    seed: int | None = None
    server_sha256: str | None = None
    problem: str | None = None
    output: list[str] | None = None


@dataclass(frozen=True)
class Cause:
    """The explanation of a unit's failures so far."""

    unit: str
    text: str


Event = Candidate | Result | Cause
EVENTS: dict[str, type[Event]] = {"candidate": Candidate, "result": Result, "cause": Cause}


class Record:
    """The events of one version. A missing file is an empty record."""

    def __init__(self, root: Path, version: str) -> None:
        self.path = root / FOLDER / f"{version}.jsonl"
        self.candidate: Candidate | None = None
        # The latest pass of each unit for this candidate, whether or not it counts yet.
        self.passes: dict[str, Result] = {}
        # The latest pass and the latest failure of each unit, for any candidate.
        self.timings: dict[str, Result] = {}
        self.failures: dict[str, Result] = {}
        self.unexplained: set[str] = set()
        self.cpu_seconds = 0
        lines = self.path.read_text().splitlines() if self.path.exists() else []
        for number, line in enumerate(lines, 1):
            try:
                fields = json.loads(line)
                del fields["time"]
                self._apply(EVENTS[fields.pop("event")](**fields))
            except (ValueError, KeyError, TypeError) as error:
                raise UsageError(f"{self.path}:{number}: not a valid event: {error!r}") from None

    def _apply(self, event: Event) -> None:
        match event:
            case Candidate():
                self.candidate = event
                self.passes = {name: result for name, result in self.passes.items() if name in event.kept}
                if not event.kept:
                    self.cpu_seconds = 0
            case Cause():
                self.unexplained.discard(event.unit)
            case Result():
                self.cpu_seconds += event.cpu_seconds
                if event.verdict == "failed":
                    self.passes.pop(event.unit, None)
                    self.failures[event.unit] = event
                    self.unexplained.add(event.unit)
                # A merge of two records can put a result behind a later candidate.
                elif event.verdict == "passed" and self.candidate and event.commit == self.candidate.commit:
                    self.passes[event.unit] = self.timings[event.unit] = event

    def append(self, event: Event) -> None:
        head = {"event": type(event).__name__.lower(), "time": datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")}
        fields = asdict(event)
        if isinstance(event, Result):
            fields = {name: value for name, value in fields.items() if value is not None}
        with self.path.open("a") as file:
            file.write(json.dumps(head | fields) + "\n")
            file.flush()
            os.fsync(file.fileno())
        self._apply(event)

    def counts(self, unit: str) -> bool:
        """Returns whether the unit has passed, and each of its failures has a cause."""
        return unit in self.passes and unit not in self.unexplained

    def outstanding(self) -> list[str]:
        """Returns the units that keep the candidate from being released."""
        if self.candidate is None:
            return ["all units"]
        return sorted(self.unexplained | {name for name in self.candidate.checks if not self.counts(name)})


def unqualified_releases(root: Path) -> dict[str, list[str]]:
    """Returns the outstanding units of each version that the changelog calls released."""
    headings = re.findall(r"^## (\d+\.\d+\.\d+)(.*)$", (root / "CHANGELOG.md").read_text(), re.MULTILINE)
    outstanding = {
        version: Record(root, version).outstanding()
        for version, remark in headings
        if "unreleased" not in remark and tuple(map(int, version.split("."))) >= FIRST_QUALIFIED_VERSION
    }
    return {version: units for version, units in outstanding.items() if units}
