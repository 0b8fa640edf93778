"""The unmodified driver logs in with a certificate alone, or with a password alone.

Usage: identity.py HOST, with the files and the login of a secured cluster in the environment
"""

import os
import sys

from common import connected, credentials, expect, refused, say, tls


def main():
    host = sys.argv[1]
    certified = tls()
    certified.load_cert_chain(os.environ["QTEST_CERTIFICATE"], os.environ["QTEST_KEY"])
    for options in [{"ssl_context": certified}, {"ssl_context": tls(), "auth_provider": credentials()}]:
        with connected(host, **options) as session:
            roles = [row.role for row in session.execute("LIST ROLES")]
            expect(roles, [os.environ["QTEST_USER"]], "the connection's roles")
    refused(host, "neither a certificate nor a password", "AuthenticationFailed", ssl_context=tls())
    say("done")


if __name__ == "__main__":
    main()
