"""Tests the chart as a dependency, under Argo CD, and as an upgrade of 0.5.0, without a cluster."""

import shutil
import tempfile
import unittest
from pathlib import Path

from charts import as_installed, by_key, chart_that_sees, key, objects, parent_chart, released_chart, template
from tools import CHART, CommandError, Object, run

NAME_LABEL = "app.kubernetes.io/name"
OWN_SECRETS = {"superuser": {"generate": False}, "tls": {"source": "cert-manager"}}
# Argo CD runs `helm template` with the API groups and kinds of its cluster.
ARGO_CD = ["--api-versions=apps/v1", "--api-versions=apps/v1/StatefulSet"]
# Values of 0.5.0 that create every optional object.
ALL_OBJECTS: Object = {
    "tls": {"source": "cert-manager"},
    "console": {"ingress": {"enabled": True, "host": "console.example.com"}},
    "external": {"enabled": True},
    "monitoring": {"serviceMonitor": True, "alerts": True, "dashboard": True},
    "networkPolicy": {"enabled": True},
}
MUTUAL_TLS = {"certificates": {"authoritySecretName": "clients", "required": True, "toolsSecretName": "tools"}}
SECRET_REFERENCE = {"name": "QUORATE_INTERNODE_SECRET", "valueFrom": {"secretKeyRef": {"name": "a", "key": "b"}}}


def pod(item: Object) -> Object:
    return dict(item["spec"]["template"]["spec"])


def variables(container: Object) -> Object:
    return {variable["name"]: variable.get("value", variable.get("valueFrom")) for variable in container["env"]}


def selector(item: Object) -> Object:
    found = item.get("spec", {}).get("selector") or item.get("spec", {}).get("podSelector", {})
    return dict(found.get("matchLabels", found))


def claim(name: str, labels: Object) -> Object:
    return {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name, "labels": labels}}


def fixed_fields(item: Object) -> Object:
    """Returns the fields that Kubernetes refuses to change, and those by which nodes and clients find each other."""
    spec = item.get("spec", {})
    if item["kind"] == "StatefulSet":
        fixed = {field: value for field, value in spec.items() if field not in ["replicas", "template"]}
        return fixed | {
            "labels": selector(item).items() <= spec["template"]["metadata"]["labels"].items(),
            "variables": variables(pod(item)["containers"][0]),
            "volumes": pod(item)["volumes"],
            "user": pod(item)["securityContext"],
        }
    return dict(spec) if item["kind"] in ["Service", "PodDisruptionBudget", "NetworkPolicy", "Certificate"] else {}


class ChartTest(unittest.TestCase):
    maxDiff = None

    def setUp(self) -> None:
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def upgraded(self, before: Object, after: Object, *, ready: int = 0) -> dict[str, Object]:
        installed = as_installed(objects(CHART, before), ready=ready)
        return by_key(objects(chart_that_sees(self.directory, installed), after, "--is-upgrade"))


