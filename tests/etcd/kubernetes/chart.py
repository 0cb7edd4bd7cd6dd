"""What the tests of the Helm chart share: rendering it, and a control plane on which the test reports for the kubelets."""
import json
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import unittest
from typing import Any

import yaml
from control_plane import LIMIT, PROGRAMS, ControlPlane

from harness import ROOT, SKIPPED, cluster, suite
from harness.suite import OPTIONS
from harness.wait import wait_until

CHART = str(ROOT / "deploy/helm")
OTHERS_KINDS = {"cert-manager.io": ("Issuer", "Certificate"), "monitoring.coreos.com": ("PodMonitor", "PrometheusRule")}
SERVERS = ["conclave-0", "conclave-1", "conclave-2"]


def run(*command: object, **more: Any) -> subprocess.CompletedProcess[str]:
    return subprocess.run([str(word) for word in command], capture_output=True, text=True, timeout=LIMIT, check=False, **more)


def template(values: str, *more: str) -> subprocess.CompletedProcess[str]:
    return run("helm", "template", "conclave", CHART, f"--set={values}", *more, env={**os.environ, "KUBECONFIG": os.devnull})


def render(kind: str, values: str, *more: str) -> list[Any]:
    done = template(values, *more)
    assert done.returncode == 0, done.stderr
    return [each for each in yaml.safe_load_all(done.stdout) if each and each["kind"] == kind]


class OnControlPlane(unittest.TestCase):
    """Each test has a namespace of its own, under the policy "restricted"."""

    @classmethod
    def setUpClass(cls) -> None:
        cls.directory = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.plane = ControlPlane(cls.directory, OPTIONS.conclave)
        store = cls.enterClassContext(cluster.make(OPTIONS, 1))
        cls.addClassCleanup(cls.plane.stop)
        cls.plane.start(store, controllers="statefulset,job,serviceaccount,garbagecollector", elect=False)
        for group, kinds in OTHERS_KINDS.items():
            for kind in kinds:
                cls.define(group, kind)

    @classmethod
    def define(cls, group: str, kind: str) -> None:
        plural = f"{kind.lower()}s"
        schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
        cls.plane.call("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", {
            "metadata": {"name": f"{plural}.{group}"},
            "spec": {"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural},
                     "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}]}})
        wait_until(f"{kind} is served", lambda: kind in json.dumps(cls.plane.call("GET", f"/apis/{group}/v1")), LIMIT, pause=0.2)

    def setUp(self) -> None:
        self.namespace = self.id().rpartition(".test_")[2].replace("_", "-")[:60].strip("-")
        self.plane.call("POST", "/api/v1/namespaces", {
            "metadata": {"name": self.namespace, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})

    def attempt(self, program: str, *arguments: str, text: str = "") -> subprocess.CompletedProcess[str]:
        path = f"{os.environ['PATH']}:{ROOT}/build/kubectl/usr/bin"
        environment = {"PATH": path, "HOME": str(self.directory), "KUBECONFIG": str(self.directory / "kubeconfig")}
        return run(program, *arguments, "--namespace", self.namespace, env=environment, input=text)

    def helm(self, *arguments: str, text: str = "") -> str:
        done = self.attempt("helm", *arguments, text=text)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def objects(self, plural: str, group: str = "") -> dict[str, Any]:
        listed = self.plane.call("GET", f"{f'/apis/{group}' if group else '/api'}/v1/namespaces/{self.namespace}/{plural}")
        return {each["metadata"]["name"]: each for each in listed["items"]}

    def wait_for_pods(self, name: str, count: int) -> None:
        expected = {f"{name}-{number}" for number in range(count)}
        wait_until(f"the pods of {name} are admitted", lambda: expected <= (pods := self.objects("pods")).keys()
                   and any(pod.startswith(f"{name}-init") for pod in pods), LIMIT, pause=0.2)

    def upgrade(self, values: str) -> str:
        return self.helm("upgrade", "conclave", CHART, "--reuse-values", f"--set={values}")

    def refusal(self, values: str) -> str:
        done = self.attempt("helm", "upgrade", "conclave", CHART, "--reuse-values", f"--set={values}")
        self.assertNotEqual(done.returncode, 0, done.stdout)
        return done.stderr

    def repair(self, values: str) -> str:
        """Has the upgrade refused, and repeats it as the refusal advises."""
        (flags,) = re.findall(r"add (--set repairRevision=[^,\n]+)", self.refusal(values))
        return self.helm("upgrade", "conclave", CHART, "--reuse-values", f"--set={values}", *flags.split())

    def pod_path(self, name: str) -> str:
        return f"/api/v1/namespaces/{self.namespace}/pods/{name}"

    def report(self, *pods: str, ready: bool = True, phase: str = "Running") -> None:
        """Says what a kubelet would. The early date spares the test minReadySeconds."""
        condition = {"type": "Ready", "status": str(ready), "lastTransitionTime": "2020-01-01T00:00:00Z"}
        for pod in pods:
            self.plane.call("PATCH", f"{self.pod_path(pod)}/status", {"status": {"phase": phase, "conditions": [condition]}})


def main(*more_programs: str) -> None:
    if missing := [name for name in ("helm", *PROGRAMS, *more_programs) if not cluster.program(name)]:
        print(f"these are not on PATH: {', '.join(missing)}")
        sys.exit(SKIPPED)
    suite.main()
