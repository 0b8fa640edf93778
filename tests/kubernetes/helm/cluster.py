"""Starts a Kubernetes cluster of one machine, runs a command against it, and exits with its status.

    cluster.py IMAGE_FOLDER COMMAND...
    cluster.py --api-server=PROGRAM COMMAND...   starts only etcd, this API server and the controllers beside it

etcd, the API server, the controller manager, the scheduler, the kubelet and containerd are the real programs.
The name server is in names.py, volumes are in memory, and there is no kube-proxy. This must be the first process
of the namespaces that run.sh creates, because nothing here is undone.
"""

import json
import os
import secrets
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import names
from tools import apply, get, kubectl, run, until

TOP = Path("/run/cluster")
ADDRESS = "10.1.0.1"
SERVER = f"https://{ADDRESS}:6443"
MACHINE = "laptop"
VOLUMES = 12
RUNTIME_SOCKET = "/run/containerd/containerd.sock"
# The kubelet would set these for the whole machine, because they belong to no namespace.
KERNEL_SETTINGS = {
    "vm/overcommit_memory": "1",
    "vm/panic_on_oom": "0",
    "kernel/panic": "10",
    "kernel/panic_on_oops": "1",
    "kernel/keys/root_maxkeys": "1000000",
    "kernel/keys/root_maxbytes": "25000000",
}


def write(name: str, content: str | dict[str, Any]) -> Path:
    path = TOP / name
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(content if isinstance(content, str) else json.dumps(content))
    return path


def start(program: str, *arguments: str) -> None:
    with (TOP / f"{Path(program).name}.log").open("w") as log:
        subprocess.Popen([program, *arguments], stdout=log, stderr=log)


def prepare_namespaces() -> None:
    for directory in ["/run", "/var/lib", "/var/log"]:
        run("mount", "-t", "tmpfs", "-o", "mode=755", "scratch", directory)
    for name, value in KERNEL_SETTINGS.items():
        run("mount", "--bind", write(f"kernel/{name}", value), f"/proc/sys/{name}")
    create_control_group()
    run("mount", "--make-rshared", "/")
    run("ip", "link", "set", "lo", "up")
    run("ip", "link", "add", "pods", "up", "type", "bridge")
    run("ip", "address", "add", f"{ADDRESS}/24", "dev", "pods")


def create_control_group() -> None:
    """Creates the kubelet's group. A version 1 hierarchy that is mounted again begins at this process's group."""
    mounts = [line.split() for line in Path("/proc/mounts").read_text().splitlines()]
    hierarchies = {path: options for _, path, kind, options, *_ in mounts if kind == "cgroup"}
    for path, options in hierarchies.items():
        run("umount", path)
        run("mount", "-t", "cgroup", "-o", options, "cgroup", path)
    for path in hierarchies or ["/sys/fs/cgroup"]:
        Path(path, os.environ["QUORATE_CGROUP"]).mkdir(exist_ok=True)


