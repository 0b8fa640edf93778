"""Starts, stops and administers the nodes of the long run."""

import json
import os
import secrets
import shutil
import signal
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

WITHIN = 600
# Nodes would read the test's own variables as settings.
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("QUORATE_")}
# The short intervals bring the files to their steady size within minutes.
SETTINGS = """
authentication = false
seeds = ["127.0.0.1", "127.0.0.2", "127.0.0.3"]
memory_bytes = "512MiB"
disk_free_bytes_min = "64MiB"
hint_window_ms = "2m"
repair_interval_ms = "2m"
sweep_interval_ms = "1m"
"""


def until(state: str, is_reached: Callable[[], object], seconds: float = WITHIN) -> None:
    deadline = time.monotonic() + seconds
    while not is_reached():
        assert time.monotonic() < deadline, f"timed out before {state}"
        time.sleep(0.5)


class Nodes:
    """A cluster whose node N has the address 127.0.0.N."""

    def __init__(self, directory: Path, program: Path) -> None:
        self.directory = directory
        self.program = program
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.encrypted: set[int] = set()
        (directory / "backups").mkdir()
        for name in ("data.key", "backup.key"):
            (directory / name).touch(0o600)
            (directory / name).write_text(secrets.token_hex(32))

    def data(self, number: int) -> Path:
        return self.directory / f"node{number}"

    def start(self, number: int, *flags: str, program: Path | None = None) -> None:
        lines = [SETTINGS, f'data_directory = "{self.data(number)}"', f'listen_address = "127.0.0.{number}"']
        if number in self.encrypted:
            lines.append(f'encryption_key_files = ["{self.directory}/data.key"]')
        lines += ["[repositories.main]", f'url = "file://{self.directory}/backups"']
        lines.append(f'key_files = ["{self.directory}/backup.key"]')
        config = self.data(number).with_suffix(".toml")
        config.write_text("\n".join(lines))
        with self.data(number).with_suffix(".log").open("ab") as log:
            command = [program or self.program, "serve", "--config", config, *flags]
            self.processes[number] = subprocess.Popen(command, stdout=log, stderr=log, env=ENVIRONMENT)

    def end(self, number: int, how: signal.Signals) -> None:
        process = self.processes.pop(number)
        assert process.poll() is None, f"node {number} has exited with {process.returncode}"
        process.send_signal(how)
        status = process.wait(WITHIN)
        assert how == signal.SIGKILL or status == 0, f"node {number} stopped with {status}"

    def kill_all(self) -> None:
        for process in self.processes.values():
            process.kill()
            process.wait()

    def replace(self, number: int) -> None:
        """Replaces a node with an encrypted one."""
        members = self.report("status")["nodes"]
        [host_id] = [node["host_id"] for node in members if node["address"].startswith(f"127.0.0.{number}:")]
        self.end(number, signal.SIGKILL)
        shutil.rmtree(self.data(number))
        self.encrypted.add(number)
        self.start(number, "--replace", host_id)

    def run_admin(self, *arguments: str, node: int = 1) -> subprocess.CompletedProcess[str]:
        command = [self.program, "admin", "--host", f"127.0.0.{node}", *arguments]
        return subprocess.run(command, capture_output=True, text=True, env=ENVIRONMENT, timeout=WITHIN, check=False)

    def admin(self, *arguments: str, node: int = 1) -> str:
        result = self.run_admin(*arguments, node=node)
        assert result.returncode == 0, f"admin {' '.join(arguments)}: {result.stdout}{result.stderr}"
        return result.stdout

    def report(self, *arguments: str) -> Any:
        return json.loads(self.admin(*arguments, "--output", "json"))

    def wait_until_normal(self) -> None:
        """Waits until each node sees exactly the running nodes, all of them up and owning their ranges."""

        def is_normal(number: int) -> bool:
            status = self.processes[number].poll()
            assert status is None, f"node {number} has exited with {status}"
            result = self.run_admin("status", "--output", "json", node=number)
            members = json.loads(result.stdout)["nodes"] if result.returncode == 0 else []
            states = [(node["up"], node["state"].lower()) for node in members]
            return states == [(True, "normal")] * len(self.processes)

        until("all nodes were normal", lambda: all(map(is_normal, self.processes)))
