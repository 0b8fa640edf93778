"""Runs a release with encryption, both kinds of login and an audit log. The tests run in the order of their names."""

import base64
import json
import secrets
import time
import unittest

from cluster import TOP
from test_release import create_namespace, in_pod, install, wait_for_members
from tools import CommandError, apply, get, kubectl, run, until, upgrade

MARKER = secrets.token_hex(16)
SELECT = "SELECT note FROM shop.rows WHERE n = 1"
ISSUER = "https://id.example.com"
IDENTITY = "spiffe://example.com/billing"


def encoded(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def create_token_keys() -> None:
    run("openssl", "genrsa", "-out", TOP / "issuer.key", "2048")
    modulus = run("openssl", "rsa", "-in", TOP / "issuer.key", "-noout", "-modulus").strip().partition("=")[2]
    keys = {"keys": [{"kty": "RSA", "n": encoded(bytes.fromhex(modulus)), "e": "AQAB"}]}
    kubectl("create", "configmap", "token-keys", f"--from-literal=keys.json={json.dumps(keys)}")


def token(audience: str) -> str:
    claims = {"iss": ISSUER, "aud": audience, "sub": "accountants", "exp": int(time.time()) + 600}
    signed = ".".join(encoded(json.dumps(part).encode()) for part in [{"alg": "RS256"}, claims])
    run("openssl", "dgst", "-sha256", "-sign", TOP / "issuer.key", "-out", TOP / "signature", text=signed)
    return f"{signed}.{encoded((TOP / 'signature').read_bytes())}"


def create_certificate(name: str, *options: str) -> None:
    files = ["-keyout", f"{TOP}/{name}.key", "-out", f"{TOP}/{name}.crt"]
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-noenc", "-subj", f"/CN={name}", *files, *options)


def create_client_certificate() -> None:
    create_certificate("clients")
    signing = ["-CA", f"{TOP}/clients.crt", "-CAkey", f"{TOP}/clients.key"]
    extensions = [f"-addext=subjectAltName=URI:{IDENTITY}", "-addext=basicConstraints=critical,CA:FALSE"]
    create_certificate("billing", *signing, *extensions)
    kubectl("create", "secret", "generic", "clients", f"--from-file=ca.crt={TOP}/clients.crt")
    kubectl("create", "secret", "tls", "billing", f"--cert={TOP}/billing.crt", f"--key={TOP}/billing.key")


def select_with_certificate() -> str:
    """Runs the shell in an application's pod, which has no password, and returns its output."""
    node = get("pod", "quorate-0")["spec"]
    options = ["--host=quorate-0.quorate.east.svc", "--tls-ca=/tls/ca.crt"]
    options += ["--tls-certificate=/billing/tls.crt", "--tls-key=/billing/tls.key"]
    container = {key: node["containers"][0][key] for key in ["name", "image", "securityContext"]}
    container["command"] = ["quorate", "shell", *options, "-e", SELECT]
    container["volumeMounts"] = [{"name": name, "mountPath": f"/{name}"} for name in ["tls", "billing"]]
    volumes = [
        {"name": "tls", "secret": {"secretName": "quorate-tls", "items": [{"key": "ca.crt", "path": "ca.crt"}]}},
        {"name": "billing", "secret": {"secretName": "billing"}},
    ]
    spec = {"containers": [container], "volumes": volumes, "restartPolicy": "Never"}
    spec["securityContext"] = node["securityContext"]
    apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "billing"}, "spec": spec})
    until("the shell has ended", lambda: get("pod", "billing")["status"]["phase"] in ["Succeeded", "Failed"])
    return kubectl("logs", "billing")


class Security(unittest.TestCase):
    def assert_row_is_only_encrypted(self) -> None:
        self.assertIn(MARKER, in_pod("shell", "-e", f"CONSISTENCY ALL; {SELECT}"))
        files = [path for path in TOP.glob("volume-*/**/*") if path.is_file()]
        self.assertEqual(len({path.relative_to(TOP).parts[0] for path in files}), 3)
        self.assertEqual([path for path in files if MARKER.encode() in path.read_bytes()], [])

    def test_1_volumes_reveal_no_row(self) -> None:
        create_namespace("east")
        kubectl("config", "set-context", "--current", "--namespace=east")
        keys = [f"--from-literal={name}={secrets.token_hex(32)}" for name in ["old", "new"]]
        kubectl("create", "secret", "generic", "quorate-encryption", *keys)
        create_token_keys()
        create_client_certificate()
        install(
            "east",
            "--set=encryption.keys={old},logins.certificates.authoritySecretName=clients",
            f"--set=logins.tokens.keysConfigMapName=token-keys,logins.tokens.issuer={ISSUER}",
            "--set=logins.tokens.audience=shop,tls.clientVersionMin=TLSv1.3",
            "--set=audit.destination=stdout,audit.roles={billing}",
        )
        wait_for_members(3)
        statements = [
            "CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 3}",
            "CREATE TABLE shop.rows (n int PRIMARY KEY, note text)",
            "CREATE ROLE billing WITH LOGIN = true",
            "GRANT SELECT ON shop.rows TO billing",
            f"ADD IDENTITY '{IDENTITY}' TO ROLE 'billing'",
            "ADD IDENTITY 'jwt:accountants' TO ROLE 'billing'",
            "CONSISTENCY ALL",
            f"INSERT INTO shop.rows (n, note) VALUES (1, '{MARKER}')",
        ]
        in_pod("shell", "-e", ";".join(statements))
        self.assert_row_is_only_encrypted()

    def test_2_token_logs_in_and_is_audited(self) -> None:
        self.assertIn(MARKER, in_pod("shell", "-u", "billing", "-p", token("shop"), "-e", SELECT))
        with self.assertRaisesRegex(CommandError, "password"):
            in_pod("shell", "-u", "billing", "-p", token("other"), "-e", SELECT)

        def is_audited() -> bool:
            logs = [kubectl("logs", f"quorate-{number}") for number in range(3)]
            return any('"billing"' in line and "shop.rows" in line for log in logs for line in log.splitlines())

        until("the audit log has the read", is_audited)

    def test_3_certificate_logs_in(self) -> None:
        self.assertIn(MARKER, select_with_certificate())

    def test_4_key_changes_in_two_steps(self) -> None:
        with self.assertRaisesRegex(CommandError, "must keep one of the installed keys"):
            upgrade("--set=encryption.keys={new}")
        for keys in ["old,new", "new"]:
            upgrade(f"--set=encryption.keys={{{keys}}}")
            wait_for_members(3)
        self.assert_row_is_only_encrypted()
