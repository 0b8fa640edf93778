"""Keeps a copy of a table from its change feed, as docs/develop/changes.md describes."""

import json
import subprocess
import threading
from collections import defaultdict
from typing import Any

from nodes import ENVIRONMENT, WITHIN, Nodes


class Mirror:
    def __init__(self, nodes: Nodes, table: str, serial_column: str) -> None:
        self.nodes = nodes
        self.table = table
        self.partitions: dict[int, dict[int | None, dict[str, Any]]] = {}
        self.serial_column = serial_column
        # A later change would repair the rows, so only these values show that an event is missing.
        self.serials: defaultdict[int, set[int]] = defaultdict(set)
        self.cursor: str | None = None
        self.events = 0
        self.start()

    def start(self, *flags: str) -> None:
        command = [self.nodes.program, "changes", f"shop.{self.table}", "--rows", "--print-cursors", *flags]
        command += ["--cursor", self.cursor] if self.cursor else ["--initial-scan"]
        command += ["--host", "127.0.0.1,127.0.0.2,127.0.0.3", "--retry-timeout", str(WITHIN)]
        with (self.nodes.directory / f"{self.table}.log").open("ab") as log:
            self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, env=ENVIRONMENT)
        self.thread = threading.Thread(target=self.follow, daemon=True)
        self.thread.start()

    def restart(self, *flags: str) -> None:
        """Kills the command, and resumes after the last whole page."""
        assert self.process.poll() is None, f"the feed of {self.table} has ended with {self.process.returncode}"
        self.process.kill()
        self.process.wait()
        self.thread.join()
        self.start(*flags)

    def follow(self) -> None:
        page = []
        for line in self.process.stdout or ():
            if not line.endswith(b"\n"):
                return
            event = json.loads(line)
            if event["type"] in ("change", "stored"):
                page.append(event)
            elif event["type"] == "cursor":
                for change in page:
                    self.apply(change)
                self.cursor, self.events, page = event["cursor"], self.events + len(page), []

    def apply(self, change: dict[str, Any]) -> None:
        rows = self.partitions.setdefault(change["key"]["k"], {})
        if "deleted_at" in change:
            rows.clear()
        for row in change.get("rows", []):
            if cell := row.get("cells", {}).get(self.serial_column):
                self.serials[change["key"]["k"]].add(cell["value"])
            c = row.get("clustering", {}).get("c")
            if row["current"] is None:
                rows.pop(c, None)
            else:
                rows[c] = row["current"]

    def finish(self) -> list[dict[str, Any]]:
        """Reads the feed to its end, and returns the rows."""
        self.restart("--stop-at-end")
        assert self.process.wait(WITHIN) == 0, f"the feed of {self.table} did not reach its end"
        self.thread.join()
        return [row for rows in self.partitions.values() for row in rows.values()]
