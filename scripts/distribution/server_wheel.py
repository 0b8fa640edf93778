#!/usr/bin/env python3
"""Makes the wheel quorate-server, which installs the programs of a directory beside an environment's python."""

import argparse
import base64
import hashlib
import stat
import zipfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
METADATA = """\
Metadata-Version: 2.1
Name: quorate-server
Version: {version}
Summary: The server and the tools of Quorate, a replicated wide-column database
License: Apache-2.0
Classifier: Operating System :: POSIX :: Linux
Classifier: Topic :: Database :: Database Engines/Servers

This package installs the program `quorate`. `quorate dev 3` starts a local cluster of three nodes.
"""
WHEEL = "Wheel-Version: 1.0\nGenerator: quorate\nRoot-Is-Purelib: false\nTag: py3-none-{platform}\n"


def record_line(name: str, content: bytes) -> str:
    digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
    return f"{name},sha256={digest},{len(content)}\n"


def write_wheel(version: str, platform: str, programs: Path, output: Path) -> None:
    package = f"quorate_server-{version}"
    scripts = {f"{package}.data/scripts/{path.name}": path.read_bytes() for path in sorted(programs.iterdir())}
    files = scripts | {
        f"{package}.dist-info/METADATA": METADATA.format(version=version).encode(),
        f"{package}.dist-info/WHEEL": WHEEL.format(platform=platform).encode(),
        f"{package}.dist-info/LICENSE": (ROOT / "LICENSE").read_bytes(),
    }
    record = f"{package}.dist-info/RECORD"
    files[record] = ("".join(record_line(name, content) for name, content in files.items()) + f"{record},,\n").encode()
    with zipfile.ZipFile(output / f"{package}-py3-none-{platform}.whl", "w") as wheel:
        for name, content in files.items():
            entry = zipfile.ZipInfo(name)
            entry.external_attr = (stat.S_IFREG | (0o755 if name in scripts else 0o644)) << 16
            wheel.writestr(entry, content, zipfile.ZIP_DEFLATED)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("version")
    parser.add_argument("platform", help="a platform tag, such as manylinux_2_28_x86_64")
    parser.add_argument("programs", type=Path, help="the directory of the programs")
    parser.add_argument("output", type=Path, help="the directory for the wheel")
    arguments = parser.parse_args()
    write_wheel(arguments.version, arguments.platform, arguments.programs, arguments.output)


if __name__ == "__main__":
    main()
