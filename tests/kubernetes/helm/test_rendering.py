"""Tests what the chart renders, without a cluster."""

import json
import re
import tempfile
import tomllib
import unittest
from pathlib import Path

from tools import CHART, PRODUCTION, REPOSITORY, CommandError, kubectl, run

MANIFESTS = REPOSITORY / "deploy/kubernetes"


def render(*arguments: str, version: str = "1.35.0") -> str:
    return run("helm", "template", "quorate", CHART, "--namespace=quorate", f"--kube-version={version}", *arguments)


def only(*templates: str) -> list[str]:
    return [f"--show-only=templates/{name}.yaml" for name in templates]


def normalized(manifests: str) -> str:
    """Removes comments and differences of order and style."""
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "all.yaml").write_text(manifests)
        Path(directory, "kustomization.yaml").write_text("{namespace: quorate, resources: [all.yaml]}")
        return kubectl("kustomize", directory)


class Rendering(unittest.TestCase):
    maxDiff = None

    def test_chart_passes_lint_and_has_the_version_of_the_program(self) -> None:
        run("helm", "lint", "--strict", CHART)
        version = tomllib.loads((REPOSITORY / "Cargo.toml").read_text())["workspace"]["package"]["version"]
        self.assertIn(f"\nversion: {version}\nappVersion: {version}\n", (CHART / "Chart.yaml").read_text())

    def test_manifests_equal_the_production_values(self) -> None:
        chart = normalized(render(PRODUCTION, "--set=image.tag=any", *only("statefulset", "services", "budget")))
        chart = chart.replace("quorate:any", "quorate").replace('  annotations:\n    quorate/replicas: "3"\n', "")
        self.assertEqual(kubectl("kustomize", str(MANIFESTS)), chart)

    def test_optional_manifests_equal_the_chart(self) -> None:
        certificates = render("--set=tls.source=cert-manager", *only("certificates"))
        self.assertEqual(kubectl("kustomize", str(MANIFESTS / "cert-manager")), normalized(certificates))
        for name in ["scale-guard", "update-guard"]:
            guard = (MANIFESTS / f"{name}.yaml").read_text()
            self.assertEqual(normalized(guard), normalized(render(*only(name))))

    def test_defaults_need_no_zones_and_no_recent_kubernetes(self) -> None:
        self.assertNotIn("topology.kubernetes.io/zone", render(*only("statefulset"), version="1.30.0"))
        with self.assertRaisesRegex(CommandError, "does not tell a pod its zone"):
            render(PRODUCTION, version="1.34.0")
        render(PRODUCTION, "--set=zones.rack=all", version="1.34.0")

    def test_bad_values_are_refused_with_the_reason(self) -> None:
        for values, reason in [
            ("replica=3", "replica"),
            ("replicas=0", "replicas"),
            ("tls.source=none", "source"),
            ("tls.clientVersionMin=TLSv1.1", "clientVersionMin"),
            ("tls.revocation.internodeKey=a", "both secretName and a key"),
            ("tls.revocation.secretName=a", "both secretName and a key"),
            ("tls.revocation.secretName=a,tls.revocation.clientKey=a", "needs logins.certificates"),
            ("audit.roles={a}", "need audit.destination"),
            ("audit.destination=stdout,audit.tables={shop.*}", "tables"),
            ("audit.destination=syslog", "need each other"),
            ("audit.destination=stdout,settings.audit_log=a", "conflicts with"),
            ("tls.clientVersionMin=TLSv1.3,settings.client_tls_version_min=TLSv1.2", "conflicts with"),
            ("storage.size=large", "size"),
            ("resources.limits=null", "limits"),
            ("backup.repositories.main.bucket=b", "bucket"),
            ("monitoring.repositoryUrl=git.example.com", "repositoryUrl"),
            ("settings.seeds=a", "managed by the chart"),
            ("settings.encryption_key_files=a", "managed by the chart"),
            ("encryption.keys={../key}", "keys"),
            ("settings.jwt_keys=/keys.json", "managed by the chart"),
            ("logins.tokens.keysConfigMapName=keys,logins.tokens.issuer=a", "issuer and audience together"),
            ("logins.certificates.required=true", "need authoritySecretName"),
            ("logins.certificates.required=true,logins.certificates.authoritySecretName=a", "needs toolsSecretName"),
            ("image.digest=latest", "digest"),
            ("fullnameOverride=Shop", "fullnameOverride"),
            (f"nameOverride={'a' * 33}", "at most 40"),
            ("commonLabels.app\\.kubernetes\\.io/name=a", "selects the pods"),
            ("podSecurityContext.runAsUser=0", "runAsUser"),
            ("extraEnv[0].name=POD_NAME", "managed by the chart"),
            ("extraEnv[0].name=QUORATE_SEEDS", "managed by the chart"),
            ("extraEnv[0].name=QUORATE_PASSWORD", "managed by the chart"),
            ("extraEnv[0].name=QUORATE_PAGE_SIZE,extraEnv[0].value=a", "settings.page_size"),
            ("extraEnv[0].name=QUORATE_PAGE_SIZE,settings.page_size=1", "conflicts with"),
            ("sidecars[0].image=a", "name"),
            ("sidecars[0].name=quorate", "has the name quorate"),
            ("console.ingress.enabled=true", "console.ingress.host"),
            ("zones.spread=true,replicas=6", "could share a zone"),
            ("join={a},generateSecretsOffline=true", "username and password of a superuser"),
            ("join={a},generateSecretsOffline=true,superuser.generate=false", "the same CA"),
            ("join={a},superuser.generate=false,tls.source=cert-manager", "the same CA"),
        ]:
            with self.subTest(values), self.assertRaisesRegex(CommandError, reason):
                render(f"--set={values}")

    def test_settings_and_repositories_stay_text(self) -> None:
        repositories = {"main": {"url": 'file:///a "b" }', "key_files": ["/k"]}}
        settings = {"memory_bytes": 4294967296, "audit_tables": ["a", "b"], "monitor_role": '$(POD_NAME)"\n'}
        values = [f"--set-json=backup.repositories={json.dumps(repositories)}"]
        values += [f"--set-json=settings={json.dumps(settings)}"]
        rendered = render(*values, *only("statefulset"))
        found = re.findall(r'name: QUORATE_(\w+),?\s+value: (".*")', rendered)
        variables = {name: json.loads(value) for name, value in found}
        self.assertEqual(tomllib.loads(f"value = {variables['REPOSITORIES']}")["value"], repositories)
        self.assertEqual(variables["MEMORY_BYTES"], "4294967296")
        self.assertEqual(variables["AUDIT_TABLES"], "a,b")
        self.assertEqual(variables["MONITOR_ROLE"], '$$(POD_NAME)"\n')

    def test_encryption_keys_are_mounted_from_their_secret(self) -> None:
        self.assertNotIn("encryption", render(*only("statefulset")))
        rendered = render("--set=encryption.keys={old,new}", *only("statefulset"))
        files = "/etc/quorate/encryption/old,/etc/quorate/encryption/new"
        self.assertIn(f'{{name: QUORATE_ENCRYPTION_KEY_FILES, value: "{files}"}}', rendered)
        self.assertIn("{name: encryption, mountPath: /etc/quorate/encryption, readOnly: true}", rendered)
        self.assertIn('{secretName: "quorate-encryption", defaultMode: 288}', rendered)

    def test_audit_and_tls_values_become_settings_and_volumes(self) -> None:
        audit = {"destination": "syslog", "tables": ["a", "b.c"], "roles": ["$(POD_NAME)"], "onFull": "drop"}
        values = [f"--set-json=audit={json.dumps(audit | {'syslogVolume': {'hostPath': {'path': '/run/a'}}})}"]
        values += ["--set=tls.internodeVersionMin=TLSv1.3,tls.revocation.secretName=s,tls.revocation.internodeKey=k"]
        rendered = render(*values, *only("statefulset"))
        found = re.findall(r'name: QUORATE_(AUDIT_\w+|\w+_VERSION_MIN|\w+_LIST), value: (".*")', rendered)
        expected = {
            "AUDIT_ON_FULL": "drop",
            "AUDIT_ROLES": "$$(POD_NAME)",
            "AUDIT_SYSLOG": "/run/syslog/log",
            "AUDIT_TABLES": "a,b.c",
            "INTERNODE_TLS_REVOCATION_LIST": "/etc/quorate/revocation/k",
            "INTERNODE_TLS_VERSION_MIN": "TLSv1.3",
        }
        self.assertEqual({name: json.loads(value) for name, value in found}, expected)
        self.assertIn("{name: revocation, mountPath: /etc/quorate/revocation,", rendered)
        self.assertIn('name: revocation\n          secret: {secretName: "s"', rendered)
        self.assertIn("{name: syslog, mountPath: /run/syslog,", rendered)
        self.assertIn('{"hostPath":{"path":"/run/a"},"name":"syslog"}', rendered)
        for destination, setting in [("stdout", 'STDOUT, value: "true"'), ("file", 'LOG, value: "audit.jsonl"')]:
            self.assertIn(f"QUORATE_AUDIT_{setting}", render(f"--set=audit.destination={destination}"))

    def test_logins_mount_their_files_and_keep_passwords_working(self) -> None:
        self.assertNotRegex(render(*only("statefulset")), "JWT|CERTIFICATE_LOGINS|client-authority|token-keys")
        tokens = {"keysConfigMapName": "provider", "issuer": "https://id.example", "audience": "quorate"}
        logins = {"certificates": {"authoritySecretName": "clients"}, "tokens": tokens}
        rendered = render(f"--set-json=logins={json.dumps(logins)}", *only("statefulset"))
        for expected in [
            'QUORATE_CERTIFICATE_LOGINS, value: "true"',
            'QUORATE_CLIENT_CERTIFICATE_REQUIRED, value: "false"',
            'QUORATE_CLIENT_TLS_AUTHORITY, value: "/etc/quorate/client-authority/ca.crt"',
            'QUORATE_JWT_KEYS, value: "/etc/quorate/token-keys/keys.json"',
            'QUORATE_JWT_ISSUER, value: "https://id.example"',
            'QUORATE_JWT_CLAIM, value: "sub"',
            "mountPath: /etc/quorate/client-authority,",
            "mountPath: /etc/quorate/token-keys,",
            'secretName: "clients"',
            'configMap: {name: "provider"}',
        ]:
            self.assertIn(expected, rendered)

    def test_repository_url_makes_each_runbook_a_link(self) -> None:
        alerts = (REPOSITORY / "deploy/monitoring/alerts.yaml").read_text()
        paths = re.findall(r'runbook_url: "(.*)"', alerts)
        self.assertTrue(paths)
        url = "https://git.example.com/quorate"
        for value in [url, f"{url}/"]:
            rendered = render(f"--set=monitoring.alerts=true,monitoring.repositoryUrl={value}", *only("monitoring"))
            self.assertEqual(re.findall(r'runbook_url: "(.*)"', rendered), [f"{url}/{path}" for path in paths])

    def test_monitoring_objects_hold_every_alert_and_name_the_cluster(self) -> None:
        values = "--set=monitoring.serviceMonitor=true,monitoring.alerts=true,monitoring.dashboard=true"
        rendered = render(values, *only("monitoring"))
        alerts = (REPOSITORY / "deploy/monitoring/alerts.yaml").read_text()
        self.assertIn("\nspec:\n  " + alerts.strip().replace("\n", "\n  "), rendered)
        self.assertIn('targetLabel: cluster\n          replacement: "quorate/quorate"', rendered)
        dashboard = json.loads(rendered.partition("quorate.json: ")[2].splitlines()[0])
        self.assertEqual(dashboard, (REPOSITORY / "deploy/monitoring/dashboard.json").read_text())