class Dependency(ChartTest):
    def test_objects_and_selectors_do_not_overlap_with_the_parent(self) -> None:
        parent = parent_chart(self.directory, chart_that_sees(self.directory, []), aliases=["orders", "users"])
        items = objects(
            parent, {"orders": ALL_OBJECTS, "users": {"commonLabels": {"app.kubernetes.io/instance": "shop"}}}
        )
        self.assertCountEqual([key(item) for item in items], by_key(items))
        workloads = [item for item in items if item["kind"] in ["Deployment", "StatefulSet"]]
        pods = {item["metadata"]["name"]: item["spec"]["template"]["metadata"]["labels"] for item in workloads}
        self.assertCountEqual(pods, ["shop", "shop-orders", "shop-users"])
        for item in filter(selector, items):
            owner = max((name for name in pods if item["metadata"]["name"].startswith(name)), key=len)
            selected = [name for name, labels in pods.items() if selector(item).items() <= labels.items()]
            self.assertEqual(selected, [owner], key(item))

    def test_dependency_equals_a_release_with_its_name(self) -> None:
        values = ALL_OBJECTS | {"replicas": 2}
        alone = by_key(objects(CHART, values | {"fullnameOverride": "shop-quorate"}))
        parent = parent_chart(self.directory, chart_that_sees(self.directory, []))
        embedded = by_key(objects(parent, {"quorate": values}))
        del embedded["StatefulSet/shop-quorate"]["metadata"]["annotations"]["quorate/dependency"]
        self.assertEqual(alone, {name: embedded[name] for name in alone})
        # Only Helm's own revisions go by the release name.
        text = template(CHART, values | {"fullnameOverride": "db"})
        lines = [line.strip() for line in text.splitlines() if "shop" in line and "quorate.json" not in line]
        self.assertEqual(lines, ['matchLabels: {owner: helm, name: "shop"}'])

    def test_parent_can_lint_disable_and_address_the_dependency(self) -> None:
        parent = parent_chart(self.directory)
        address = '{{ with .Subcharts.quorate }}# {{ include "quorate.clientName" . }}{{ end }}'
        run("helm", "lint", "--strict", "--with-subcharts", parent)
        (parent / "templates/address.yaml").write_text(address)
        self.assertIn("\n# shop-quorate-client.store.svc\n", template(parent, {"quorate": {"enabled": True}}))
        self.assertNotIn("quorate", template(parent, {"quorate": {"enabled": False}}))

    def test_name_cannot_change_but_a_second_cluster_can_be_added(self) -> None:
        self.assertIn("StatefulSet/shop-db", by_key(objects(CHART, {"nameOverride": "db"})))
        with self.assertRaisesRegex(CommandError, "set fullnameOverride=shop\\."):
            self.upgraded({}, {"nameOverride": "db"})
        with self.assertRaisesRegex(CommandError, "set fullnameOverride=db\\."):
            self.upgraded({"fullnameOverride": "db"}, {})
        values = {"orders": {"fullnameOverride": "shop"}}
        installed = as_installed(objects(parent_chart(self.directory, name="app", aliases=["orders"]), values))
        chart = chart_that_sees(self.directory, installed)
        parent = parent_chart(self.directory, chart, name="app", aliases=["orders", "users"])
        after = objects(parent, values | {"users": {"fullnameOverride": "shop-users"}}, "--is-upgrade")
        self.assertLess({"StatefulSet/shop", "StatefulSet/shop-users"}, set(by_key(after)))

    def test_changed_alias_does_not_replace_the_nodes(self) -> None:
        installed = as_installed(objects(parent_chart(self.directory)))
        parent = parent_chart(self.directory, chart_that_sees(self.directory, installed), aliases=["db"])
        with self.assertRaisesRegex(CommandError, "fullnameOverride to shop-quorate if its alias has changed"):
            template(parent, {}, "--is-upgrade")
        after = objects(parent, {"db": {"fullnameOverride": "shop-quorate"}}, "--is-upgrade")
        self.assertIn("StatefulSet/shop-quorate", by_key(after))
        # While its volumes grow, a second cluster has only its claims.
        chart = chart_that_sees(self.directory, [*installed, claim("data-shop-db-0", {NAME_LABEL: "shop-db"})])
        parent = parent_chart(self.directory, chart, aliases=["db"])
        template(parent, {"db": OWN_SECRETS}, "--is-upgrade")

    def test_claims_of_the_parent_are_not_taken_for_old_nodes(self) -> None:
        theirs = claim("data-shop-0", {NAME_LABEL: "shop", "app.kubernetes.io/instance": "shop"})
        parent = parent_chart(self.directory, chart_that_sees(self.directory, [theirs]))
        self.assertIn("StatefulSet/shop-quorate", by_key(objects(parent)))


