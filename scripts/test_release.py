#!/usr/bin/env python3
"""Runs parts of the release tier on this checkout, and records nothing.

Each part installs and builds what it needs. A part that cannot run fails, and the remaining parts still run.
"""

import argparse
import os
import secrets
import signal
import sys
from dataclasses import replace
from pathlib import Path

from qualification.execution import Executor, build_environment
from qualification.units import BINARIES, DEVELOPMENT_SERVER, MANIFEST, Manifest, Unit, UsageError

ROOT = Path(__file__).resolve().parent.parent


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"a part or a unit of {MANIFEST}")
    parser.add_argument("--shipped", action="store_true", help="test nodes run the binary of `make package`")
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    manifest = Manifest((ROOT / MANIFEST).read_text(), shipped=arguments.shipped)
    checks = manifest.select(arguments.parts)
    if not arguments.parts:
        checks = [unit for unit in manifest.checks if unit.part not in ("style", "fast", "readme", "soak")]
    environment = build_environment(ROOT)
    environment.setdefault("DIST_DIR", f"{environment['CARGO_TARGET_DIR']}/dist")
    other_server = environment.pop("QUORATE_BIN", None)
    executor = Executor(ROOT, environment)
    verdicts: dict[str, str] = {}
    summary: list[str] = []

    def run(unit: Unit) -> None:
        print(f"\n== {unit.name} ==", flush=True)
        seed = None
        if unit.random_seed:
            seed = int(os.environ.get("QUORATE_SEED", secrets.randbits(32)))
            print(f"to repeat this run: QUORATE_SEED={seed} make test-release PARTS={unit.name}")
        if other_server and unit.binary == BINARIES[DEVELOPMENT_SERVER]:
            unit = replace(unit, binary=os.path.abspath(other_server).replace("$", "$$"))
        outcome = executor.run(unit, seed)
        verdicts[unit.name] = outcome.verdict
        times = f"{outcome.wall_seconds:5.0f} s {outcome.cpu_seconds:5.0f} CPU s"
        summary.append(
            f"{outcome.verdict:11} {times}  {unit.name}" + (f": {outcome.problem}" if outcome.problem else "")
        )

    def run_with_prerequisites(check: Unit) -> None:
        # A product may be from other sources, so every build runs once.
        for unit in [*manifest.prerequisites([check], lambda unit: verdicts.get(unit.name) == "passed"), check]:
            if unit.name not in verdicts:
                run(unit)
            if verdicts[unit.name] != "passed":
                break
        if check.name not in verdicts:
            summary.append(f"not run {'':23}  {check.name}")

    with executor.holding_mirror():
        for check in checks:
            if "interrupted" not in verdicts.values():
                run_with_prerequisites(check)
    passed = sum(verdicts.get(check.name) == "passed" for check in checks)
    print("", *summary, f"units: {passed} passed, {len(checks) - passed} failed", sep="\n")
    return 0 if passed == len(checks) else 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except UsageError as error:
        sys.exit(f"test-release: {error}")
    except KeyboardInterrupt:
        sys.exit("interrupted")
