#!/usr/bin/env python3
"""Qualifies a release: runs the units that its candidate has not passed yet, and records their results.

`make qualify` calls this script, and docs/qualification.md describes it.
"""

import argparse
import fcntl
import math
import os
import re
import secrets
import shutil
import signal
import subprocess
import sys
import time
import tomllib
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from qualification.execution import Executor, Outcome, build_environment
from qualification.record import FOLDER, Candidate, Cause, Record, Result
from qualification.schedule import Schedule
from qualification.units import MANIFEST, UNIT_MINUTES_MAX, Manifest, Unit, UsageError

ROOT = Path(__file__).resolve().parent.parent
VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
PROFILE = ROOT / FOLDER / f"{VERSION}.profile.tar.zst"
# Variables that would change what is built or tested.
OVERRIDES = re.compile(
    r"QUORATE_(?!CACHE$).*|PGO.*|DIST_DIR|PROPTEST_.*|.*RUSTFLAGS|C(XX)?FLAGS|CARGO_PROFILE_.*|MAKEFLAGS|MAKELEVEL|MFLAGS"
)
OUTPUT_LINES_KEPT = 60
OUTPUT_COLUMNS_KEPT = 400


def git(*arguments: str | Path, directory: Path = ROOT) -> str:
    done = subprocess.run(["git", *arguments], cwd=directory, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise UsageError(f"git {' '.join(map(str, arguments))}: {done.stderr.strip()}")
    return done.stdout.strip()


def resolve(revision: str) -> str:
    try:
        return git("rev-parse", "--verify", "--end-of-options", f"{revision}^{{commit}}")
    except UsageError:
        raise UsageError(f"this clone has no commit '{revision}'; fetch it, with --unshallow if necessary") from None


def manifest_of(commit: str) -> Manifest:
    return Manifest(git("show", f"{resolve(commit)}:{MANIFEST}"), shipped=True)


def describe_machine() -> str:
    model = re.search(r"^model name\s*: (.*)", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    return f"{len(os.sched_getaffinity(0))} x {model[1] if model else os.uname().machine}"


def commit_record(record: Record, subject: str) -> None:
    """Commits the record and the profile, and nothing else."""
    paths = [record.path, *([PROFILE] if PROFILE.exists() or git("ls-files", PROFILE) else [])]
    if git("status", "--porcelain", "--", *paths):
        git("add", "--", *paths)
        body = "A committed record lets another machine resume the qualification."
        git("commit", "--quiet", "--message", f"qualification: {subject}", "--message", body, "--", *paths)
        print(f"committed {record.path.relative_to(ROOT)}")


def set_candidate(record: Record, revision: str, affected: list[str], reason: str | None) -> None:
    """Names the commit to qualify. The checks that are not affected keep their results."""
    commit = resolve(revision)
    version = tomllib.loads(git("show", f"{commit}:Cargo.toml"))["workspace"]["package"]["version"]
    if version != VERSION:
        raise UsageError(f"{commit[:8]} has version {version}, but this checkout has {VERSION}")
    if record.candidate and record.candidate.commit == commit:
        raise UsageError(f"{commit[:8]} is already the candidate")
    manifest = manifest_of(commit)
    kept: list[str] = []
    if record.passes and not affected:
        raise UsageError("say which results no longer count: AFFECTED=all, or a list or AFFECTED=none, with WHY")
    if record.candidate and affected and affected != ["all"]:
        before = manifest_of(record.candidate.commit).units
        repeated = [] if affected == ["none"] else manifest.select(affected)
        kept = [
            unit.name
            for unit in manifest.checks
            if unit.name in record.passes
            and unit.run == before[unit.name].run
            and not (unit.every_candidate or unit in repeated or unit.name in record.unexplained)
        ]
    else:
        PROFILE.unlink(missing_ok=True)
    voided = [unit.name for unit in manifest.checks if unit.name in record.passes and unit.name not in kept]
    record.append(Candidate(commit, [unit.name for unit in manifest.checks], kept, reason))
    print(f"the candidate for {VERSION} is {commit[:8]}" + (f"; these run again: {' '.join(voided)}" if voided else ""))


class Qualification:
    """The candidate's units on this machine."""

    def __init__(self, record: Record, commit: str) -> None:
        self.record = record
        self.commit = commit
        self.manifest = manifest_of(commit)
        environment = {name: value for name, value in build_environment(ROOT).items() if not OVERRIDES.fullmatch(name)}
        self.cache = Path(environment["QUORATE_CACHE"])
        self.clone = self.cache / "qualification/clone"
        self.work = self.cache / "qualification/work" / commit[:8]
        environment |= {"DIST_DIR": str(self.work / "dist"), "PGO_PROFILE": str(PROFILE)}
        self.executor = Executor(self.clone, environment)
        self.schedule = Schedule(self.manifest, record, self.is_present, lambda unit: self.stamp(unit).exists())
        self.completed: set[str] = set()

    def is_present(self, unit: Unit) -> bool:
        """Returns whether a prerequisite need not run. Other checkouts may have replaced a build without a product."""
        if not unit.product:
            return unit.name in self.completed
        product = self.executor.path(unit.product)
        # A unit that did not pass may have left half of its product. The profile appears whole, or comes from git.
        return product.exists() and (product == PROFILE or self.stamp(unit).exists())

    def is_done(self, unit: Unit) -> bool:
        return unit.name in self.record.passes if unit.is_check else self.is_present(unit)

    def stamp(self, unit: Unit) -> Path:
        return self.work / "passed" / unit.name.replace("/", "-")

    def missing(self) -> list[Unit]:
        return [unit for unit in self.manifest.checks if unit.name not in self.record.passes]

    def check_out(self) -> None:
        """Prepares the clone and the candidate's folder, and deletes the folders of other candidates."""
        for folder in self.work.parent.glob("*"):
            if folder != self.work:
                shutil.rmtree(folder)
        for name in ("logs", "passed"):
            (self.work / name).mkdir(parents=True, exist_ok=True)
        git("init", "--quiet", self.clone)
        git("fetch", "--quiet", "--update-shallow", ROOT, self.commit, directory=self.clone)
        git("checkout", "--quiet", "--force", "-B", "candidate", self.commit, directory=self.clone)
        self.restore_clone()

    def restore_clone(self) -> str:
        """Undoes all changes to the candidate's files, and returns their list."""
        changes = git("status", "--porcelain", directory=self.clone)
        git("reset", "--quiet", "--hard", directory=self.clone)
        git("clean", "--quiet", "--force", "-d", directory=self.clone)
        return changes

    def run(self, patterns: list[str], deadline: float) -> bool:
        """Runs units until none is left that fits before the deadline. Returns whether all of them passed."""
        selected = self.manifest.select(patterns) if patterns else self.manifest.checks
        # A unit that has failed runs again only by name, or when its cause is known.
        blocked = self.record.unexplained - set(patterns)
        has_failed = False
        self.check_out()
        with self.executor.holding_mirror():
            while pending := [unit for unit in selected if not self.is_done(unit)]:
                unit = self.schedule.next_unit(pending, blocked, (deadline - time.monotonic()) / 60)
                if unit is None:
                    if self.schedule.next_unit(pending, blocked, math.inf):
                        print("stopped: no remaining unit fits within MINUTES")
                    else:
                        print("stopped: the remaining units have failed, or need a unit that has")
                    break
                verdict = self.run_unit(unit)
                if verdict == "interrupted":
                    raise KeyboardInterrupt
                if verdict == "failed":
                    blocked.add(unit.name)
                    has_failed = True
            else:
                print("all selected units have passed")
        return not has_failed

    def run_unit(self, unit: Unit) -> str:
        seed = None
        if unit.random_seed:
            # Another seed would not show that the fault is gone.
            failure = self.record.failures.get(unit.name)
            seed = failure.seed if failure else secrets.randbits(32)
        path = self.work / "logs" / f"{self.stamp(unit).name}.log"
        print(f"{time.strftime('%H:%M')} {unit.name}: expect {self.schedule.cost(unit)[0]:.0f} min", flush=True)
        is_repeated_build = not unit.is_check and not unit.product and self.stamp(unit).exists()
        self.stamp(unit).unlink(missing_ok=True)
        with path.open("w") as log:
            outcome = self.executor.run(unit, seed, log)
        if changes := self.restore_clone():
            outcome.fail(f"the unit changed the candidate's files: {changes}")
        if outcome.verdict == "passed" and unit.product and not self.executor.path(unit.product).exists():
            outcome.fail(f"the unit did not create {unit.product}")
        if outcome.verdict != "passed" or not is_repeated_build:
            self.record.append(self.result(unit, seed, outcome))
        if outcome.verdict == "passed":
            self.completed.add(unit.name)
            self.stamp(unit).touch()
        times = f"{outcome.wall_seconds / 60:.1f} min, {outcome.cpu_seconds / 60:.1f} CPU min"
        print(f"      {outcome.verdict}: {times}" + (f"; {outcome.problem}; see {path}" if outcome.problem else ""))
        return outcome.verdict

    def result(self, unit: Unit, seed: int | None, outcome: Outcome) -> Result:
        def portable(line: str) -> str:
            for path, name in ((self.cache, "$QUORATE_CACHE"), (ROOT, "."), (Path.home(), "~")):
                line = line.replace(str(path), name)
            return line[:OUTPUT_COLUMNS_KEPT]

        passed, failed = outcome.counts or (None, None)
        return Result(
            unit=unit.name,
            commit=self.commit,
            verdict=outcome.verdict,
            wall_seconds=round(outcome.wall_seconds),
            cpu_seconds=round(outcome.cpu_seconds),
            machine=describe_machine(),
            tests_passed=passed,
            tests_failed=failed,
            seed=seed,
            server_sha256=outcome.server_sha256,
            problem=outcome.problem and portable(outcome.problem),
            output=list(map(portable, outcome.lines[-OUTPUT_LINES_KEPT:])) if outcome.verdict == "failed" else None,
        )

    def print_missing(self) -> None:
        if steps := self.schedule.steps(self.missing()):
            print(f"{'Still to run':42} {'Minutes':>7} {'CPU min':>7}")
        for unit in steps:
            minutes, cpu_minutes = self.schedule.cost(unit)
            print(f"{unit.name:42} {minutes:7.0f} {cpu_minutes:7.0f}")

    def print_summary(self) -> None:
        record, checks = self.record, self.manifest.checks
        for name in sorted(record.unexplained):
            failure = record.failures[name]
            since = "; it has passed since, which does not count yet" if name in record.passes else ""
            print(f"{name} failed on {failure.commit[:8]} ({failure.problem}){since}")
            print(f"    write down the cause: make qualify EXPLAIN={name} WHY='...'")
        for name, timing in record.timings.items():
            if timing.wall_seconds > UNIT_MINUTES_MAX * 60:
                print(f"{name} took {timing.wall_seconds // 60} minutes; divide it in {MANIFEST}")
        counted = [unit for unit in checks if record.counts(unit.name)]
        earlier = sum(record.passes[unit.name].commit != self.commit for unit in counted)
        print(
            f"{VERSION} at {self.commit[:8]}{'' if record.candidate else ' (no candidate yet)'}: "
            f"{len(counted)} of {len(checks)} checks have passed"
            + (f", {earlier} of them on earlier candidates" if earlier else "")
            + f"; {record.cpu_seconds / 3600:.1f} CPU hours so far"
        )
        if steps := self.schedule.steps(self.missing()):
            hours, cpu_hours = (sum(column) / 60 for column in zip(*map(self.schedule.cost, steps), strict=True))
            print(f"the rest will take about {hours:.1f} hours on two cores, and {cpu_hours:.1f} CPU hours")
        if not record.outstanding():
            print("the candidate is qualified")
        if git("diff", "--name-only", self.commit, "--", ".", f":!{FOLDER}/{VERSION}.*", ":!CHANGELOG.md"):
            print("this checkout differs from the candidate, and the differences are not tested")


@contextmanager
def exclusive() -> Iterator[None]:
    # Without an identity, the record could not be committed at the end.
    git("var", "GIT_COMMITTER_IDENT")
    folder = Path(build_environment(ROOT)["QUORATE_CACHE"]) / "qualification"
    folder.mkdir(parents=True, exist_ok=True)
    with (folder / "lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise UsageError("another qualification is running on this machine") from None
        yield


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--status", action="store_true", help="list what is missing and what it will cost")
    parser.add_argument("--candidate", metavar="COMMIT", help="qualify this commit from now on")
    parser.add_argument("--explain", metavar="UNIT", help="record the cause of this unit's failure")
    parser.add_argument("--why", help="the cause, or why the other results still count for the new candidate")
    parser.add_argument("--affected", type=str.split, default=[], help="what must run again for the new candidate")
    parser.add_argument("--units", type=str.split, default=[], help="run only these parts, units or globs")
    parser.add_argument("--minutes", default="inf", help="start no unit that would end later")
    arguments = parser.parse_args()
    if not re.fullmatch(r"inf|\d*\.?\d+", arguments.minutes) or float(arguments.minutes) == 0:
        raise UsageError(f"MINUTES must be a positive number, not '{arguments.minutes}'")
    arguments.minutes = float(arguments.minutes)
    if arguments.why is not None and not re.search(r"\w", arguments.why):
        raise UsageError("WHY must give the reason in words")
    if sum(map(bool, (arguments.status, arguments.candidate, arguments.explain))) > 1:
        raise UsageError("use only one of STATUS, CANDIDATE and EXPLAIN")
    if arguments.affected and not arguments.candidate:
        raise UsageError("AFFECTED needs CANDIDATE")
    if (arguments.explain or arguments.affected not in ([], ["all"])) and not arguments.why:
        raise UsageError("EXPLAIN and AFFECTED need WHY")
    if arguments.why and not (arguments.explain or arguments.candidate):
        raise UsageError("WHY needs EXPLAIN or CANDIDATE")
    is_run = not (arguments.status or arguments.candidate or arguments.explain)
    if not is_run and (arguments.units or arguments.minutes != math.inf):
        raise UsageError("STATUS, CANDIDATE and EXPLAIN run no units, and so take neither UNITS nor MINUTES")
    return arguments


def run_units(record: Record, patterns: list[str], deadline: float) -> bool:
    if record.candidate is None:
        # A wrong pattern must not fix the candidate.
        manifest_of("HEAD").select(set(patterns))
        set_candidate(record, "HEAD", [], None)
    assert record.candidate
    qualification = Qualification(record, record.candidate.commit)
    try:
        return qualification.run(patterns, deadline) and not record.unexplained
    finally:
        commit_record(record, f"record results for {VERSION}")
        qualification.print_summary()


def main() -> int:
    arguments = parse_arguments()
    deadline = time.monotonic() + arguments.minutes * 60
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    if arguments.status:
        record = Record(ROOT, VERSION)
        qualification = Qualification(record, record.candidate.commit if record.candidate else resolve("HEAD"))
        qualification.print_missing()
        qualification.print_summary()
        return 0
    with exclusive():
        record = Record(ROOT, VERSION)
        if arguments.candidate:
            set_candidate(record, arguments.candidate, arguments.affected, arguments.why)
            commit_record(record, f"name a candidate for {VERSION}")
        elif arguments.explain:
            if arguments.explain not in record.unexplained:
                waiting = ", ".join(sorted(record.unexplained))
                raise UsageError(f"EXPLAIN takes one of: {waiting}" if waiting else "there is no failure to explain")
            record.append(Cause(arguments.explain, arguments.why))
            commit_record(record, f"explain a failure of {arguments.explain}"[:56])
        elif not run_units(record, arguments.units, deadline):
            return 1
    return 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except UsageError as error:
        sys.exit(f"qualify: {error}")
    except KeyboardInterrupt:
        sys.exit("qualify: interrupted")