class UpgradeFrom050(ChartTest):
    def assert_upgrades(self, before: list[Object], after: list[Object]) -> None:
        new = by_key(after)
        self.assertIn("StatefulSet/shop", by_key(before))
        for item in before:
            # Secrets are hooks, which stay when they are not rendered.
            if item["kind"] == "Secret":
                self.assertNotIn(key(item), new)
            else:
                self.assertEqual(fixed_fields(item), fixed_fields(new[key(item)]), key(item))

    def test_release_keeps_its_names_and_immutable_fields(self) -> None:
        old = released_chart(self.directory)
        custom = {"storage": {"className": "fast"}, "podLabels": {"team": "a"}, "settings": {"audit_log": "a"}}
        for values, options in [({}, []), (ALL_OBJECTS | custom, [f"--values={old}/production.yaml"])]:
            before = objects(old, values, *options)
            live = chart_that_sees(self.directory, as_installed(objects(old, values, *options)))
            # With --reuse-values, the defaults of the old chart replace those of the new one.
            reusing = Path(shutil.copytree(live, live.with_name("reusing")))
            shutil.copy(old / "values.yaml", reusing)
            for chart in [CHART, live, reusing]:
                for added in [{}, {"commonLabels": {"tier": "data"}}]:
                    with self.subTest(values=values, chart=chart.name, added=added):
                        self.assert_upgrades(before, objects(chart, values | added, "--is-upgrade", *options))

    def test_dependency_keeps_its_names_and_immutable_fields(self) -> None:
        old = parent_chart(self.directory, released_chart(self.directory), name="app")
        before = objects(old)
        secrets = [item for item in before if item["kind"] == "Secret"]
        uninstalled = [*secrets, claim("data-shop-0", {NAME_LABEL: "shop"})]
        for installed in [as_installed(objects(old)), uninstalled]:
            chart = chart_that_sees(self.directory, installed)
            self.assert_upgrades(before, objects(parent_chart(self.directory, chart, name="app"), {}, "--is-upgrade"))

            aliased = parent_chart(self.directory, chart, name="app", aliases=["db"])
            with self.assertRaisesRegex(CommandError, "fullnameOverride( to |=)shop\\b"):
                template(aliased, {}, "--is-upgrade")
            self.assert_upgrades(before, objects(aliased, {"db": {"fullnameOverride": "shop"}}, "--is-upgrade"))

    def test_dependency_without_access_to_the_cluster_must_be_named(self) -> None:
        old = parent_chart(self.directory, released_chart(self.directory), name="app")
        new = parent_chart(self.directory, name="app")
        advice = "fullnameOverride to shop if so, and otherwise to shop-quorate"
        for values, options in [({}, ARGO_CD), ({}, ["--is-upgrade"]), (OWN_SECRETS, []), (OWN_SECRETS, ARGO_CD)]:
            with self.subTest(values=values, options=options):
                with self.assertRaisesRegex(CommandError, advice):
                    template(new, {"quorate": values}, *options)
                after = objects(new, {"quorate": values | {"fullnameOverride": "shop"}}, *options)
                self.assert_upgrades(objects(old, {"quorate": values}, *options), after)
        with self.assertRaisesRegex(CommandError, advice):
            template(new, {"quorate": {"generateSecretsOffline": True}})

    def test_argo_cd_needs_no_name_for_the_chart_alone(self) -> None:
        self.assert_upgrades(objects(released_chart(self.directory), {}, *ARGO_CD), objects(CHART, {}, *ARGO_CD))


class Secrets(ChartTest):
    def test_rendering_without_a_cluster_is_repeatable_and_names_the_missing_secrets(self) -> None:
        for chart, name in [(CHART, "shop"), (parent_chart(self.directory), "shop-quorate")]:
            text = template(chart)
            self.assertEqual(text, template(chart))
            self.assertNotIn("\nkind: Secret", text)
            self.assertIn(f"the pods wait for: {name}-superuser, {name}-tls.", text)
        self.assertNotIn("the pods wait for", template(CHART, OWN_SECRETS))

    def test_secrets_are_generated_in_a_cluster_or_on_request(self) -> None:
        for items in [objects(chart_that_sees(self.directory, [])), objects(CHART, {"generateSecretsOffline": True})]:
            names = [item["metadata"]["name"] for item in items if item["kind"] == "Secret"]
            self.assertCountEqual(names, ["shop-authority", "shop-superuser", "shop-tls"])


