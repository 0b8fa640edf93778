"""Builds variants of the chart, and renders them into objects without a cluster."""

import json
import re
import shutil
import tempfile
from collections.abc import Iterable
from pathlib import Path

from tools import CHART, REPOSITORY, Object, kubectl, run

RELEASE = "shop"
NAMESPACE = "store"
COMMIT_OF_0_5_0 = "077455aea2716bc0817c6b3d571c15190766b1e1"
# A call of lookup, whose four arguments are words or have at most two levels of parentheses.
LOOKUP = re.compile(r"""\blookup((?: (?:"[^"]*"|[$.\w]+|\((?:[^()]|\([^()]*\))*\))){4})""")


def released_chart(directory: Path) -> Path:
    """Extracts the chart of release 0.5.0 from the git history."""
    chart = Path(tempfile.mkdtemp(dir=directory))
    archive = chart.with_suffix(".tar")
    run("git", "-C", REPOSITORY, "archive", f"--output={archive}", f"{COMMIT_OF_0_5_0}:deploy/helm")
    run("tar", "--extract", "--file", archive, "--directory", chart)
    return chart


def parent_chart(directory: Path, chart: Path = CHART, *, name: str = RELEASE, aliases: Iterable[str] = ()) -> Path:
    """Creates an application's chart with `helm create`, and makes `chart` its dependency."""
    parent = Path(tempfile.mkdtemp(dir=directory), name)
    run("helm", "create", parent)
    shutil.copytree(chart, parent / "charts/quorate")
    dependency = {"name": "quorate", "version": "*", "condition": "quorate.enabled"}
    dependencies = [dependency | {"alias": alias} for alias in aliases] or [dependency]
    with (parent / "Chart.yaml").open("a") as file:
        file.write(f"dependencies: {json.dumps(dependencies)}\n")
    return parent


def chart_that_sees(directory: Path, installed: Iterable[Object]) -> Path:
    """Copies the chart, and replaces each `lookup` with a search among the installed objects."""
    index: Object = {"v1": {"PersistentVolumeClaim": {NAMESPACE: {"": {"items": []}}}}}
    for item in installed:
        by_name = index.setdefault(item["apiVersion"], {}).setdefault(item["kind"], {}).setdefault(NAMESPACE, {})
        by_name[item["metadata"]["name"]] = item
        by_name.setdefault("", {"items": []})["items"].append(item)
    chart = Path(tempfile.mkdtemp(dir=directory), "quorate")
    shutil.copytree(CHART, chart)
    for template in (chart / "templates").iterdir():
        template.write_text(LOOKUP.sub(r'dig\1 dict (include "installed" 0 | fromJson)', template.read_text()))
    definition = '{{ define "installed" }}{{ ' + json.dumps(json.dumps(index)) + " }}{{ end }}"
    (chart / "templates/_installed.tpl").write_text(definition)
    return chart


def template(chart: Path, values: Object | None = None, *options: str) -> str:
    command = ["helm", "template", RELEASE, str(chart), f"--namespace={NAMESPACE}", "--kube-version=1.35.0"]
    return run(*command, *options, "--values=-", text=json.dumps(values or {}))


def objects(chart: Path, values: Object | None = None, *options: str) -> list[Object]:
    """Renders the chart. Each object gets the annotation that Helm adds when it installs one."""
    annotate = ["annotate", "--local", "--filename=-", "--output=json", f"meta.helm.sh/release-name={RELEASE}"]
    text = kubectl(*annotate, text=template(chart, values, *options))
    # kubectl prints one document after another.
    return list(json.loads("[" + text.replace("\n}\n{", "\n},{") + "]"))


def key(item: Object) -> str:
    return f"{item['kind']}/{item['metadata']['name']}"


def by_key(items: Iterable[Object]) -> dict[str, Object]:
    return {key(item): item for item in items}


def as_installed(items: list[Object], *, ready: int = 0) -> list[Object]:
    """Adds the fields that the API server would add to a StatefulSet."""
    for item in items:
        if item["kind"] == "StatefulSet":
            item["metadata"].update(namespace=NAMESPACE, uid="1", generation=1)
            item["spec"]["updateStrategy"] = {"type": "RollingUpdate"}
            item["status"] = {"readyReplicas": ready}
    return items
