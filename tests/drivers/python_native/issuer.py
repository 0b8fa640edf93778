"""An identity provider for tests, which signs tokens with PyJWT.

Usage: issuer.py DIRECTORY SECONDS

Prints a token that is valid for that time. The first run creates the private key and keys.json in the directory.
"""

import json
import sys
import time
from pathlib import Path

import jwt
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

ISSUER = "https://id.example"
AUDIENCE = "quorate"


def private_key(algorithm):
    if algorithm == "EdDSA":
        return ed25519.Ed25519PrivateKey.generate()
    if algorithm.startswith("ES"):
        return ec.generate_private_key({"ES256": ec.SECP256R1, "ES384": ec.SECP384R1}[algorithm]())
    return rsa.generate_private_key(public_exponent=65537, key_size=2048)


class Signer:
    """A private key with its algorithm and its ID."""

    def __init__(self, algorithm, key_id, key=None):
        self.algorithm = algorithm
        self.key_id = key_id
        self.key = key or private_key(algorithm)

    def public_jwk(self):
        text = jwt.get_algorithm_by_name(self.algorithm).to_jwk(self.key.public_key())
        return json.loads(text) | {"kid": self.key_id, "alg": self.algorithm}

    def token(self, seconds=600, **changes):
        return jwt.encode(claims(seconds) | changes, self.key, self.algorithm, headers={"kid": self.key_id})


def claims(seconds):
    expiry = int(time.time()) + seconds
    return {"iss": ISSUER, "aud": AUDIENCE, "sub": "ann@example", "groups": ["staff", "team"], "exp": expiry}


def publish(directory, signers):
    """Replaces the key file in one step, so that a node never reads a part of it."""
    fresh = Path(directory, "keys.fresh")
    fresh.write_text(json.dumps({"keys": [signer.public_jwk() for signer in signers]}))
    fresh.replace(Path(directory, "keys.json"))


def main():
    directory, seconds = sys.argv[1:]
    pem = Path(directory, "private.pem")
    if pem.exists():
        signer = Signer("ES256", "first", serialization.load_pem_private_key(pem.read_bytes(), None))
    else:
        signer = Signer("ES256", "first")
        form = (serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
        pem.write_bytes(signer.key.private_bytes(*form))
        publish(directory, [signer])
    print(signer.token(int(seconds)))


if __name__ == "__main__":
    main()
