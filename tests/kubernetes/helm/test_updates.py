"""Tests rolling updates against an API server and its controllers. The tests report the pods' readiness."""

import base64
import json
import tempfile
import unittest
from pathlib import Path

from charts import parent_chart, released_chart
from tools import CHART, REPOSITORY, CommandError, Object, apply, get, kubectl, run, until, upgrade

MANIFESTS = REPOSITORY / "deploy/kubernetes"
GUARD_MESSAGE = "another pod is not ready"
BIGGER = "--set=resources.limits.memory=1Gi"


def enter_namespace(name: str) -> None:
    apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})
    kubectl("config", "set-context", "--current", f"--namespace={name}")
    until("the namespace takes pods", lambda: get("serviceaccount", "default"))


def pods() -> dict[int, Object]:
    return {int(pod["metadata"]["name"].rpartition("-")[2]): pod["metadata"] for pod in get("pods")["items"]}


def status() -> Object:
    """Returns the status of the StatefulSet, once the controller has acted on its latest change."""

    def is_observed() -> bool:
        found = get("statefulset/quorate")
        return bool(found["status"].get("observedGeneration") == found["metadata"]["generation"])

    until("the controller has seen the change", is_observed)
    return dict(get("statefulset/quorate")["status"])


def report(ordinal: int, *, is_ready: bool) -> None:
    patch = {"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": str(is_ready)}]}}
    kubectl("patch", f"pod/quorate-{ordinal}", "--subresource=status", "--type=merge", "--patch", json.dumps(patch))


def set_strategy(strategy: Object | None) -> None:
    kubectl("patch", "statefulset/quorate", "--patch", json.dumps({"spec": {"updateStrategy": strategy}}))


def is_guarded() -> bool:
    """Tries to delete a pod as the controller does, which sends no options."""
    metadata = pods()[1]
    try:
        kubectl("delete", f"--raw=/api/v1/namespaces/{metadata['namespace']}/pods/{metadata['name']}?dryRun=All")
    except CommandError as error:
        return GUARD_MESSAGE in str(error)
    return False


