#!/usr/bin/env python3
"""Builds the tests of the workspace and runs them.

Tests run in four groups. The first two run at the same time, and then the other two:

  in-process  the test programs of crates/ and benches/, the doc tests and the tests of scripts, one at a time
  cluster     the tests in tests/, which start real nodes, each in a process of its own
  real time   tests that limit how long something takes, one at a time
  simulator   tests that run in virtual time, at a lower priority

A test that is marked #[ignore = "release tier: PART"] runs only with --part PART. A failed test is
never run again. Everything is built and run in the mirror (scripts/mirror.sh).
"""

import argparse
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
FAST_TIER = "fast"
# The parts of tests/qualification/units.toml that consist of Rust tests.
PARTS = [
    "stress",
    "arm64",
    "process",
    "porcupine",
    "console",
    "drivers",
    "latte",
    "matrix",
    "migration",
    "processor",
    "s3",
    "scaling",
    "scylla-cdc",
    "shapes",
    "upgrade",
    "wasm",
]
# This suite floods a node and checks that it still answers other clients in time.
REAL_TIME_SUITE = "untrusted"
# The tests of this program run many simulations each, so each is a job of its own.
SIMULATOR_SUITE = "seeds"
# That program has a build of its own, and tests in only these parts.
SIMULATOR_PARTS = {FAST_TIER, "stress", "process"}
# With a higher value, other load on the machine would starve the simulator.
SIMULATOR_NICENESS = 5
PROCESSORS = len(os.sched_getaffinity(0))
# Clusters mostly wait, so more of them than there are processors can run at once.
CLUSTERS_AT_ONCE = min(PROCESSORS + 1, 8)
# A job that takes longer is considered hung. Some tests first compile a tool or an old release.
JOB_SECONDS_MAX = 30 * 60


class Group(Enum):
    IN_PROCESS = "in-process"
    CLUSTER = "cluster"
    REAL_TIME = "real time"
    SIMULATOR = "simulator"


@dataclass(frozen=True)
class Program:
    """A test program that cargo has built."""

    name: str
    path: str
    package: Path


@dataclass(frozen=True)
class Selection:
    """The tests to run."""

    parts: list[str]
    filters: list[str]
    only: list[str]
    excluded: list[str]

    def has_program(self, name: str) -> bool:
        return name not in self.excluded and (not self.only or name in self.only)

    @property
    def has_tests_outside_programs(self) -> bool:
        return FAST_TIER in self.parts and not (self.filters or self.only)

    def may_have_simulator(self, programs: list[Program]) -> bool:
        """Returns False if no test of the simulator is selected, given the other programs."""
        prefixes = tuple(f"{program.name}::" for program in programs)
        names_other_programs = bool(self.filters) and all(text.startswith(prefixes) for text in self.filters)
        has_part = not SIMULATOR_PARTS.isdisjoint(self.parts)
        return has_part and self.has_program(SIMULATOR_SUITE) and not names_other_programs


@dataclass(frozen=True)
class Job:
    """One process that runs tests."""

    name: str
    group: Group
    command: list[str]
    directory: Path
    expected_tests: int | None


@dataclass(frozen=True)
class Outcome:
    job: Job
    seconds: float
    cpu_seconds: float
    output: str
    passed: int
    failed: int
    skipped: list[str]


def build(alias: str) -> tuple[list[Program], dict[str, Path]]:
    """Compiles tests with an alias of .cargo/config.toml. Returns the test programs and the other binaries."""
    command = ["cargo", alias, "--no-run", "--message-format=json-render-diagnostics"]
    built = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False)
    if built.returncode != 0:
        sys.exit("the tests do not compile")
    programs: list[Program] = []
    binaries: dict[str, Path] = {}
    for message in map(json.loads, built.stdout.splitlines()):
        if path := message.get("executable"):
            name, package = message["target"]["name"], Path(message["manifest_path"]).parent
            if message["profile"]["test"]:
                programs.append(Program(name, path, package))
            else:
                binaries[name] = Path(path)
    return sorted(programs, key=lambda program: program.name), binaries


