#!/usr/bin/env python3
"""Prints the bill of materials of one architecture's programs, in the CycloneDX format."""

import argparse
import json
import re
import subprocess
import tomllib
from pathlib import Path
from typing import Any
from urllib.parse import quote

ROOT = Path(__file__).resolve().parents[2]
GCC_LICENSE = "GPL-3.0-or-later WITH GCC-exception-3.1"
# The C and C++ libraries whose version follows the plus sign in that of their crate, with their licenses.
BUNDLED = {
    "lz4-sys": ("lz4", "BSD-2-Clause"),
    "openssl-src": ("openssl", "Apache-2.0"),
    "rdkafka-sys": ("librdkafka", "BSD-2-Clause"),
    "rust-librocksdb-sys": ("rocksdb", "Apache-2.0 OR GPL-2.0-only"),
    "tikv-jemalloc-sys": ("jemalloc", "BSD-2-Clause"),
    "zstd-sys": ("zstd", "BSD-3-Clause OR GPL-2.0-only"),
}
# The package of the C library in the image's binary.
STATIC_GLIBC = {"x86_64": "libc6-dev:amd64", "aarch64": "libc6-dev-arm64-cross"}

Component = dict[str, Any]


def output(*command: str | Path) -> str:
    return subprocess.check_output(command, cwd=ROOT, text=True)


def find(pattern: str, text: str) -> str:
    if not (match := re.search(pattern, text)):
        raise SystemExit(f"bill of materials: found no version that matches {pattern}")
    return match[1]


def locked_packages(path: str) -> list[dict[str, str]]:
    return list(tomllib.loads((ROOT / path).read_text())["package"])


def component(kind: str, name: str, version: str, licenses: str) -> Component:
    """Describes a library. `kind` is the type of its package URL."""
    url = f"pkg:{kind}/{name}@{quote(version)}"
    fields: Component = {"type": "library", "bom-ref": url, "purl": url, "name": name, "version": version}
    # Old crates separate alternatives with a slash.
    return fields | ({"licenses": [{"expression": re.sub(r" */ *", " OR ", licenses)}]} if licenses else {})


def crates(machine: str, programs: list[str]) -> list[Component]:
    """Returns the third-party crates that are compiled into the programs."""
    checksums = {(item["name"], item["version"]): item.get("checksum") for item in locked_packages("Cargo.lock")}
    options = ["--locked", "--edges=normal,no-proc-macro", "--prefix=none", "--format={p}|{l}"]
    packages = [f"--package={program}" for program in programs] + ["--features=quorate-kafka/vendored"]
    tree = output("cargo", "tree", *options, f"--target={machine}-unknown-linux-gnu", *packages)
    # Cargo marks a repeated crate with an asterisk.
    lines = re.findall(r"^(\S+) v([^ |]+)[^|\n]*\|(.*)$", tree.replace(" (*)", ""), re.MULTILINE)
    components = []
    for name, version, licenses in sorted(set(lines)):
        if checksum := checksums[name, version]:
            hashes = [{"alg": "SHA-256", "content": checksum}]
            components.append(component("cargo", name, version, licenses) | {"hashes": hashes})
    return components


def bundled_libraries() -> list[Component]:
    # The workspace replaces RocksDB's crate, and builds the source that this lock file names.
    packages = locked_packages("crates/io/storage/rocksdb/upstream/Cargo.lock") + locked_packages("Cargo.lock")
    versions = {item["name"]: item["version"] for item in packages if "+" in item["version"]}
    return [
        component("generic", name, find(r"\+.*?(\d+\.\d+\.\d+)", versions[crate]), licenses)
        for crate, (name, licenses) in BUNDLED.items()
    ]


def runtime_libraries(machine: str, server: Path) -> list[Component]:
    compilers = output("readelf", "--string-dump=.comment", server)
    gcc = find(r"libstdcxx-devel_\S+?-(\d+\.[0-9.]+)-", (ROOT / "scripts/toolchains.txt").read_text())
    glibc = output("dpkg-query", "--show", "--showformat=${Version}", STATIC_GLIBC[machine])
    return [
        component("generic", "rust-std", find(r"rustc version (\S+)", compilers), "MIT OR Apache-2.0"),
        component("generic", "libstdcxx", gcc, GCC_LICENSE),
        component("generic", "libgcc", gcc, GCC_LICENSE),
        component("deb/debian", "glibc", glibc, "LGPL-2.1-or-later") | {"description": "Only in the container image"},
    ]


def console_libraries() -> list[Component]:
    notices = (ROOT / "crates/app/console/assets/vendor/LICENSE").read_text()
    packages = re.findall(r"^== (\S+) (\S+) ==$", notices, re.MULTILINE)
    return [component("npm", name, version, "MIT") for name, version in packages]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("version")
    parser.add_argument("machine", choices=STATIC_GLIBC)
    parser.add_argument("programs", type=Path, help="the directory of the programs, each named as its crate")
    arguments = parser.parse_args()
    product = component("generic", "quorate", arguments.version, "Apache-2.0") | {"type": "application"}
    components = [
        *crates(arguments.machine, sorted(path.name for path in arguments.programs.iterdir())),
        *bundled_libraries(),
        *runtime_libraries(arguments.machine, arguments.programs.resolve() / "quorate"),
        *console_libraries(),
    ]
    header = {"bomFormat": "CycloneDX", "specVersion": "1.5", "version": 1}
    print(json.dumps(header | {"metadata": {"component": product}, "components": components}, indent=2))


if __name__ == "__main__":
    main()
