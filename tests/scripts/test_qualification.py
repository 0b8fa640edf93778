"""Tests `make qualify` and `make test-release` with toy units, and checks the real manifest and records."""

import hashlib
import json
import re
import subprocess
import sys
import unittest

from toy_project import ROOT, ToyProject

sys.path.insert(0, str(ROOT / "scripts"))
import run_tests
from qualification.record import unqualified_releases
from qualification.units import MANIFEST, UNIT_MINUTES_MAX, Manifest

BUILDS = """
["build/development"]
run = 'mkdir -p "$CARGO_TARGET_DIR/debug" && printf development >"$CARGO_TARGET_DIR/debug/quorate"'
minutes = 1
cpu_minutes = 1

["build/shipped"]
run = 'mkdir -p "$DIST_DIR" && printf shipped >"$DIST_DIR/quorate" && echo profile >"${PGO_PROFILE:-/dev/null}"'
product = "$DIST_DIR/quorate"
minutes = 2
cpu_minutes = 3
"""
FAILS_UNTIL_FIXED = 'echo "seed ${QUORATE_SEED:-} in $PWD"; test -e "$OUTSIDE/fixed"'


class Qualification(ToyProject):
    def define(self, **units):
        text = BUILDS
        for name, fields in units.items():
            fields = {"run": "true", "minutes": 1, "cpu_minutes": 1} | fields
            text += f"[{name}]\n" + "".join(f"{key} = {json.dumps(value)}\n" for key, value in fields.items())
        self.write(MANIFEST, text)
        return self.commit()

    def qualify(self, *settings, status=0):
        return self.run_command("make", "--silent", "qualify", *settings, status=status)

    def events(self, kind="result"):
        lines = self.run_command("git", "show", "HEAD:tests/qualification/1.0.0.jsonl").splitlines()
        return [event for event in map(json.loads, lines) if event["event"] == kind]

    def verdicts(self):
        return [(result["unit"], result["verdict"]) for result in self.events()]

    def test_time_limit_stops_between_units_and_another_machine_resumes(self):
        check = {"run": "echo '7 passed, 0 failed, 0 skipped'", "needs": ["server"]}
        candidate = self.define(long=check | {"minutes": 15, "cpu_minutes": 30}, short=check)
        self.assertIn("1 of 2 checks have passed", self.qualify("MINUTES=10"))
        self.assertEqual(self.verdicts(), [("build/shipped", "passed"), ("short", "passed")])
        short = self.events()[1]
        self.assertEqual((short["commit"], short["tests_passed"]), (candidate, 7))
        self.assertEqual(short["server_sha256"], hashlib.sha256(b"shipped").hexdigest())

        # Main moves on, and the candidate stays.
        self.define(long={"run": "false"})
        self.switch_to_new_clone()
        self.environment["QUORATE_CACHE"] = str(self.folder / "other cache")
        self.assertTrue((self.checkout / "tests/qualification/1.0.0.profile.tar.zst").exists())
        status = self.qualify("STATUS=1")
        self.assertEqual(
            re.findall(r"^(\S+) +(\d+) +(\d+)$", status, re.MULTILINE),
            [("build/shipped", "2", "3"), ("long", "15", "30")],
        )
        self.assertIn("differs from the candidate", status)
        self.assertIn("the candidate is qualified", self.qualify())
        self.assertEqual(self.verdicts()[2:], [("build/shipped", "passed"), ("long", "passed")])

    def test_units_run_the_shipped_binary_whatever_the_environment_says(self):
        self.define(
            check={"run": '[[ $(<"$QUORATE_BIN") == shipped && ! -v PGO && ! -v QUORATE_SEED ]]', "needs": ["server"]}
        )
        self.environment |= {"QUORATE_BIN": "/bin/true", "PGO": "0", "QUORATE_SEED": "1"}
        self.assertIn("the candidate is qualified", self.qualify())

    def test_pass_after_a_failure_counts_only_with_a_cause(self):
        self.define(flaky={"run": FAILS_UNTIL_FIXED, "random_seed": True}, other={})
        self.qualify(status=2)
        (self.folder / "fixed").touch()
        self.qualify(status=2)
        self.assertEqual(self.verdicts(), [("flaky", "failed"), ("other", "passed")])
        self.assertIn("does not count yet", self.qualify("UNITS=flaky", status=2))
        failure, _, success = self.events()
        self.assertEqual(failure["output"], [f"seed {success['seed']} in $QUORATE_CACHE/tree"])

        self.assertIn("need WHY", self.qualify("EXPLAIN=flaky", status=2))
        self.assertIn("in words", self.qualify("EXPLAIN=flaky", "WHY=...", status=2))
        cause = 'it\'s `a` $(error b) $HOME "c", d'
        self.qualify("EXPLAIN=flaky", f"WHY={cause}")
        self.assertEqual(self.events("cause")[0]["text"], cause)
        self.assertIn("the candidate is qualified", self.qualify("STATUS=1"))
        self.assertIn(("flaky", "failed"), self.verdicts())

    def test_new_candidate_does_not_erase_a_failure(self):
        self.define(flaky={"run": FAILS_UNTIL_FIXED})
        self.qualify(status=2)
        (self.folder / "fixed").touch()
        self.qualify("CANDIDATE=HEAD")
        self.assertNotIn("is qualified", self.qualify("UNITS=flaky", status=2))

    def test_skips_and_changed_files_are_failures(self):
        scripts = ["echo SKIPPED limits: needs root", "echo 'OK (skipped=1)'", "echo '--- SKIP: TestA'", "touch new"]
        self.define(**{f"unit{number}": {"run": script} for number, script in enumerate(scripts)})
        self.qualify(status=2)
        self.assertEqual([verdict for _, verdict in self.verdicts()], ["failed"] * len(scripts))

    def test_failed_build_blocks_only_its_checks(self):
        self.define(**{'"build/broken"': {"run": "false"}, "blocked": {"needs": ["build/broken"]}, "free": {}})
        self.qualify(status=2)
        self.assertEqual(self.verdicts(), [("free", "passed"), ("build/broken", "failed")])

    def test_product_of_a_failed_build_is_built_again(self):
        build = {"run": f'touch "$OUTSIDE/product"; {FAILS_UNTIL_FIXED}', "product": "$OUTSIDE/product"}
        self.define(**{'"build/half"': build, "check": {"needs": ["build/half"]}})
        self.qualify(status=2)
        (self.folder / "fixed").touch()
        self.qualify("EXPLAIN=build/half", "WHY=it was broken")
        self.qualify()
        self.assertEqual(self.verdicts(), [("build/half", "failed"), ("build/half", "passed"), ("check", "passed")])

    def test_named_build_creates_the_files_to_publish(self):
        commit = self.define(check={})
        self.qualify("UNITS=build/shipped")
        self.assertEqual(self.verdicts(), [("build/shipped", "passed")])
        self.assertTrue((self.folder / f"cache/qualification/work/{commit[:8]}/dist/quorate").exists())

    def test_fix_repeats_the_affected_units_and_keeps_the_others(self):
        units = {"fast": {"every_candidate": True}, "affected": {}, "edited": {}, "kept": {"needs": ["server"]}}
        self.define(**units)
        self.qualify()
        self.define(**units | {"edited": {"run": ": other"}})
        self.qualify("CANDIDATE=HEAD", "AFFECTED=aff*", "WHY=only a test has changed")
        self.assertIn("4 of 4 checks have passed, 1 of them on earlier candidates", self.qualify())
        self.assertEqual([unit for unit, _ in self.verdicts()[5:]], ["fast", "affected", "edited"])
        self.assertEqual(self.events("candidate")[1]["kept"], ["kept"])

        self.assertIn("say which results", self.qualify("CANDIDATE=HEAD", "WHY=a fix", status=2))
        self.qualify("CANDIDATE=HEAD", "AFFECTED=all")
        self.assertIn("0 of 4 checks", self.qualify("STATUS=1"))
        self.assertEqual(self.run_command("git", "ls-files", "*.zst"), "")

    def interrupt(self, script):
        self.run_command("mkfifo", self.folder / "started")
        self.define(endless={"run": f'{script}; exec sleep 600 >"$OUTSIDE/started"'})
        run = self.start("scripts/qualify.py")
        with (self.folder / "started").open() as started:
            self.assertIn("another qualification is running", self.qualify(status=2))
            run.terminate()
            # This ends when the unit's process has exited.
            started.read()
        self.assertEqual(run.wait(), 1)

    def test_interruption_stops_the_unit_and_needs_no_cause(self):
        self.interrupt("true")
        self.assertEqual(self.verdicts(), [("endless", "interrupted")])
        self.assertNotIn("EXPLAIN", self.qualify("STATUS=1"))

    def test_interruption_does_not_hide_a_failed_test(self):
        self.interrupt("echo '  3/400 FAILED  1.0 s  cql::a'")
        self.assertEqual(self.verdicts(), [("endless", "failed")])

    def test_wrong_arguments_record_nothing(self):
        self.define(check={})
        for setting, message in {
            "UNITS=typo": "no part or unit matches 'typo'",
            "MINUTES=soon": "positive",
            "STATU=1": "no variable STATU",
            "MINUTES=0": "positive",
            "CANDIDATE=nowhere": "no commit 'nowhere'",
            "WHY=because": "needs EXPLAIN or CANDIDATE",
        }.items():
            self.assertIn(message, self.qualify(setting, status=2))
        self.assertEqual(list((self.checkout / "tests/qualification").glob("*.jsonl")), [])

    def test_released_version_needs_a_complete_record(self):
        self.write("CHANGELOG.md", "## 1.1.0 (unreleased)\n## 1.0.0\n## 0.5.0\n")
        self.define(first={}, second={})
        self.assertEqual(unqualified_releases(self.checkout), {"1.0.0": ["all units"]})
        self.qualify("UNITS=first")
        self.assertEqual(unqualified_releases(self.checkout), {"1.0.0": ["second"]})
        self.qualify()
        self.assertEqual(unqualified_releases(self.checkout), {})

    def test_release_tier_runs_the_working_tree_and_continues_after_a_failure(self):
        self.define(broken={"run": "false"}, check={"run": 'cat "$QUORATE_BIN" uncommitted', "needs": ["server"]})
        self.write("uncommitted", " binary\n")
        output = self.run_command("make", "test-release", status=2)
        self.assertIn("development binary", output)
        self.assertIn("units: 1 passed, 1 failed", output)
        self.assertIn("shipped binary", self.run_command("make", "test-release", "PARTS=check", "SHIPPED=1"))