def replace_file(source: Path, destination: Path) -> None:
    """Copies a program over one that may be running."""
    destination.parent.mkdir(parents=True, exist_ok=True)
    destination.unlink(missing_ok=True)
    shutil.copy(source, destination)


def list_tests(program: Program) -> dict[str, str]:
    """Returns each test of a program with its part."""

    def output(*arguments: str) -> str:
        return subprocess.check_output([program.path, *arguments], cwd=program.package, text=True)

    def names(*arguments: str) -> list[str]:
        return re.findall(r"^(.+): test$", output("--list", "--format=terse", *arguments), re.MULTILINE)

    parts = sorted(SIMULATOR_PARTS - {FAST_TIER}) if program.name == SIMULATOR_SUITE else PARTS
    tests = dict.fromkeys(names(), FAST_TIER)
    if ignored := names("--ignored"):
        # The list omits the reasons. Asking for ignored tests without --ignored prints them and runs nothing.
        reasons = dict(re.findall(r"^test (\S+) .*ignored, (.*)$", output("--exact", *ignored), re.MULTILINE))
        for name in ignored:
            reason = reasons.get(name, "")
            if reason.startswith("manual: "):
                del tests[name]
            elif (part := reason.removeprefix("release tier: ")) in parts:
                tests[name] = part
            else:
                expected = f'"manual: WHY" or "release tier: PART" with a part of {parts}'
                sys.exit(f"{program.name}::{name} would never run: the reason in its #[ignore] must be {expected}")
    return tests


def group_of(program: Program, test: str) -> Group:
    starts_nodes = program.package == ROOT / "tests"
    if "real_time" in test.split("::") or (starts_nodes and program.name == REAL_TIME_SUITE):
        return Group.REAL_TIME
    if program.name == SIMULATOR_SUITE:
        return Group.SIMULATOR
    return Group.CLUSTER if starts_nodes else Group.IN_PROCESS


def plan(programs: list[Program], selection: Selection) -> list[Job]:
    """Returns the jobs for the selected tests."""

    def job(program: Program, name: str, group: Group, tests: list[str]) -> Job:
        launcher = ["nice", "-n", str(SIMULATOR_NICENESS)] if group == Group.SIMULATOR else []
        command = [*launcher, program.path, "--include-ignored", "--exact", *tests]
        return Job(name, group, command, program.package, len(tests))

    if unknown := {*selection.only, *selection.excluded} - {program.name for program in programs} - {SIMULATOR_SUITE}:
        sys.exit(f"there is no test program named {sorted(unknown)}")
    jobs: list[Job] = []
    filters = selection.filters
    unused = set(filters)
    for program in programs:
        if not selection.has_program(program.name):
            continue
        in_process: list[str] = []
        for test, test_part in list_tests(program).items():
            name = f"{program.name}::{test}"
            matching = {text for text in filters if text in name}
            if test_part not in selection.parts or (filters and not matching):
                continue
            unused -= matching
            if (group := group_of(program, test)) == Group.IN_PROCESS:
                in_process.append(test)
            else:
                jobs.append(job(program, name, group, [test]))
        if in_process:
            jobs.append(job(program, program.name, Group.IN_PROCESS, in_process))
    if unused or not jobs:
        sys.exit(f"no test in the parts {selection.parts} matches {sorted(unused) or selection.only}")
    if selection.has_tests_outside_programs:
        for name, command in {
            "doc tests": ["cargo", "test-programs", "--doc", "--no-fail-fast"],
            "tests of scripts": [sys.executable, "-B", "-m", "unittest", "discover", "-s", "tests/scripts"],
        }.items():
            jobs.append(Job(name, Group.IN_PROCESS, command, ROOT, None))
    return jobs


