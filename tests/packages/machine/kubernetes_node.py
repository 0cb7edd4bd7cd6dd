"""Turns a virtual machine into the only node of a control plane on the host, with containerd, a kubelet, kube-proxy and CoreDNS."""
import json
import pathlib
import subprocess
import sys

from control_plane import ControlPlane

from harness import HOST, ROOT, cluster
from harness.virtual_machine import ADDRESS, LIMIT, VirtualMachine
from harness.wait import wait_until

PROGRAMS = ("kubelet", "kube-proxy", "coredns")
# The API server dials a node by its name, for logs and exec. This one leads to the host's loopback, and from there into the machine.
NAME = "localhost"
PODS = "10.244.0.0/24"
CONTAINERD = """
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "docker.io/library/conclave:pause"
disable_apparmor = true
cni.bin_dir = "/usr/lib/cni"
"""
NETWORK = {"cniVersion": "0.4.0", "name": "pods",
           "plugins": [{"type": "bridge", "bridge": "pods", "isDefaultGateway": True, "ipam": {"type": "host-local", "subnet": PODS}}]}
# Answers are kept for 30 s, as in most clusters, so a pod's name leads to its old address for a while.
COREFILE = """
.:53 {
    errors
    kubernetes cluster.local {
        kubeconfig /etc/kubernetes/kubeconfig test
        ttl 30
    }
    cache 30
}
"""
PAUSE = "#include <unistd.h>\nint main(void) { for (;;) pause(); }\n"


def pause_image(directory: pathlib.Path) -> pathlib.Path:
    """Each pod needs a program that only keeps its namespaces alive. There is no registry, so our own tool wraps one as conclave:pause."""
    (directory / "pause/bin").mkdir(parents=True)
    subprocess.run(["gcc", "-static", "-s", "-x", "c", "-o", directory / "pause/bin/conclave", "-"], input=PAUSE, text=True, check=True)
    subprocess.run([sys.executable, "-B", ROOT / "tools/package/image.py", directory / "pause", "--version=pause", "--output",
                    directory / "pause.tar"], check=True)
    return directory / "pause.tar"


class Node:
    def __init__(self, machine: VirtualMachine, plane: ControlPlane) -> None:
        self._machine, self._plane = machine, plane

    def start(self) -> None:
        machine, plane = self._machine, self._plane
        (port,) = cluster.free_ports(1)
        machine.offer_to_guest(plane.port)
        machine.offer_to_host(port)
        for program in PROGRAMS:
            machine.copy_in(pathlib.Path(cluster.program(program)), f"/usr/local/bin/{program}")
        machine.copy_in(plane.directory / "kubeconfig", "/etc/kubernetes/kubeconfig")
        machine.copy_in(pathlib.Path(plane.tls.path("ca.pem")), plane.tls.path("ca.pem"))
        machine.write("/etc/containerd/config.toml", CONTAINERD)
        machine.write("/etc/cni/net.d/pods.conflist", json.dumps(NETWORK))
        machine.write("/etc/kubernetes/Corefile", COREFILE)
        machine.write("/etc/kubernetes/kubelet.json", json.dumps({
            "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration", "address": HOST, "port": port,
            "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}}, "authorization": {"mode": "AlwaysAllow"},
            "tlsCertFile": "/etc/kubernetes/kubelet.pem", "tlsPrivateKeyFile": "/etc/kubernetes/kubelet.key",
            "clusterDNS": [ADDRESS], "clusterDomain": "cluster.local", "resolvConf": "", "runtimeRequestTimeout": f"{LIMIT}s",
            # The machine has no D-Bus, through which systemd would manage the cgroups.
            "cgroupDriver": "cgroupfs", "localStorageCapacityIsolation": False}))
        # Any certificate will do, and the kubelet's own would need an RSA key, which is slow to make here.
        plane.tls.issue("kubelet", "--host", NAME)
        for suffix in "pem", "key":
            machine.copy_in(pathlib.Path(plane.tls.path(f"server-kubelet.{suffix}")), f"/etc/kubernetes/kubelet.{suffix}")
        machine.run("""
            modprobe -a overlay br_netfilter nf_conntrack
            sysctl net.ipv4.ip_forward=1
            systemctl set-environment GOGC=1000  # Collecting garbage would take much of the emulated processors.
            systemctl start containerd""")
        self.load_image(pause_image(plane.directory))
        common = f"--kubeconfig=/etc/kubernetes/kubeconfig --hostname-override={NAME}"
        machine.run(f"""
            systemd-run -u kubelet kubelet {common} --config=/etc/kubernetes/kubelet.json --node-ip={ADDRESS} --housekeeping-interval=1m
            systemd-run -u kube-proxy kube-proxy {common} --cluster-cidr={PODS} --conntrack-max-per-core=0 --iptables-sync-period=10m
            systemd-run -u coredns coredns -conf /etc/kubernetes/Corefile""")
        wait_until("the node is ready", self._is_ready, LIMIT, pause=2)
        # The controller that would do this also evicts the pods of a node that is slow to report.
        plane.call("PATCH", f"/api/v1/nodes/{NAME}", {"spec": {"taints": None}})

    def _is_ready(self) -> bool:
        conditions = self._plane.call("GET", f"/api/v1/nodes/{NAME}")["status"].get("conditions", [])
        return any(each["type"] == "Ready" and each["status"] == "True" for each in conditions)

    def load_image(self, archive: pathlib.Path) -> None:
        self._machine.copy_in(archive, "image.tar")
        self._machine.run("ctr -n k8s.io images import image.tar")

    def add_volumes(self, count: int) -> None:
        """They are of the kind `local`, because the kubelet applies a pod's fsGroup to no `hostPath`."""
        self._machine.run(f"mkdir -p /volumes/{{1..{count}}}")
        here = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [NAME]}]}
        for number in range(1, count + 1):
            self._plane.call("POST", "/api/v1/persistentvolumes", {
                "metadata": {"name": f"volume-{number}"},
                "spec": {"capacity": {"storage": "10Gi"}, "accessModes": ["ReadWriteOnce"], "local": {"path": f"/volumes/{number}"},
                         "nodeAffinity": {"required": {"nodeSelectorTerms": [here]}}}})

    def logs(self) -> str:
        return self._machine.attempt("journalctl -n 100 -u containerd -u kubelet -u kube-proxy -u coredns; "
                                     "tail -n 30 /var/log/pods/*/*/*.log").stdout