class Updates(unittest.TestCase):
    def start(self, *, unready: int | None) -> None:
        until("three pods exist", lambda: len(pods()) == 3)
        self.uids = {ordinal: pod["uid"] for ordinal, pod in pods().items()}
        for ordinal in range(3):
            report(ordinal, is_ready=ordinal != unready)
        self.expect_kept(ready=3 if unready is None else 2)

    def expect_kept(self, *, ready: int) -> None:
        """The controller deletes a pod before it writes the status, so no deletion can follow this check."""
        until(f"{ready} pods count as ready or one is replaced", lambda: self.has_changed() or self.has_ready(ready))
        self.assertFalse(self.has_changed(), "a pod was replaced")

    def has_ready(self, count: int) -> bool:
        return bool(status().get("readyReplicas", 0) == count)

    def has_changed(self) -> bool:
        return {ordinal: pod["uid"] for ordinal, pod in pods().items()} != self.uids

    def expect_replaced(self, ordinal: int) -> None:
        """Waits for a new pod with the latest template, and checks that it is the only new one."""
        old = self.uids[ordinal]
        until(f"pod {ordinal} is replaced", lambda: pods().get(ordinal, {}).get("uid", old) != old)
        self.uids[ordinal] = pods()[ordinal]["uid"]
        self.assertEqual(pods()[ordinal]["labels"]["controller-revision-hash"], status()["updateRevision"])
        self.expect_kept(ready=2)

    def expect_rollout(self, *ordinals: int) -> None:
        for ordinal in ordinals:
            self.expect_replaced(ordinal)
            report(ordinal, is_ready=True)

    def expect_first_pod_first(self) -> None:
        self.expect_kept(ready=2)
        kubectl("delete", "pod/quorate-0")
        self.expect_rollout(0, 2, 1)

    def test_upgrade_and_rollback_wait_for_an_unready_pod(self) -> None:
        enter_namespace("upgrade")
        run("helm", "install", "quorate", CHART)
        self.start(unready=0)
        notes = run("helm", "upgrade", "quorate", CHART, BIGGER)
        self.expect_first_pod_first()
        self.assertIn("kubectl -n upgrade delete pod quorate-0\n", notes)

        report(0, is_ready=False)
        self.expect_kept(ready=2)
        run("helm", "rollback", "quorate", "--no-hooks")
        self.expect_first_pod_first()

    def test_update_pauses_when_another_pod_fails(self) -> None:
        enter_namespace("pause")
        run("helm", "install", "quorate", CHART)
        self.start(unready=None)
        upgrade(BIGGER)
        self.expect_replaced(2)
        report(0, is_ready=False)
        self.expect_kept(ready=1)
        report(2, is_ready=True)
        self.expect_kept(ready=2)
        report(0, is_ready=True)
        self.expect_rollout(1, 0)

    def test_rollback_replaces_the_pod_that_an_upgrade_broke(self) -> None:
        enter_namespace("broken")
        run("helm", "install", "quorate", CHART)
        self.start(unready=None)
        upgrade(BIGGER)
        self.expect_replaced(2)
        run("helm", "rollback", "quorate")
        self.expect_rollout(2)
        self.expect_kept(ready=3)

    def test_guard_allows_other_deletions_and_survives_a_reinstallation(self) -> None:
        enter_namespace("again")
        for _ in range(2):
            run("helm", "install", "quorate", CHART)
            self.start(unready=0)
            until("the guard is in effect", is_guarded)
            kubectl("delete", "pod/quorate-1", "--dry-run=server")
            run("helm", "uninstall", "quorate")
            until("the pods are gone", lambda: not pods())

    def test_upgrade_without_the_guard_is_refused_unless_pods_are_replaced_by_hand(self) -> None:
        enter_namespace("unguarded")
        run("helm", "install", "quorate", CHART, "--set=scaleGuard=false")
        self.start(unready=0)
        # Helm would create the guard only after it has changed the StatefulSet.
        for has_guard in ["false", "true"]:
            with self.assertRaisesRegex(CommandError, "not ready: quorate-0"):
                upgrade(BIGGER, f"--set=scaleGuard={has_guard}")
        set_strategy({"type": "OnDelete", "rollingUpdate": None})
        upgrade(BIGGER)
        self.expect_kept(ready=2)
        kubectl("delete", "pod/quorate-0")
        self.expect_rollout(0)
        self.expect_kept(ready=3)
        set_strategy(None)
        self.expect_rollout(2, 1)

    def test_encryption_key_changes_only_in_steps(self) -> None:
        enter_namespace("encryption")
        run("helm", "install", "quorate", CHART)
        upgrade("--set=encryption.keys={old}")
        for skipping in ['["new"]', "[]"]:
            with self.assertRaisesRegex(CommandError, "must keep one of the installed keys"):
                upgrade(f"--set-json=encryption.keys={skipping}")
        upgrade("--set=encryption.keys={old,new}")
        upgrade("--set=encryption.keys={new}")

    def test_internode_secret_changes_only_in_steps(self) -> None:
        def secrets(secret: str, alternate: str) -> str:
            return f"--set=settings.internode_secret={secret},settings.internode_secret_alternate={alternate}"

        enter_namespace("secret")
        run("helm", "install", "quorate", CHART, secrets("old", ""))
        for skipping, step in [
            (secrets("new", "old"), secrets("old", "new")),
            (secrets("new", ""), secrets("new", "old")),
            (secrets("", ""), secrets("new", "")),
        ]:
            with self.assertRaisesRegex(CommandError, "would reject each other"):
                upgrade(skipping)
            upgrade(step)

    def test_new_authority_must_be_trusted_before_it_signs(self) -> None:
        enter_namespace("authority")
        run("helm", "install", "quorate", CHART)
        run("helm", "install", "other", CHART, "--set=scaleGuard=false")
        before, new = get("secret/quorate-tls")["data"], get("secret/other-authority")["data"]
        kubectl("patch", "secret/quorate-authority", "--patch", json.dumps({"data": new}))
        kubectl("annotate", "secret/quorate-tls", "quorate/names=renew", "--overwrite")
        with self.assertRaisesRegex(CommandError, "do not trust the CA"):
            upgrade()
        bundle = base64.b64encode(base64.b64decode(before["ca.crt"]) + base64.b64decode(new["tls.crt"])).decode()
        kubectl("patch", "secret/quorate-tls", "--patch", json.dumps({"data": {"ca.crt": bundle}}))
        upgrade()
        after = get("secret/quorate-tls")["data"]
        self.assertEqual(after["ca.crt"], bundle)
        self.assertNotEqual(after["tls.crt"], before["tls.crt"])

    def test_installation_of_0_5_0_upgrades_alone_and_as_a_dependency(self) -> None:
        directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        released = released_chart(directory)
        for namespace, old, new in [
            ("alone", released, CHART),
            ("dependency", parent_chart(directory, released), parent_chart(directory)),
        ]:
            enter_namespace(namespace)
            run("helm", "install", "quorate", old)
            self.start(unready=None)
            kept = ["statefulset/quorate", "service/quorate-client", "secret/quorate-tls", "secret/quorate-superuser"]
            before = [get(name)["metadata"]["uid"] for name in kept]
            run("helm", "upgrade", "quorate", new)
            self.expect_rollout(2, 1, 0)
            self.assertEqual(before, [get(name)["metadata"]["uid"] for name in kept])

    def test_new_dependency_gets_its_own_name_and_secrets(self) -> None:
        enter_namespace("parent")
        parent = parent_chart(Path(self.enterContext(tempfile.TemporaryDirectory())))
        run("helm", "install", "shop", parent)
        self.assertEqual(get("service/shop-quorate")["spec"]["selector"], {"app.kubernetes.io/name": "shop-quorate"})
        self.assertIn("ca.crt", get("secret/shop-quorate-tls")["data"])
        with self.assertRaisesRegex(CommandError, "set fullnameOverride=shop-quorate"):
            run("helm", "upgrade", "shop", parent, "--set=quorate.nameOverride=db")

    def test_manifests_wait_for_an_unready_pod(self) -> None:
        enter_namespace("quorate")
        kubectl("apply", f"--kustomize={MANIFESTS}")
        kubectl("apply", f"--filename={MANIFESTS}/scale-guard.yaml", f"--filename={MANIFESTS}/update-guard.yaml")
        self.start(unready=0)
        until("the guard is in effect", is_guarded)
        kubectl("rollout", "restart", "statefulset/quorate")
        self.expect_first_pod_first()