class Runner:
    """Runs jobs, each in a process group of its own so that it can be stopped together with its nodes."""

    def __init__(self, total: int) -> None:
        self.total = total
        self.outcomes: list[Outcome] = []
        self.lock = threading.Lock()
        self.running: set[int] = set()
        self.stopped = False

    def run(self, job: Job) -> Outcome:
        started = time.monotonic()
        with tempfile.TemporaryFile("w+", errors="replace") as log:
            with self.lock:
                if self.stopped:
                    raise KeyboardInterrupt
                process = subprocess.Popen(
                    job.command, cwd=job.directory, stdin=subprocess.DEVNULL, stdout=log, stderr=log, process_group=0
                )
                self.running.add(process.pid)
            watchdog = threading.Timer(JOB_SECONDS_MAX, os.killpg, (process.pid, signal.SIGKILL))
            watchdog.start()
            # The usage includes the nodes for which the test has waited.
            _, status, usage = os.wait4(process.pid, 0)
            watchdog.cancel()
            process.returncode = os.waitstatus_to_exitcode(status)
            seconds = time.monotonic() - started
            ending = f"exit status {process.returncode}"
            if seconds >= JOB_SECONDS_MAX:
                ending = f"killed after {JOB_SECONDS_MAX} s"
            with self.lock:
                self.running.remove(process.pid)
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
            succeeded = process.returncode == 0
            log.seek(0)
            output = f"{log.read()}\n{ending}"
        counts = re.findall(r"^test result: \w+\. (\d+) passed; (\d+) failed", output, re.MULTILINE)
        passed, failed = sum(int(count[0]) for count in counts), sum(int(count[1]) for count in counts)
        if succeeded and (ran := re.search(r"^Ran (\d+) tests in ", output, re.MULTILINE)) and not counts:
            passed = int(ran[1])
            # The tests of scripts need no privileges, and so have no reason to skip.
            succeeded = "skipped=" not in output
        if not succeeded or job.expected_tests not in (None, passed):
            failed = max(failed, 1)
        skipped = re.findall(r"SKIPPED (.*)", output)[:passed]
        return Outcome(job, seconds, usage.ru_utime + usage.ru_stime, output, passed - len(skipped), failed, skipped)

    def stop(self) -> None:
        with self.lock:
            self.stopped = True
            for group in self.running:
                with suppress(ProcessLookupError):
                    os.killpg(group, signal.SIGKILL)

    def run_groups(self, jobs: list[Job], workers: dict[Group, int]) -> None:
        """Runs the jobs of these groups, with so many at a time from each."""
        pools = {group: ThreadPoolExecutor(count) for group, count in workers.items()}
        try:
            for done in as_completed([pools[job.group].submit(self.run, job) for job in jobs if job.group in pools]):
                outcome = done.result()
                verdict = "FAILED" if outcome.failed else "SKIPPED" if outcome.skipped else "ok"
                self.outcomes.append(outcome)
                position = f"{len(self.outcomes):3}/{self.total}"
                times = f"{outcome.seconds:6.1f} s {outcome.cpu_seconds:6.1f} CPU s"
                print(f"{position} {verdict:7} {times}  {outcome.job.name}", flush=True)
        except BaseException:
            self.stop()
            for outcome in self.outcomes:
                if outcome.failed:
                    print_output(outcome)
            raise


def print_output(outcome: Outcome) -> None:
    output = re.sub(r"^test .* \.\.\. ok\n", "", outcome.output, flags=re.MULTILINE)
    print(f"\n== output of {outcome.job.name} ==\n{output}")


def report(outcomes: list[Outcome], skipping_fails: bool) -> bool:
    """Prints the output of failed jobs and the totals. Returns whether the run passed."""
    failures = [outcome for outcome in outcomes if outcome.failed]
    for outcome in failures:
        print_output(outcome)
    print()
    for outcome in failures:
        print(f"FAILED {outcome.job.name}")
    skipped = [reason for outcome in outcomes for reason in outcome.skipped]
    for reason in skipped:
        print(f"SKIPPED {reason}")
    if skipped and skipping_fails:
        print("no test may be skipped in this run; these tests need root")
    if failures:
        print(f"the seed was QUORATE_SEED={os.environ['QUORATE_SEED']}")
    passed, failed = sum(outcome.passed for outcome in outcomes), sum(outcome.failed for outcome in outcomes)
    print(f"{passed} passed, {failed} failed, {len(skipped)} skipped")
    return not failures and not (skipped and skipping_fails)