class ThisProject(unittest.TestCase):
    manifest = Manifest((ROOT / MANIFEST).read_text(), shipped=True)

    def test_every_released_version_is_qualified(self):
        self.assertEqual(unqualified_releases(ROOT), {})

    def test_no_unit_is_expected_to_exceed_the_time_limit(self):
        units = self.manifest.units.values()
        self.assertEqual([unit.name for unit in units if unit.minutes > UNIT_MINUTES_MAX], [])

    def test_every_rust_test_belongs_to_a_unit_with_the_shipped_binary(self):
        for part in run_tests.PARTS:
            units = self.manifest.select([part])
            self.assertEqual({unit.binary for unit in units}, {"$DIST_DIR/quorate"}, part)
            commands = [
                re.search(rf"run_tests.py --part {part}(?: --(only|exclude) (\S+))?$", unit.run) for unit in units
            ]
            # One unit runs all programs but those that have a unit of their own.
            (rest,) = (command for command in commands if command[1] != "only")
            own = [command[2] for command in commands if command[1] == "only"]
            self.assertEqual(rest[2] or "", ",".join(own), part)

    def test_each_soak_has_10000_seeds(self):
        for workload in ("general", "transactions", "feeds"):
            echoes = "\n".join(unit.run for unit in self.manifest.select([f"soak/{workload}-*"]))
            printed = subprocess.check_output(["bash", "-c", echoes.replace("scripts/soak.sh", "echo")], text=True)
            seeds = [
                seed for start, end in re.findall(r"(\d+)\.\.(\d+)", printed) for seed in range(int(start), int(end))
            ]
            self.assertEqual(seeds, list(range(10_000, 20_000)))
