"""Compiles the repository's proto file into a descriptor set. A source distribution already contains it."""

# mypy: disable-error-code="import-not-found, import-untyped"

import subprocess
import sys
from pathlib import Path

from setuptools import setup

HERE = Path(__file__).resolve().parent
PROTO = HERE.parent.parent / "proto"

if (PROTO / "quorate/v1/quorate.proto").is_file():
    output = f"--descriptor_set_out={HERE / 'src/quorate_cql/quorate.desc'}"
    protoc = [sys.executable, "-m", "grpc_tools.protoc", "--include_imports", output]
    subprocess.run([*protoc, "-I.", "quorate/v1/quorate.proto"], cwd=PROTO, check=True)

setup()
