"""Checks the image index, the wheels and the bills of materials: release_contents.py RELEASE VERSION OUTPUT.

It extracts their binaries into OUTPUT/image-ARCHITECTURE and OUTPUT/wheel-ARCHITECTURE.
"""

import base64
import csv
import hashlib
import io
import json
import sys
import tarfile
import zipfile
from pathlib import Path

# Each architecture's name in the kernel, and its number in an ELF header.
MACHINES = {"amd64": ("x86_64", 62), "arm64": ("aarch64", 183)}
PROGRAMS = ("quorate", "quorate-kafka")
release, version, output = Path(sys.argv[1]), sys.argv[2], Path(sys.argv[3])


def save_program(kind, architecture, program, content):
    assert int.from_bytes(content[18:20], "little") == MACHINES[architecture][1], (kind, architecture)
    path = output / f"{kind}-{architecture}" / program
    path.parent.mkdir(exist_ok=True)
    path.write_bytes(content)
    path.chmod(0o755)


def check_image():
    with tarfile.open(release / f"quorate_{version}_image.tar") as archive:

        def blob(descriptor):
            digest = descriptor["digest"].removeprefix("sha256:")
            content = archive.extractfile(f"blobs/sha256/{digest}").read()
            assert (hashlib.sha256(content).hexdigest(), len(content)) == (digest, descriptor["size"]), descriptor
            return content

        (index,) = json.load(archive.extractfile("index.json"))["manifests"]
        images = json.loads(blob(index))["manifests"]
        assert [image["platform"] for image in images] == [{"os": "linux", "architecture": name} for name in MACHINES]
        for image in images:
            (layer,) = json.loads(blob(image))["layers"]
            with tarfile.open(fileobj=io.BytesIO(blob(layer))) as files:
                for program in PROGRAMS:
                    content = files.extractfile(f"usr/bin/{program}").read()
                    save_program("image", image["platform"]["architecture"], program, content)


def check_wheel(architecture):
    package = f"quorate_server-{version}"
    with zipfile.ZipFile(release / f"{package}-py3-none-manylinux_2_28_{MACHINES[architecture][0]}.whl") as wheel:
        record = list(csv.reader(wheel.read(f"{package}.dist-info/RECORD").decode().splitlines()))
        assert [name for name, _, _ in record] == wheel.namelist()
        for name, digest, _ in record[:-1]:
            stored = base64.urlsafe_b64decode(digest.removeprefix("sha256=") + "=")
            assert stored == hashlib.sha256(wheel.read(name)).digest(), name
        for program in PROGRAMS:
            save_program("wheel", architecture, program, wheel.read(f"{package}.data/scripts/{program}"))


def check_bill_of_materials(architecture):
    components = json.loads((release / f"quorate_{version}_{architecture}.cdx.json").read_text())["components"]
    names = {component["name"] for component in components}
    assert {"tokio", "ring", "rocksdb", "jemalloc", "rust-std", "libstdcxx", "glibc", "preact"} <= names, names
    assert {"librdkafka", "openssl"} <= names, names
    # These are only built or tested with.
    assert names.isdisjoint({"bindgen", "proptest", "scylla", "syn"}), names
    assert len({component["bom-ref"] for component in components}) == len(components)
    unlicensed = [component["name"] for component in components if "licenses" not in component]
    assert not unlicensed, unlicensed


check_image()
for name in MACHINES:
    check_wheel(name)
    check_bill_of_materials(name)
