"""Runs helm, kubectl and other programs for the tests of the chart."""

import json
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

REPOSITORY = Path(__file__).resolve().parents[3]
CHART = REPOSITORY / "deploy/helm"
PRODUCTION = f"--values={CHART}/production.yaml"
GUARD_MESSAGE = "would leave their nodes in the cluster"
TIMEOUT_SECONDS = 300

Object = dict[str, Any]


class CommandError(AssertionError):
    """A program failed. The message has its output."""


def run(*command: str | Path, text: str = "") -> str:
    done = subprocess.run(command, input=text, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise CommandError(f"{Path(command[0]).name} failed: {done.stderr}{done.stdout}")
    return done.stdout


def kubectl(*arguments: str, text: str = "") -> str:
    return run("kubectl", *arguments, text=text)


def get(*arguments: str) -> Any:
    return json.loads(kubectl("get", "--output=json", *arguments))


def apply(*objects: Object) -> None:
    kubectl("apply", "--filename=-", text=json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))


def upgrade(*values: str) -> None:
    run("helm", "upgrade", "quorate", CHART, "--reuse-values", *values)


@contextmanager
def upgrading(*values: str) -> Iterator[None]:
    """Runs an upgrade beside the block, and then waits for its result."""
    with ThreadPoolExecutor() as executor:
        result = executor.submit(upgrade, *values)
        yield
        result.result()


def last_revision() -> str:
    return str(json.loads(run("helm", "history", "quorate", "--output=json"))[-1]["revision"])


def until(what: str, condition: Callable[[], object]) -> None:
    """Waits until the condition is true. A command that fails counts as false."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while True:
        reason = ""
        try:
            if condition():
                return
        except CommandError as error:
            reason = str(error)
        if time.monotonic() > deadline:
            raise AssertionError(f"timed out waiting until {what}. {reason}")
        time.sleep(2)
