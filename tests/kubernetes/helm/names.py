"""A name server for headless Services, which answers from the API server's EndpointSlices."""

import json
import socket
import ssl
import struct
import threading
import time
import urllib.request
from collections import defaultdict
from pathlib import Path
from typing import Any

DOMAIN = "cluster.local"
# Changes are seen this much later, as through the caches of a cluster.
CACHE_SECONDS = 1
HEADER_BYTES = 12
TYPE_A = b"\0\1"

Records = dict[str, list[str]]


def records_of(slices: list[dict[str, Any]]) -> Records:
    records: Records = defaultdict(list)
    for endpoints in slices:
        metadata = endpoints["metadata"]
        service = f"{metadata['labels']['kubernetes.io/service-name']}.{metadata['namespace']}.svc.{DOMAIN}"
        for endpoint in endpoints["endpoints"] or []:
            if endpoint["conditions"]["ready"]:
                records[service] += endpoint["addresses"]
                if "hostname" in endpoint:
                    records[f"{endpoint['hostname']}.{service}"] += endpoint["addresses"]
    return records


def answer(query: bytes, records: Records) -> bytes:
    labels, at = [], HEADER_BYTES
    while length := query[at]:
        labels.append(query[at + 1 : at + 1 + length].decode())
        at += 1 + length
    known = records.get(".".join(labels).lower(), [])
    addresses = known if query[at + 1 : at + 3] == TYPE_A else []
    flags = 0x8580 if known else 0x8583  # no error, or no such name
    header = query[:2] + struct.pack(">5H", flags, 1, len(addresses), 0, 0)
    record = struct.pack(">3HIH", 0xC000 + HEADER_BYTES, 1, 1, 0, 4)
    return header + query[HEADER_BYTES : at + 5] + b"".join(record + socket.inet_aton(one) for one in addresses)


def start(address: str, server: str, certificate: Path, token: str) -> None:
    url = f"{server}/apis/discovery.k8s.io/v1/endpointslices"
    request = urllib.request.Request(url, headers={"Authorization": f"Bearer {token}"})
    trust = ssl.create_default_context(cafile=certificate)
    listener = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    listener.bind((address, 53))

    def serve() -> None:
        records: Records = {}
        expiry = 0.0
        while True:
            query, client = listener.recvfrom(1500)
            if time.monotonic() > expiry:
                with urllib.request.urlopen(request, context=trust) as response:
                    records = records_of(json.load(response)["items"])
                expiry = time.monotonic() + CACHE_SECONDS
            listener.sendto(answer(query, records), client)

    threading.Thread(target=serve, daemon=True).start()