def enter_mirror() -> None:
    """Starts this script again in the mirror, unless it is already there."""
    cache = subprocess.check_output([ROOT / "scripts/env.sh", "printenv", "QUORATE_CACHE"], text=True).rstrip("\n")
    if Path(cache, "tree").resolve() != ROOT:
        os.chdir(ROOT)
        os.execv("scripts/mirror.sh", ["scripts/mirror.sh", "scripts/run_tests.py", *sys.argv[1:]])


def own_directory() -> Path:
    """Returns the place for this run's copy of the server, which no other build or run replaces."""
    parent = ROOT / "target/under-test"
    for earlier in parent.glob("[0-9]*"):
        if not Path("/proc", earlier.name).exists():
            shutil.rmtree(earlier, ignore_errors=True)
    return parent / str(os.getpid())


def main() -> int:
    def names(text: str) -> list[str]:
        return text.split(",")

    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("filters", nargs="*", metavar="FILTER", help="run tests whose PROGRAM::NAME contains this")
    parser.add_argument("--part", choices=[FAST_TIER, *PARTS], action="append", help="run this part; may be repeated")
    parser.add_argument("--only", type=names, default=[], metavar="PROGRAM,...", help="run only these test programs")
    parser.add_argument("--exclude", type=names, default=[], metavar="PROGRAM,...", help="run all other test programs")
    parser.add_argument("--no-skips", action="store_true", help="fail if a test lacks privileges (default in CI)")
    parser.add_argument("--list", action="store_true", help="print the jobs and their groups instead of running them")
    arguments = parser.parse_args()
    if binary := os.environ.get("QUORATE_BIN"):
        os.environ["QUORATE_BIN"] = os.path.abspath(binary)
    enter_mirror()
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    selection = Selection(arguments.part or [FAST_TIER], arguments.filters, arguments.only, arguments.exclude)
    under_test = own_directory() / "quorate"
    # Optimizing the server takes longer than a few tests would gain.
    optimizes_server = FAST_TIER in selection.parts and not (selection.filters or binary or arguments.list)
    if optimizes_server:
        replace_file(build("test-optimized")[1]["quorate"], under_test)
    programs, binaries = build("test-programs")
    server = binaries["quorate"]
    if not (optimizes_server or arguments.list):
        replace_file(server, under_test)
    programs += [program for program in build("test-libraries")[0] if program.name == "quorate_sim"]
    if selection.may_have_simulator(programs):
        programs += build("test-simulator")[0]
    jobs = plan(programs, selection)
    if arguments.list:
        print(*(f"{job.group.value:11} {job.name}" for job in jobs), sep="\n")
        return 0

    if os.environ.setdefault("QUORATE_BIN", str(under_test)) != str(under_test):
        print(f"QUORATE_BIN is set: test nodes run {os.environ['QUORATE_BIN']} instead of this build", flush=True)
    os.environ["PROPTEST_RNG_SEED"] = os.environ.setdefault("QUORATE_SEED", "0")

    # Start the longest jobs first, so that none of them is left to run at the end. Without figures from an
    # earlier run, the suites start in alphabetical order.
    times_file = server.with_name("test-seconds.json")
    seconds: dict[str, float] = {}
    with suppress(FileNotFoundError, json.JSONDecodeError):
        seconds = json.loads(times_file.read_text())
    jobs.sort(key=lambda job: -seconds.get(job.name, JOB_SECONDS_MAX))

    if selection.has_tests_outside_programs:
        print("== Running the tests: expect 10 to 30 minutes on two cores, and less on more", flush=True)
    runner = Runner(len(jobs))
    runner.run_groups(jobs, {Group.IN_PROCESS: 1, Group.CLUSTER: CLUSTERS_AT_ONCE})
    runner.run_groups(jobs, {Group.REAL_TIME: 1, Group.SIMULATOR: min(PROCESSORS, 8)})
    outcomes = runner.outcomes
    times_file.write_text(json.dumps(seconds | {outcome.job.name: round(outcome.seconds, 1) for outcome in outcomes}))
    return 0 if report(outcomes, arguments.no_skips or os.environ.get("CI") == "true") else 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit("interrupted")
