"""Follows one release through its life in the cluster of cluster.py. The tests run in the order of their names."""

import base64
import json
import secrets
import ssl
import subprocess
import unittest
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager

from cluster import MACHINE
from tools import (
    CHART,
    GUARD_MESSAGE,
    PRODUCTION,
    REPOSITORY,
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

ROWS = 100
IMAGE = "--set=image.repository=localhost/quorate,image.tag=quorate"
ZONE = "topology.kubernetes.io/zone"


def create_namespace(name: str) -> None:
    labels = {"pod-security.kubernetes.io/enforce": "restricted"}
    apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": labels}})
    until("the namespace takes pods", lambda: get("-n", name, "serviceaccount", "default"))


def install(namespace: str, *values: str) -> None:
    run("helm", "install", "quorate", CHART, "-n", namespace, IMAGE, *values)


def in_pod(*command: str, namespace: str = "east") -> str:
    return kubectl("-n", namespace, "exec", "quorate-0", "--", "quorate", *command)


def members() -> dict[str, dict[str, object]]:
    nodes = json.loads(in_pod("admin", "status", "--output=json"))["nodes"]
    return {node["address"].removesuffix(".svc:7000").replace(".quorate.", "."): node for node in nodes}


def secret(name: str) -> dict[str, str]:
    return {key: base64.b64decode(value).decode() for key, value in get("secret", name)["data"].items()}


def wait_for_pods(count: int, namespace: str = "east") -> None:
    def is_rolled_out() -> bool:
        found = get("-n", namespace, "statefulset", "quorate")
        status = found["status"]
        counts = [status.get(field, 0) for field in ["replicas", "readyReplicas", "updatedReplicas"]]
        return status.get("observedGeneration") == found["metadata"]["generation"] and counts == [count] * 3

    until(f"{count} pods are ready", is_rolled_out)


def wait_for_members(count: int) -> None:
    wait_for_pods(count)
    expected = {f"quorate-{number}.east": (True, "Normal") for number in range(count)}
    until("all are up", lambda: {name: (node["up"], node["state"]) for name, node in members().items()} == expected)


@contextmanager
def forwarded(port: int) -> Iterator[None]:
    command = ["kubectl", "port-forward", "quorate-0", str(port)]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as forward:
        try:
            assert forward.stdout and forward.stdout.readline().startswith(b"Forwarding")
            yield
        finally:
            forward.terminate()


@contextmanager
def upgrading_until(container: str, *values: str) -> Iterator[None]:
    """Runs an upgrade, and holds its job before this container for the duration of the block."""
    job = ["pods", "--selector=job-name=quorate-decommission"]

    def is_held() -> bool:
        statuses = get(*job)["items"][0]["status"].get("initContainerStatuses", [])
        return any(status["state"].get("waiting", {}).get("reason") == "InvalidImageName" for status in statuses)

    kubectl("cordon", MACHINE)
    with upgrading(*values):
        until("the job has a pod", lambda: get(*job)["items"])
        image = get(*job)["items"][0]["spec"]["containers"][0]["image"]
        kubectl("set", "image", *job, f"{container}=INVALID")
        kubectl("uncordon", MACHINE)
        until(f"the job has reached {container}", is_held)
        yield
        kubectl("set", "image", *job, f"{container}={image}")


class Release(unittest.TestCase):
    def assert_rows(self, level: str = "ALL", table: str = "shop.rows", namespace: str = "east") -> None:
        statements = f"CONSISTENCY {level}; SELECT count(*) FROM {table}"
        self.assertRegex(in_pod("shell", "-e", statements, namespace=namespace), rf"\s{ROWS}\s")

    def test_01_defaults_run_on_one_machine(self) -> None:
        create_namespace("east")
        kubectl("config", "set-context", "--current", "--namespace=east")
        install("east")
        wait_for_members(3)
        statements = [
            "CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 3}",
            "CREATE TABLE shop.rows (n int PRIMARY KEY)",
            "CONSISTENCY QUORUM",
            *(f"INSERT INTO shop.rows (n) VALUES ({n})" for n in range(ROWS)),
        ]
        in_pod("shell", "-e", ";".join(statements))
        self.assert_rows()
        self.assertIn("is valid", in_pod("check-config"))

    def test_02_console_and_bundle_reach_the_outside(self) -> None:
        trust = ssl.create_default_context(cadata=secret("quorate-tls")["ca.crt"])
        trust.check_hostname = False
        with forwarded(9180), urllib.request.urlopen("https://localhost:9180/console/", context=trust) as page:
            self.assertIn(b"Quorate", page.read())
        bundle = subprocess.check_output(["kubectl", "exec", "quorate-0", "--", "quorate", "admin", "bundle", "-"])
        contents = subprocess.check_output(["tar", "--zstd", "--extract", "--to-stdout"], input=bundle)
        self.assertIn(b"quorate-2.quorate.east.svc", contents)

    def test_03_upgrade_turns_on_backups_and_keeps_the_secrets(self) -> None:
        before = [secret(name) for name in ["quorate-superuser", "quorate-authority"]]
        hosts = {name: node["host_id"] for name, node in members().items()}
        kubectl("create", "secret", "generic", "quorate-backup", f"--from-literal=key={secrets.token_hex(32)}")
        claim = {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}}
        apply({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "backups"}, "spec": claim})
        repository = {"url": "file:///var/backups/quorate", "key_files": ["/etc/quorate/backup/key"]}
        upgrade(
            f"--set-json=backup.repositories.main={json.dumps(repository)}",
            "--set=backup.claimName=backups,tls.extraNames={db.example.com},settings.page_size=1000",
            "--set=networkPolicy.enabled=true,external.enabled=true,monitoring.dashboard=true",
            "--set=console.ingress.enabled=true,console.ingress.host=console.example.com",
        )
        wait_for_members(3)
        self.assertEqual(before, [secret(name) for name in ["quorate-superuser", "quorate-authority"]])
        self.assertEqual(hosts, {name: node["host_id"] for name, node in members().items()})
        in_pod("shell", "--tls-server-name=db.example.com", "-e", "SELECT * FROM shop.rows LIMIT 1")
        in_pod("admin", "backup", "init", "main")
        in_pod("admin", "backup", "run", "main")
        in_pod("admin", "restore", "main", "shop", "--as", "copy")
        self.assert_rows(table="copy.rows")
        in_pod("shell", "-e", "DROP KEYSPACE copy")

    def test_04_changes_that_would_stop_the_nodes_are_refused(self) -> None:
        for value, reason in [
            ("zones.rack=other", "cannot change"),
            ("datacenter=other", "cannot change"),
            ("dnsSuffix=svc.cluster.local", "dnsSuffix cannot change"),
            ("storage.size=3Gi", "Growing the volumes"),
        ]:
            with self.subTest(value), self.assertRaisesRegex(CommandError, reason):
                upgrade(f"--set={value}")

    def test_05_lowering_the_count_without_a_decommission_is_refused(self) -> None:
        upgrade("--set=replicas=5")
        wait_for_members(5)
        for command in [
            ["kubectl", "scale", "statefulset/quorate", "--replicas=4"],
            ["kubectl", "scale", "statefulset/quorate", "--replicas=0"],
            ["kubectl", "patch", "statefulset/quorate", '--patch={"spec": {"replicas": 4}}'],
            ["helm", "rollback", "quorate"],
            ["helm", "upgrade", "quorate", str(CHART), "--reuse-values", "--set=replicas=4", "--no-hooks"],
        ]:
            with self.subTest(command), self.assertRaisesRegex(CommandError, GUARD_MESSAGE):
                run(*command)
        wait_for_members(5)

    def test_06_upgrade_decommissions_before_it_deletes_pods(self) -> None:
        # An earlier attempt may have ended after the first node.
        in_pod("admin", "apply", "leave", "quorate-4")
        with upgrading_until("confirm-4", "--set=replicas=3"):
            self.assertEqual(len(members()), 3)
            # A node that has left joins again when its pod restarts.
            kubectl("delete", "pod", "quorate-4")
            until("the node has joined again", lambda: members().get("quorate-4.east", {}).get("state") == "Normal")
        wait_for_members(3)
        self.assert_rows()

    def test_07_upgrade_keeps_the_pods_if_the_decommission_is_refused(self) -> None:
        with self.assertRaisesRegex(CommandError, "quorate-decommission"):
            upgrade("--set=replicas=2")
        self.assertIn("shop", kubectl("logs", "job/quorate-decommission", "--all-containers", "--ignore-errors"))
        with self.assertRaisesRegex(CommandError, GUARD_MESSAGE):
            run("helm", "rollback", "quorate", last_revision())
        wait_for_members(3)

    def test_08_pods_added_by_hand_are_removed_only_by_hand(self) -> None:
        kubectl("scale", "statefulset/quorate", "--replicas=4")
        with self.assertRaisesRegex(CommandError, "scaled to 4 without Helm"):
            upgrade("--set=replicas=3")
        wait_for_members(4)
        in_pod("admin", "apply", "leave", "quorate-3")
        generation = get("statefulset", "quorate")["metadata"]["generation"]
        patch = f"\nmetadata: {{annotations: {{quorate/decommissioned: '{generation}'}}}}\nspec: {{replicas: 3}}"
        kubectl("patch", "statefulset/quorate", "--patch", patch)
        wait_for_members(3)

    def test_09_volume_size_changes_without_a_restart(self) -> None:
        pod = get("pod", "quorate-0")["metadata"]["uid"]
        for number in range(3):
            patch = '--patch={"spec": {"resources": {"requests": {"storage": "3Gi"}}}}'
            kubectl("patch", "pvc", f"data-quorate-{number}", patch)
        kubectl("delete", "pvc", "data-quorate-3", "data-quorate-4")
        kubectl("delete", "statefulset", "quorate", "--cascade=orphan")
        with self.assertRaisesRegex(CommandError, "without decommissioning"):
            upgrade("--set=replicas=2")
        upgrade("--set=replicas=3,storage.size=3Gi")
        wait_for_members(3)
        self.assertEqual(pod, get("pod", "quorate-0")["metadata"]["uid"])

    def test_10_second_datacenter_joins(self) -> None:
        create_namespace("west")
        for name in ["quorate-authority", "quorate-superuser"]:
            copy = kubectl("get", "secret", name, "--output=yaml").replace("  namespace: east\n", "")
            kubectl("create", "-n", "west", "--filename=-", text=copy)
        west = [{"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "west"}}}]
        upgrade(f"--set-json=networkPolicy.nodes={json.dumps(west)}")
        install("west", "--set=replicas=2,datacenter=dc2,join={quorate-0.quorate.east.svc},dnsSuffix=svc.cluster.local")
        wait_for_pods(2, "west")
        upgrade("--namespace=west", "--set=replicas=1")
        wait_for_pods(1, "west")
        self.assertEqual([name for name in members() if "west" in name], ["quorate-0.west.svc.cluster.local:7000"])
        in_pod("admin", "apply", "replication", "shop", "dc1=3", "dc2=1")
        self.assert_rows("LOCAL_QUORUM", namespace="west")

        in_pod("admin", "apply", "replication", "shop", "dc1=3")
        in_pod("admin", "leave", namespace="west")
        run("helm", "uninstall", "quorate", "-n", "west")
        wait_for_members(3)

    def test_11_reinstallation_finds_the_data_and_the_password(self) -> None:
        run("helm", "uninstall", "quorate")
        until("the pods are gone", lambda: not get("pods", "--selector=app.kubernetes.io/name=quorate")["items"])
        certificate = secret("quorate-tls")
        kubectl("delete", "secret", "quorate-tls")
        install("east")
        wait_for_members(3)
        self.assertEqual(certificate["ca.crt"], secret("quorate-tls")["ca.crt"])
        self.assert_rows()
        run("helm", "uninstall", "quorate")

    def test_12_production_values_put_each_pod_in_its_own_zone(self) -> None:
        """Uses machines without kubelets, so the pods are scheduled but do not start."""
        create_namespace("quorate")
        capacity = {"cpu": "8", "memory": "32Gi", "pods": "10"}
        for number, zone in enumerate("aabc"):
            name = f"machine-{number}"
            metadata = {"name": name, "labels": {"kubernetes.io/hostname": name, ZONE: zone}}
            apply({"apiVersion": "v1", "kind": "Node", "metadata": metadata, "status": {"allocatable": capacity}})
            spec = {"storageClassName": "local", "capacity": {"storage": "100Gi"}, "hostPath": {"path": "/unused"}}
            spec["accessModes"] = ["ReadWriteOnce"]
            apply({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": spec})
        tolerations = '--set-json=tolerations=[{"operator": "Exists"}]'
        install("quorate", PRODUCTION, "--set=zones.topologyLabels=true", tolerations)

        def zones() -> list[str]:
            return sorted(pod["metadata"]["labels"].get(ZONE, "") for pod in get("-n", "quorate", "pods")["items"])

        until("each pod knows its zone", lambda: zones() == ["a", "b", "c"])

    def test_13_chart_adopts_the_manifests(self) -> None:
        run("helm", "uninstall", "quorate", "-n", "quorate")
        kubectl("apply", "-n", "quorate", f"--kustomize={REPOSITORY}/deploy/kubernetes")
        before = get("-n", "quorate", "statefulset", "quorate")["metadata"]["uid"]
        own_secrets = "--set=tls.source=secret,superuser.generate=false,zones.topologyLabels=true"
        install("quorate", PRODUCTION, own_secrets, "--take-ownership", "--force-conflicts")
        self.assertEqual(before, get("-n", "quorate", "statefulset", "quorate")["metadata"]["uid"])