class Values(ChartTest):
    def test_common_labels_reach_every_object_and_pod(self) -> None:
        installed = as_installed(objects(CHART, {"replicas": 4}))
        chart = chart_that_sees(self.directory, installed)
        items = objects(chart, ALL_OBJECTS | {"commonLabels": {"team": "007"}}, "--is-upgrade")
        self.assertLess({"Job", "Role", "RoleBinding", "Secret", "Issuer"}, {item["kind"] for item in items})
        for item in items:
            self.assertEqual(item["metadata"]["labels"]["team"], "007", key(item))
            if item["kind"] in ["StatefulSet", "Job"]:
                labels = item["spec"]["template"]["metadata"]["labels"]
                self.assertEqual(labels, {NAME_LABEL: item["metadata"]["name"], "team": "007"})

    def test_user_digest_and_client_certificate_apply_to_nodes_and_the_job(self) -> None:
        digest = "sha256:" + "0" * 64
        user = {"runAsUser": 1000680000, "runAsGroup": 0, "fsGroup": 1000680000}
        values = {"image": {"digest": digest}, "podSecurityContext": user, "logins": MUTUAL_TLS}
        items = self.upgraded(values | {"replicas": 4}, values)
        node, job = pod(items["StatefulSet/shop"]), pod(items["Job/shop-decommission"])
        self.assertEqual(variables(node["containers"][0])["QUORATE_CLIENT_CERTIFICATE_REQUIRED"], "true")
        for spec in [node, job]:
            self.assertLess(user.items(), spec["securityContext"].items())
            secrets = {volume["name"]: volume["secret"]["secretName"] for volume in spec["volumes"]}
            for container in spec["containers"] + spec.get("initContainers", []):
                self.assertEqual(container["image"], f"quorate@{digest}")
                mounts = {mount["mountPath"]: mount["name"] for mount in container["volumeMounts"]}
                for name in ["QUORATE_TLS_CERTIFICATE", "QUORATE_TLS_KEY"]:
                    self.assertEqual(secrets[mounts[str(Path(variables(container)[name]).parent)]], "tools")

    def test_user_changes_only_while_no_node_runs(self) -> None:
        for values in [{"platformAssignsUser": True}, {"podSecurityContext": {"runAsUser": 1}}]:
            with self.assertRaisesRegex(CommandError, "user cannot change"):
                self.upgraded({}, values, ready=1)
            self.upgraded(values, values, ready=3)
        context = pod(self.upgraded({}, {"platformAssignsUser": True})["StatefulSet/shop"])["securityContext"]
        self.assertCountEqual(context, ["runAsNonRoot", "fsGroupChangePolicy", "seccompProfile"])

    def test_additions_reach_the_pod_unchanged(self) -> None:
        values = {
            "extraEnv": [{"name": "NOTE", "value": '{{ .Release.Name }}: "a"\n'}, SECRET_REFERENCE],
            "extraEnvFrom": [{"configMapRef": {"name": "proxy"}}],
            "extraVolumes": [{"name": "scratch", "emptyDir": {}}],
            "extraVolumeMounts": [{"name": "scratch", "mountPath": "/tmp"}],
            "initContainers": [{"name": "prepare", "image": "a"}],
            "sidecars": [{"name": "agent", "image": "b"}],
        }
        spec = pod(self.upgraded(values, values, ready=3)["StatefulSet/shop"])
        node, *sidecars = spec["containers"]
        found = {
            "extraEnv": node["env"][-2:],
            "extraEnvFrom": node["envFrom"],
            "extraVolumes": spec["volumes"][-1:],
            "extraVolumeMounts": node["volumeMounts"][-1:],
            "initContainers": spec["initContainers"],
            "sidecars": sidecars,
        }
        self.assertEqual(found, values)

    def test_no_volume_of_the_chart_can_be_replaced(self) -> None:
        values = {
            "encryption": {"keys": ["a"]},
            "tls": {"revocation": {"secretName": "a", "clientKey": "a"}},
            "audit": {"destination": "syslog", "syslogVolume": {"emptyDir": {}}},
            "logins": MUTUAL_TLS | {"tokens": {"keysConfigMapName": "a", "issuer": "a", "audience": "a"}},
            "backup": {"claimName": "a"},
        }
        spec = pod(self.upgraded(values, values)["StatefulSet/shop"])
        names = [mount["name"] for mount in spec["containers"][0]["volumeMounts"]]
        self.assertCountEqual(names, ["data", *(volume["name"] for volume in spec["volumes"])])
        for name in names:
            with self.subTest(name), self.assertRaisesRegex(CommandError, f"uses the name {name}"):
                template(CHART, {"extraVolumes": [{"name": name}]})

    def test_no_mount_hides_the_data(self) -> None:
        for path in ["/var/lib/quorate/", "/var/lib/quorate/node", "/var/lib/quorate/node/commitlog"]:
            with self.subTest(path), self.assertRaisesRegex(CommandError, "would hide the node's files"):
                template(CHART, {"extraVolumeMounts": [{"name": "scratch", "mountPath": path}]})
        template(CHART, {"extraVolumeMounts": [{"name": "scratch", "mountPath": "/var/lib/quorate/exports"}]})

    def test_clients_cannot_share_the_authority_of_the_nodes(self) -> None:
        for name in ["shop-tls", "shop-authority"]:
            with self.subTest(name), self.assertRaisesRegex(CommandError, "could join the cluster"):
                template(CHART, {"logins": {"certificates": {"authoritySecretName": name}}})

    def test_numeric_internode_secret_does_not_prevent_an_upgrade(self) -> None:
        first, second = 1234567890123456, 6543210987654321
        before = {"settings": {"internode_secret": first, "internode_secret_alternate": second}}
        self.upgraded(before, before)
        self.upgraded(before, {"settings": {"internode_secret": second, "internode_secret_alternate": first}})

    def test_internode_secret_can_move_into_a_reference_but_not_appear_or_vanish(self) -> None:
        plain, reference = {"settings": {"internode_secret": "a"}}, {"extraEnv": [SECRET_REFERENCE]}
        self.upgraded(plain, reference)
        self.upgraded(reference, plain)
        for before, after in [({}, reference), (reference, {}), (plain, {})]:
            with self.assertRaisesRegex(CommandError, "would reject each other"):
                self.upgraded(before, after)

    def test_upgrade_must_keep_an_encryption_key(self) -> None:
        old = {"encryption": {"keys": ["old"]}}
        self.upgraded(old, {"encryption": {"keys": ["new", "old"]}})
        with self.assertRaisesRegex(CommandError, "must keep one of the installed keys"):
            self.upgraded(old, {"encryption": {"keys": ["new"]}})
