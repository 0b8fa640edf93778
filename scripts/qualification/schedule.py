"""Decides which unit of a qualification runs next, and estimates what the rest will cost."""

from collections.abc import Callable
from dataclasses import dataclass

from .record import Record
from .units import Manifest, Unit

# The duration of a build that only has to find that nothing changed.
REPEATED_BUILD_MINUTES = 1


@dataclass(frozen=True)
class Schedule:
    manifest: Manifest
    record: Record
    # Whether a prerequisite need not run, and whether this machine has already run it for this candidate.
    is_present: Callable[[Unit], bool]
    was_built: Callable[[Unit], bool]

    def cost(self, unit: Unit) -> tuple[float, float]:
        """Returns the expected minutes of wall time and of CPU time."""
        if unit.is_check:
            if timing := self.record.timings.get(unit.name):
                return timing.wall_seconds / 60, timing.cpu_seconds / 60
        # The recorded time of a build depends on what the cache of that machine held.
        elif not unit.product and self.was_built(unit):
            return min(unit.minutes, REPEATED_BUILD_MINUTES), min(unit.cpu_minutes, REPEATED_BUILD_MINUTES)
        return unit.minutes, unit.cpu_minutes

    def steps(self, checks: list[Unit]) -> list[Unit]:
        """Returns the checks after all that they need."""
        prerequisites = self.manifest.prerequisites(checks, self.is_present)
        return prerequisites + [check for check in checks if check not in prerequisites]

    def next_unit(self, checks: list[Unit], blocked: set[str], minutes_left: float) -> Unit | None:
        """Returns a check, or its first prerequisite, that fits the remaining time.

        Checks that have failed before come first, because they are the most likely to move the candidate. Then come
        those that need the least building, so that a machine makes full use of each build.
        """

        def priority(steps: list[Unit]) -> tuple[bool, float, float]:
            *prerequisites, own = (self.cost(step)[0] for step in steps)
            return steps[-1].name not in self.record.failures, sum(prerequisites), own

        for steps in sorted((self.steps([check]) for check in checks), key=priority):
            if not any(step.name in blocked for step in steps) and self.cost(steps[0])[0] <= minutes_left:
                return steps[0]
        return None
