"""Runs one unit in the mirror of a checkout, and judges its outcome."""

import hashlib
import os
import re
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from string import Template
from typing import IO, Literal

from .units import UNIT_MINUTES_MAX, Unit, UsageError

# A unit that takes longer is considered hung. The margin is for slower machines.
HUNG_MINUTES = 3 * UNIT_MINUTES_MAX
# The time that a unit has to stop its processes and remove its files.
STOP_SECONDS = 20
# How the harness, Python's unittest, Playwright, go test and the shell scripts report a skip.
SKIP = re.compile(r"\bSKIPPED \S|\bskipped=[1-9]|^\s*[1-9]\d* skipped$|failed, [1-9]\d* skipped|--- SKIP|: skipped, ")
# How the test runner, cargo test, go test and unittest report a failure before the end of the run.
FAILURE = re.compile(r"^\s*\d+/\d+ FAILED |\.\.\. (FAILED|FAIL|ERROR)$|--- FAIL")
# The closing lines of the test runner and the soak, and those of cargo test.
COUNTS = re.compile(r"^(?:\w+: )?(\d+) passed, (\d+) failed|^test result: \w+\. (\d+) passed; (\d+) failed")


@dataclass
class Outcome:
    """What a run of a unit showed."""

    verdict: Literal["passed", "failed", "interrupted"] = "passed"
    problem: str | None = None
    wall_seconds: float = 0
    cpu_seconds: float = 0
    counts: tuple[int, int] | None = None
    server_sha256: str | None = None
    lines: list[str] = field(default_factory=list)

    def fail(self, problem: str) -> None:
        if self.verdict != "failed":
            self.verdict = "failed"
            self.problem = problem


def build_environment(checkout: Path) -> dict[str, str]:
    """Returns the variables of scripts/env.sh, with those of this process."""
    listing = subprocess.check_output([checkout / "scripts/env.sh", "env", "-0"], text=True)
    return dict(entry.split("=", 1) for entry in listing.split("\0") if entry)


def count_tests(lines: Iterable[str]) -> tuple[int, int] | None:
    """Returns the numbers of passed and of failed tests, if the output states them."""
    counts = [[int(number) for number in match.groups() if number] for line in lines if (match := COUNTS.match(line))]
    return (sum(count[0] for count in counts), sum(count[1] for count in counts)) if counts else None


class Executor:
    """Runs units for one checkout."""

    def __init__(self, checkout: Path, environment: dict[str, str]) -> None:
        self.checkout = checkout
        self.environment = environment

    def path(self, text: str) -> Path:
        """Expands the variables in a path of the manifest."""
        return Path(Template(text).substitute(self.environment))

    @contextmanager
    def holding_mirror(self) -> Iterator[None]:
        """Keeps other checkouts from building between two units."""
        command: list[str | Path] = [self.checkout / "scripts/mirror.sh", "sh", "-c", "echo && exec cat"]
        with subprocess.Popen(
            command, env=self.environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, process_group=0
        ) as holder:
            try:
                if not (holder.stdout and holder.stdout.readline()):
                    raise UsageError(f"cannot copy {self.checkout} into the mirror")
            except KeyboardInterrupt:
                os.killpg(holder.pid, signal.SIGTERM)
                raise
            yield

    def run(self, unit: Unit, seed: int | None, log: IO[str] | None = None) -> Outcome:
        """Runs a unit, and writes its output to `log`, or else to standard output."""
        outcome = Outcome()
        # CI makes the test runner fail on a skip.
        environment = self.environment | {"CI": "true"}
        if seed is not None:
            environment["QUORATE_SEED"] = str(seed)
        if unit.binary:
            environment["QUORATE_BIN"] = str(self.path(unit.binary))
            with self.path(unit.binary).open("rb") as binary:
                outcome.server_sha256 = hashlib.file_digest(binary, "sha256").hexdigest()
        self._supervise(unit, environment, outcome, log or sys.stdout)
        outcome.counts = count_tests(outcome.lines)
        if skip := next(filter(SKIP.search, outcome.lines), None):
            outcome.fail(f"a test was skipped: {skip.strip()}")
        if outcome.verdict == "interrupted" and any(map(FAILURE.search, outcome.lines)):
            outcome.fail("a test failed before the unit was interrupted")
        return outcome

    def _supervise(self, unit: Unit, environment: dict[str, str], outcome: Outcome, log: IO[str]) -> None:
        started = time.monotonic()
        process = subprocess.Popen(
            [self.checkout / "scripts/mirror.sh", "bash", "-euo", "pipefail", "-c", unit.run],
            cwd=self.checkout,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            errors="replace",
            process_group=0,
        )

        def copy_output() -> None:
            for line in process.stdout or ():
                outcome.lines.append(line.rstrip("\n"))
                with suppress(OSError, ValueError):  # The terminal or the log has been closed.
                    print(line, end="", file=log, flush=True)

        def signal_group(number: int) -> None:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, number)

        exited = threading.Event()

        def wait() -> None:
            # The usage includes all processes for which their parents have waited.
            _, status, usage = os.wait4(process.pid, 0)
            process.returncode = os.waitstatus_to_exitcode(status)
            outcome.cpu_seconds = usage.ru_utime + usage.ru_stime
            exited.set()

        reader = threading.Thread(target=copy_output, daemon=True)
        reader.start()
        threading.Thread(target=wait, daemon=True).start()
        try:
            if not exited.wait(HUNG_MINUTES * 60):
                outcome.fail(f"stopped after {HUNG_MINUTES} minutes")
            elif process.returncode != 0:
                outcome.fail(f"exit status {process.returncode}")
        except KeyboardInterrupt:
            outcome.verdict = "interrupted"
        # The output ends when the last process of the unit has exited.
        signal_group(signal.SIGTERM)
        with suppress(KeyboardInterrupt):
            reader.join(STOP_SECONDS)
        signal_group(signal.SIGKILL)
        exited.wait()
        outcome.wall_seconds = time.monotonic() - started
