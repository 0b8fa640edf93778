#!/usr/bin/env python3
"""Combines the images of scripts/image.sh into an OCI archive with one index, from which an engine picks its own."""

import argparse
import hashlib
import io
import json
import tarfile
from pathlib import Path
from typing import Any

INDEX_TYPE = "application/vnd.oci.image.index.v1+json"
BLOBS = "blobs/sha256"


def encode_index(manifests: list[dict[str, Any]]) -> bytes:
    return json.dumps({"schemaVersion": 2, "mediaType": INDEX_TYPE, "manifests": manifests}).encode()


def describe_image(layout: Path) -> dict[str, Any]:
    """Returns the descriptor of a layout's only image, with its platform."""

    def read_blob(descriptor: dict[str, Any]) -> Any:
        return json.loads((layout / BLOBS / descriptor["digest"].removeprefix("sha256:")).read_bytes())

    (manifest,) = json.loads((layout / "index.json").read_bytes())["manifests"]
    config = read_blob(read_blob(manifest)["config"])
    platform = {"os": config["os"], "architecture": config["architecture"]}
    return {field: manifest[field] for field in ("mediaType", "digest", "size")} | {"platform": platform}


def write_archive(version: str, archive: Path, layouts: list[Path]) -> None:
    index = encode_index([describe_image(layout) for layout in layouts])
    digest = hashlib.sha256(index).hexdigest()
    name = {"org.opencontainers.image.ref.name": f"quorate:{version}"}
    descriptor = {"mediaType": INDEX_TYPE, "digest": f"sha256:{digest}", "size": len(index), "annotations": name}
    files = {
        "oci-layout": json.dumps({"imageLayoutVersion": "1.0.0"}).encode(),
        "index.json": encode_index([descriptor]),
        f"{BLOBS}/{digest}": index,
    }
    for layout in layouts:
        files |= {f"{BLOBS}/{blob.name}": blob.read_bytes() for blob in sorted((layout / BLOBS).iterdir())}
    with tarfile.open(archive, "w") as output:
        for path, content in files.items():
            entry = tarfile.TarInfo(path)
            entry.size = len(content)
            output.addfile(entry, io.BytesIO(content))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("version")
    parser.add_argument("archive", type=Path, help="the file to write")
    parser.add_argument("layouts", type=Path, nargs="+", metavar="layout", help="the folder of an image")
    arguments = parser.parse_args()
    write_archive(arguments.version, arguments.archive, arguments.layouts)


if __name__ == "__main__":
    main()
