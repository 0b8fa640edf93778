"""Reads the manifest of units, and resolves their prerequisites."""

import tomllib
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Any

MANIFEST = "tests/qualification/units.toml"
UNIT_MINUTES_MAX = 20
# In `needs`, this stands for the build of the binary that test nodes run.
SERVER = "server"
SHIPPED_SERVER = "build/shipped"
DEVELOPMENT_SERVER = "build/development"
BINARIES = {SHIPPED_SERVER: "$DIST_DIR/quorate", DEVELOPMENT_SERVER: "$CARGO_TARGET_DIR/debug/quorate"}


class UsageError(Exception):
    """A wrong argument, manifest or record. Its message is the whole report."""


@dataclass(frozen=True)
class Unit:
    """A shell command that checks or builds something. The manifest's header describes the fields."""

    name: str
    run: str
    minutes: float
    cpu_minutes: float
    needs: tuple[str, ...]
    binary: str | None = None
    product: str | None = None
    random_seed: bool = False
    every_candidate: bool = False

    @property
    def part(self) -> str:
        return self.name.split("/")[0]

    @property
    def is_check(self) -> bool:
        return self.part != "build"


class Manifest:
    """All units, in the order of the file."""

    def __init__(self, text: str, *, shipped: bool) -> None:
        server = SHIPPED_SERVER if shipped else DEVELOPMENT_SERVER
        self.units: dict[str, Unit] = {}
        for name, fields in tomllib.loads(text).items():
            if (command := fields.get("run")) is None:
                raise UsageError(f"{MANIFEST}: {name} has no field 'run'")
            for value in fields.pop("each", [""]):
                self._add(name.replace("{}", value), fields | {"run": command.replace("{}", value)}, server)

    def _add(self, name: str, fields: dict[str, Any], server: str) -> None:
        listed = fields.pop("needs", [])
        needs = tuple(server if need == SERVER else need for need in listed)
        # This also rules out cycles.
        if unknown := [need for need in needs if need not in self.units]:
            raise UsageError(f"{MANIFEST}: {name} needs {unknown[0]}, which is not defined above it")
        if SERVER in listed:
            fields["binary"] = BINARIES[server]
        try:
            self.units[name] = Unit(name=name, needs=needs, **fields)
        except TypeError as error:
            raise UsageError(f"{MANIFEST}: {name}: {error}") from None

    @property
    def checks(self) -> list[Unit]:
        return [unit for unit in self.units.values() if unit.is_check]

    def select(self, patterns: Iterable[str]) -> list[Unit]:
        """Returns the units that the patterns name: a part, a unit, or a glob. A build needs its full name."""
        selected: dict[str, Unit] = {}
        for pattern in patterns:
            matches = [unit for unit in self.checks if unit.part == pattern or fnmatchcase(unit.name, pattern)]
            if pattern in self.units:
                matches.append(self.units[pattern])
            if not matches:
                siblings = [unit.name for unit in self.units.values() if unit.part == pattern.split("/")[0]]
                names = " ".join(siblings or dict.fromkeys(unit.part for unit in self.checks))
                raise UsageError(f"no part or unit matches '{pattern}'; choose from: {names}")
            selected |= {unit.name: unit for unit in matches}
        return list(selected.values())

    def prerequisites(self, units: Iterable[Unit], is_present: Callable[[Unit], bool]) -> list[Unit]:
        """Returns the units that must run before these, in a valid order."""
        needed: set[str] = set()
        pending = [need for unit in units for need in unit.needs]
        while pending:
            unit = self.units[pending.pop()]
            if unit.name not in needed and not is_present(unit):
                needed.add(unit.name)
                pending += unit.needs
        return [unit for unit in self.units.values() if unit.name in needed]
