"""A temporary cluster of real nodes, run by `quorate dev`."""

import json
import os
import select
import shutil
import subprocess
import sysconfig
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

from .client import Client, connect
from .errors import QuorateError


@dataclass(frozen=True)
class Node:
    """A node of a temporary cluster. `pid` is valid until it is restarted."""

    number: int
    pid: int
    host: str
    native_port: int
    grpc: str


def _program() -> str:
    # A virtual environment need not be activated.
    path = os.pathsep.join([sysconfig.get_path("scripts"), os.environ.get("PATH", os.defpath)])
    if program := os.environ.get("QUORATE_BIN") or shutil.which("quorate", path=path):
        return program
    raise QuorateError("the program quorate was not found: install the wheel quorate-server, or set QUORATE_BIN")


class TemporaryCluster:
    """Starts nodes on free ports, and runs the CQL scripts `init`. Closing it deletes their data."""

    def __init__(
        self,
        nodes: int = 3,
        *,
        init: Iterable[str | Path] = (),
        settings: Mapping[str, object] | None = None,
        timeout: float = 120,
    ) -> None:
        self._program = _program()
        self._timeout = timeout
        command = [self._program, "dev", str(nodes), "--temporary", "--free-ports"]
        command += [f"--init={script}" for script in init]
        command += [f"--set={name}={value}" for name, value in (settings or {}).items()]
        # The cluster ends with `cat`, whose input closes even if this process is killed.
        command += ["--", "sh", "-c", "printenv QUORATE_DEV_JSON && exec cat"]
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        try:
            output = self._process.stdout
            if output is None or not select.select([output], [], [], timeout)[0]:
                raise QuorateError(f"the cluster was not ready within {timeout} s; see the standard error")
            if not (line := output.readline()):
                raise QuorateError(f"quorate dev exited with {self._process.wait()}; see the standard error")
            description = json.loads(line)
        except BaseException:
            self.close()
            raise
        self.datacenter: str = description["datacenter"]
        self.directory = Path(description["directory"])
        self.nodes = [
            Node(node["number"], node["pid"], node["host"], node["native_port"], node["grpc"])
            for node in description["nodes"]
        ]

    def connect(self, keyspace: str | None = None, **options: Any) -> Client:
        """Returns a new client. The options are those of `quorate_cql.connect`."""
        cluster_options = {"port": self.nodes[0].native_port, **options.pop("cluster_options", {})}
        options = {"datacenter": self.datacenter, "grpc_addresses": [node.grpc for node in self.nodes], **options}
        return connect([node.host for node in self.nodes], keyspace, cluster_options=cluster_options, **options)

    def stop(self, number: int) -> None:
        """Stops a node. The first has the number 1."""
        self._control("stop", number)

    def start(self, number: int) -> None:
        """Starts a stopped node, and waits until the running nodes are ready."""
        self._control("start", number)

    def _control(self, action: str, number: int) -> None:
        command = [self._program, "dev", action, str(number), f"--data-directory={self.directory}"]
        result = subprocess.run(command, capture_output=True, text=True, timeout=self._timeout, check=False)
        if result.returncode != 0:
            raise QuorateError(f"quorate dev {action} {number} failed: {result.stderr.strip()}")

    def close(self) -> None:
        self._process.terminate()
        try:
            self._process.communicate(timeout=self._timeout)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.communicate()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
