"""Tests the chart against an API server and its controllers. No pod runs, so the tests report the result of each job.

The tests run in the order of their names.
"""

import json
import unittest
from collections.abc import Iterator
from contextlib import contextmanager

from tools import (
    CHART,
    GUARD_MESSAGE,
    PRODUCTION,
    CommandError,
    apply,
    get,
    kubectl,
    last_revision,
    run,
    until,
    upgrade,
    upgrading,
)

JOB = "job/quorate-decommission"
TIME = "2026-01-01T00:00:00Z"


def end_job(*conditions: str, **status: object) -> None:
    until("a new job exists", lambda: not get(JOB)["status"])
    status.update(startTime=TIME, conditions=[{"type": condition, "status": "True"} for condition in conditions])
    kubectl("patch", JOB, "--subresource=status", "--type=merge", "--patch", json.dumps({"status": status}))


def complete_job() -> None:
    # Before 1.31, only a job with a success policy may have this condition. Later, every complete job must.
    is_recent = int(json.loads(kubectl("get", "--raw=/version"))["minor"].rstrip("+")) >= 31
    conditions = ["SuccessCriteriaMet", "Complete"] if is_recent else ["Complete"]
    end_job(*conditions, succeeded=1, completionTime=TIME)


def is_frozen() -> bool:
    try:
        kubectl("annotate", "statefulset/quorate", "probe=1", "--dry-run=server")
    except CommandError as error:
        return "freeze" in str(error)
    return False


@contextmanager
def frozen() -> Iterator[None]:
    """Makes every update of a StatefulSet fail."""
    common = {"apiVersion": "admissionregistration.k8s.io/v1", "metadata": {"name": "freeze"}}
    rule = {"apiGroups": ["apps"], "apiVersions": ["v1"], "operations": ["UPDATE"], "resources": ["statefulsets"]}
    policy = {"matchConstraints": {"resourceRules": [rule]}, "validations": [{"expression": "false"}]}
    binding = {"policyName": "freeze", "validationActions": ["Deny"]}
    apply(
        {**common, "kind": "ValidatingAdmissionPolicy", "spec": policy},
        {**common, "kind": "ValidatingAdmissionPolicyBinding", "spec": binding},
    )
    until("updates fail", is_frozen)
    yield
    kubectl("delete", "validatingadmissionpolicybinding/freeze")
    until("updates succeed", lambda: not is_frozen())


def is_guarded() -> bool:
    try:
        kubectl("scale", "statefulset/quorate", "--replicas=0", "--dry-run=server")
    except CommandError as error:
        return GUARD_MESSAGE in str(error)
    return False


class ApiServer(unittest.TestCase):
    def assert_replicas(self, count: int) -> None:
        self.assertEqual(get("statefulset/quorate")["spec"]["replicas"], count)

    def test_1_objects_are_accepted(self) -> None:
        run("helm", "install", "production", CHART, PRODUCTION, "--set=zones.rack=all")
        run("helm", "install", "quorate", CHART)
        upgrade(
            "--set=replicas=5,networkPolicy.enabled=true,external.enabled=true,monitoring.dashboard=true",
            "--set=console.ingress.enabled=true,console.ingress.host=console.example.com",
        )
        until("the guard is in effect", is_guarded)

    def test_2_failed_job_cannot_be_skipped(self) -> None:
        with self.assertRaisesRegex(CommandError, "quorate-decommission"), upgrading("--set=replicas=4"):
            end_job("FailureTarget", "Failed", failed=1)
        failed = last_revision()
        with self.assertRaisesRegex(CommandError, GUARD_MESSAGE):
            upgrade("--set=replicas=4", "--no-hooks")
        with self.assertRaisesRegex(CommandError, GUARD_MESSAGE):
            run("helm", "rollback", "quorate", failed)
        self.assert_replicas(5)

    def test_3_successful_job_lowers_the_count_once(self) -> None:
        with upgrading("--set=replicas=4"):
            complete_job()
        self.assert_replicas(4)
        upgrade("--set=replicas=5")
        with self.assertRaisesRegex(CommandError, GUARD_MESSAGE):
            run("helm", "rollback", "quorate")
        self.assertEqual(get("jobs")["items"], [])
        with self.assertRaisesRegex(CommandError, GUARD_MESSAGE):
            upgrade("--set=replicas=4", "--no-hooks")
        self.assert_replicas(5)

    def test_4_job_of_a_failed_upgrade_does_not_count_later(self) -> None:
        with frozen(), self.assertRaisesRegex(CommandError, "freeze"), upgrading("--set=replicas=4"):
            complete_job()
        failed = last_revision()
        # This comes first, because a rollback with hooks empties the job's record.
        with self.assertRaisesRegex(CommandError, GUARD_MESSAGE):
            run("helm", "rollback", "quorate", failed, "--no-hooks")
        with self.assertRaisesRegex(CommandError, GUARD_MESSAGE):
            upgrade("--set=replicas=4", "--no-hooks")
        with self.assertRaisesRegex(CommandError, GUARD_MESSAGE):
            run("helm", "rollback", "quorate", failed)
        self.assert_replicas(5)

    def test_5_declaration_by_hand_lowers_the_count(self) -> None:
        annotations = {"quorate/decommissioned": str(get("statefulset/quorate")["metadata"]["generation"])}
        patch = {"metadata": {"annotations": annotations}, "spec": {"replicas": 0}}
        kubectl("patch", "statefulset/quorate", "--patch", json.dumps(patch))
        self.assert_replicas(0)

    def test_6_restart_and_reinstallation_need_a_pod_for_each_claim(self) -> None:
        with self.assertRaisesRegex(CommandError, "data-quorate-3, data-quorate-4"):
            upgrade("--set=replicas=3", "--force-conflicts")
        run("helm", "uninstall", "quorate")
        until("the pods are gone", lambda: not get("pods", "--selector=app.kubernetes.io/name=quorate")["items"])
        kubectl("delete", "pvc", "data-quorate-3")
        with self.assertRaisesRegex(CommandError, "data-quorate-4.*replicas=5"):
            run("helm", "install", "quorate", CHART)
        kubectl("delete", "pvc", "data-quorate-4")
        run("helm", "install", "quorate", CHART)
        self.assert_replicas(3)

    def test_7_guard_of_a_reinstallation_sees_new_revisions(self) -> None:
        upgrade("--set=replicas=5")
        until("the guard is in effect", is_guarded)
        self.test_4_job_of_a_failed_upgrade_does_not_count_later()
        run("helm", "uninstall", "quorate", "production")
