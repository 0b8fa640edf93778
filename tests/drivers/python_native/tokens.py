"""The unmodified driver logs in with tokens of every algorithm, and keys rotate without a restart.

Usage: tokens.py HOST ROLE DIRECTORY, where the directory has the node's jwt_keys
"""

import sys

import jwt
from cassandra.auth import PlainTextAuthProvider
from common import connected, expect, refusal, refused, say, until
from issuer import Signer, claims, publish

ALGORITHMS = ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "EdDSA"]
WRONG = "and/or password are incorrect"


def main():
    host, role, directory = sys.argv[1:]

    def login(token, name=role):
        return {"auth_provider": PlainTextAuthProvider(name, token)}

    signers = [Signer(algorithm, algorithm) for algorithm in ALGORITHMS]
    old = signers[0]
    publish(directory, signers)
    until("the keys are loaded", lambda: refusal(host, **login(old.token())) is None, within=30)
    for signer in signers:
        with connected(host, **login(signer.token())) as session:
            expect(session.execute("SELECT rack FROM system.local").one().rack, "rack1", "the rack")
        say(f"connected: {signer.algorithm}")
    expect(refusal(host, **login(old.token(), name="")), None, "the refusal of a token without a user name")

    for what, token in [
        ("another issuer", old.token(iss="https://other.example")),
        ("another audience", old.token(aud="other")),
        ("an unmapped claim", old.token(groups=["staff"])),
        ("another key", Signer("RS256", "RS256").token()),
        ("no signature", jwt.encode(claims(600), None, "none")),
        ("a shared secret", jwt.encode(claims(600), "s" * 32, "HS256")),
    ]:
        refused(host, what, WRONG, **login(token))
    for token in [old.token(aud="other"), old.token(groups=["staff"])]:
        refused(host, "a token without a user name", "Provided token is incorrect", **login(token, name=""))
    refused(host, "another role", WRONG, **login(old.token(), name="other"))
    refused(host, "an expired token", "The token has expired", **login(old.token(seconds=-1)))

    new = Signer("ES256", "next")
    used = old.token()
    publish(directory, [old, new])
    until("the new key is loaded", lambda: refusal(host, **login(new.token())) is None, within=30)
    expect(refusal(host, **login(used)), None, "the refusal of the old key during the rotation")
    publish(directory, [new])
    until("the old key is refused", lambda: WRONG in (refusal(host, **login(used)) or ""), within=30)
    say("done")


if __name__ == "__main__":
    main()