def start_api_server(program: str, *options: str) -> str:
    """Returns the administrator's token."""
    token, key, certificate = secrets.token_hex(16), TOP / "server.key", TOP / "server.crt"
    new_certificate = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test"
    run(*new_certificate.split(), "-addext", f"subjectAltName=IP:{ADDRESS}", "-keyout", key, "-out", certificate)
    config = {
        "clusters": [{"name": "test", "cluster": {"server": SERVER, "certificate-authority": str(certificate)}}],
        "users": [{"name": "test", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        "current-context": "test",
    }
    kubeconfig = write("kubeconfig", config)
    kubeconfig.chmod(0o600)
    os.environ.update(KUBECONFIG=str(kubeconfig), HOME=str(TOP))
    start("etcd", f"--data-dir={TOP}/etcd")
    start(
        program,
        "--authorization-mode=RBAC",
        "--etcd-servers=http://127.0.0.1:2379",
        f"--advertise-address={ADDRESS}",
        f"--tls-cert-file={certificate}",
        f"--tls-private-key-file={key}",
        f"--token-auth-file={write('tokens', f'{token},admin,admin,system:masters')}",
        f"--service-account-key-file={certificate}",
        f"--service-account-signing-key-file={key}",
        "--service-account-issuer=test",
        "--service-cluster-ip-range=10.2.0.0/24",
        "--kubelet-preferred-address-types=InternalIP",
        *options,
    )
    until("the API server is ready", lambda: kubectl("get", "--raw", "/readyz"))
    return token


def start_control_plane(api_server: Path) -> None:
    """Starts enough of Kubernetes for a StatefulSet to create and replace pods, which never run."""
    start_api_server(str(api_server))
    start(
        str(api_server.with_name("kube-controller-manager")),
        f"--kubeconfig={os.environ['KUBECONFIG']}",
        "--controllers=statefulset,serviceaccount,garbagecollector,pvc-protection",
        "--leader-elect=false",
        "--secure-port=0",
    )
    until("the namespace takes pods", lambda: get("serviceaccount", "default"))


def import_image(layout: Path, name: str) -> None:
    archive = TOP / "image.tar"
    run("tar", "--create", "--file", archive, "--directory", layout, ".")
    run("ctr", "--namespace=k8s.io", "images", "import", f"--base-name={name}", archive)
    archive.unlink()


def start_runtime(image: Path) -> None:
    network = {"type": "host-local", "subnet": "10.1.0.0/24", "gateway": ADDRESS}
    plugins = [{"type": "bridge", "bridge": "pods", "ipam": network}]
    write("cni/pods.conflist", {"cniVersion": "1.0.0", "name": "pods", "plugins": plugins})
    config = f"""
        version = 2
        disabled_plugins = ["io.containerd.internal.v1.opt"]
        [plugins."io.containerd.grpc.v1.cri"]
        sandbox_image = "localhost/pause:test"
        restrict_oom_score_adj = true # lowering the score needs CAP_SYS_RESOURCE
        cni = {{ bin_dir = "/usr/lib/cni", conf_dir = "{TOP}/cni" }}
    """
    start("containerd", f"--config={write('containerd.toml', config)}")
    until("containerd is ready", lambda: run("ctr", "version"))
    import_image(image, "localhost/quorate")

    pause = TOP / "pause"
    run("umoci", "init", "--layout", pause)
    run("umoci", "new", "--image", f"{pause}:test")
    run("umoci", "insert", "--image", f"{pause}:test", Path(shutil.which("catatonit") or "").resolve(), "/pause")
    run("umoci", "config", "--image", f"{pause}:test", "--config.entrypoint=/pause", "--config.entrypoint=-P")
    import_image(pause, "localhost/pause")


def start_kubelet() -> None:
    config = {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "containerRuntimeEndpoint": f"unix://{RUNTIME_SOCKET}",
        "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
        "authorization": {"mode": "AlwaysAllow"},
        "clusterDNS": [ADDRESS],
        "clusterDomain": names.DOMAIN,
        "resolvConf": "",
        "cgroupRoot": "/" + os.environ["QUORATE_CGROUP"],
        "failSwapOn": False,
        "oomScoreAdj": 0,
        "protectKernelDefaults": True,
        "makeIPTablesUtilChains": False,
        "localStorageCapacityIsolation": False,
        "evictionHard": {"memory.available": "1Mi"},
    }
    start(
        "kubelet",
        f"--config={write('kubelet.json', config)}",
        f"--kubeconfig={os.environ['KUBECONFIG']}",
        f"--hostname-override={MACHINE}",
        f"--node-ip={ADDRESS}",
    )
    until("the machine takes pods", lambda: "taints" not in get("node", MACHINE)["spec"])


def create_volumes() -> None:
    storage_class = {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
        "provisioner": "kubernetes.io/no-provisioner",
        "volumeBindingMode": "WaitForFirstConsumer",
        "allowVolumeExpansion": True,
    }
    here = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [MACHINE]}]}
    volumes = []
    for number in range(VOLUMES):
        directory = TOP / f"volume-{number}"
        run("mount", "--mkdir", "-t", "tmpfs", "-o", "size=2g,mode=755", "volume", directory)
        spec = {
            "storageClassName": "local",
            "capacity": {"storage": "2Gi"},
            "accessModes": ["ReadWriteOnce", "ReadWriteMany"],
            "local": {"path": str(directory)},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [here]}},
        }
        metadata = {"name": directory.name}
        volumes.append({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec})
    apply(storage_class, *volumes)


def start_cluster(image: Path) -> None:
    # This feature gate is on by default from 1.35.
    token = start_api_server("kube-apiserver", "--feature-gates=PodTopologyLabelsAdmission=true")
    for program in ["kube-controller-manager", "kube-scheduler"]:
        start(program, f"--kubeconfig={os.environ['KUBECONFIG']}", "--leader-elect=false", "--secure-port=0")
    names.start(ADDRESS, SERVER, TOP / "server.crt", token)
    create_volumes()
    start_runtime(image)
    start_kubelet()


def main() -> int:
    if os.getpid() != 1:
        sys.exit("cluster.py changes mounts and the network, so start it with run.sh")
    prepare_namespaces()
    try:
        if sys.argv[1].startswith("--api-server="):
            start_control_plane(Path(sys.argv[1].partition("=")[2]))
        else:
            start_cluster(Path(sys.argv[1]))
    except AssertionError, OSError:
        for log in sorted(TOP.glob("*.log")):
            print(f"== {log.name}", *log.read_text().splitlines()[-15:], sep="\n")
        raise
    command = subprocess.Popen(sys.argv[2:])
    # The first process inherits the orphans of all others, and must reap them.
    while (ended := os.wait())[0] != command.pid:
        pass
    return os.waitstatus_to_exitcode(ended[1])


if __name__ == "__main__":
    sys.exit(main())
