#!/usr/bin/env python3
"""The Helm chart is linted, installed and upgraded on a real API server, whose controllers create the pods and their claims.

helm_test.py [--conclave BINARY] [unittest's arguments]
Takes helm and the control plane's programs from PATH, and ends with 77 without them. No kubelet runs the pods, and neither cert-manager
nor the Prometheus Operator runs: their kinds accept any fields here. tests/packages/artifacts/kubernetes_test.py runs the default
pods' commands.
"""
import json
import pathlib
import re
import shutil
import tempfile
import unittest

import yaml
from chart import CHART, SERVERS, OnControlPlane, main, render, run, template
from control_plane import LIMIT

from harness import ROOT
from harness.releases import LAST_RELEASE, commit_of
from harness.suite import OPTIONS
from harness.wait import wait_until

FIRST_CHART = commit_of("0.3.0")
# Every value that may change after the installation.
EVERYTHING = {
    "image": {"repository": "registry.example/conclave", "tag": "next", "pullSecrets": ["registry"]},
    "resources": {"limits": {"memory": "8Gi"}},
    "tls": {"serverSecret": "servers", "clientSecret": "clients",
            "certManager": {"enabled": True, "duration": "24h", "extraNames": ["locks.example"]},
            "workloadBundles": [{"configMap": "spire-bundle", "key": "bundle.crt"},
                                {"secret": "partner", "key": "root-cert.pem", "trustDomain": "partner.example"}]},
    "placement": {"onePerNode": False, "nodeSelector": {"disk": "fast"}, "tolerations": [{"operator": "Exists"}],
                  "priorityClassName": "system-cluster-critical"},
    "backups": {"enabled": True, "every": "30m", "keep": 48, "existingClaim": "shared"},
    "monitoring": {"podMonitor": True, "alerts": True, "cluster": "eu", "labels": {"release": "prometheus"}},
    "platformAssignsUser": True, "ipv6": True, "extraArgs": ["--history-age=1h"]}


class Files(unittest.TestCase):
    def test_lint_finds_nothing(self) -> None:
        for values in {}, EVERYTHING:
            done = run("helm", "lint", "--strict", CHART, "--values=-", input=json.dumps(values))
            self.assertEqual(done.returncode, 0, done.stdout + done.stderr)

    def test_the_plain_manifests_are_up_to_date(self) -> None:
        done = run(ROOT / "tools/manifests.py", "--check")
        self.assertEqual(done.returncode, 0, done.stderr)

    def test_a_backup_is_not_named_by_the_servers_path(self) -> None:
        for given, right in ("/var/lib/conclave-backups/a.db", "a.db"), ("/var/lib/conclave/backups/a.db", "backups/a.db"):
            command = "helm", "template", CHART, "--set=restore.name=a,restore.claim=c"
            self.assertIn(f"set restore.file={right}", run(*command, f"--set=restore.file={given}").stderr)
            self.assertEqual(run(*command, f"--set=restore.file={right}").returncode, 0)

    def test_the_chart_needs_no_symbolic_link(self) -> None:
        self.assertEqual([file for file in pathlib.Path(CHART).rglob("*") if file.is_symlink()], [])

    def test_the_schema_names_a_bad_value(self) -> None:
        for name, value in ("servers", 4), ("replicas", 5), ("backups.every", "daily"), ("storage.size", "10"), ("tls.certmanager", "true"):
            done = run("helm", "template", CHART, f"--set={name}={value}")
            self.assertNotEqual(done.returncode, 0, name)
            self.assertIn(name.rpartition(".")[2], done.stderr)

    def test_a_name_that_a_service_cannot_have_is_refused(self) -> None:
        self.assertIn("has a dot", run("helm", "template", "my.app", CHART).stderr)

    def test_the_server_accepts_the_flags(self) -> None:
        rendered = run("helm", "template", CHART, "--values=-", "--show-only=templates/statefulset.yaml", input=json.dumps(EVERYTHING))
        _, *flags = yaml.safe_load(rendered.stdout)["spec"]["template"]["spec"]["containers"][0]["args"]
        flags = [re.sub(r"\$\(\w+\)", "word", flag) for flag in flags]
        done = run(OPTIONS.conclave, "config", "show", "--name=conclave-release-name-0", *flags)
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertIn("/var/lib/conclave-backups", done.stdout)

    def test_an_image_gets_one_version(self) -> None:
        digits = "ab" * 32
        digest = f"sha256:{digits}"
        for repository, tag, image in (
                ("host:5000/c", "v2", "host:5000/c:v2"), ("host:5000/c:v1", "", "host:5000/c:v1"), ("c:v1", "v2", "c:v1"),
                (f"c@{digest}", "", f"c@{digest}"), ("c", digest, f"c@{digest}"), ("c", f"v1@{digest}", f"c:v1@{digest}"),
                ("c@sha256", digits, f"c@{digest}"), ("c:v1@sha256", digits, f"c:v1@{digest}")):
            (servers,) = render("StatefulSet", f"image.repository={repository},image.tag={tag}")
            self.assertEqual(servers["spec"]["template"]["spec"]["containers"][0]["image"], image)

    def test_the_chart_takes_the_durations_that_the_server_takes(self) -> None:
        for text in "1d", "1h30m", "1.5 Hours", "2wks 1day", ".5min", "1000ms", "400d", "401d", "999ms", "0s", "1mo", "1hs", "-1h", "1h3":
            chart = template(f"backups.enabled=true,backups.every={text}")
            server = run(OPTIONS.conclave, "config", "show", "--backup-dir=backups", f"--backup-every={text}")
            self.assertEqual(chart.returncode == 0, server.returncode == 0, f"{text}: {chart.stderr}{server.stderr}")

    def test_the_certificate_has_what_clients_dial(self) -> None:
        _, server, _ = (each["spec"] for each in render(
            "Certificate", "tls.certManager.enabled=true,tls.certManager.duration=90d", "--namespace=shop",
            "--set=tls.certManager.extraNames={*.example,192.0.2.1,2001:db8::1}"))
        self.assertLessEqual({"conclave.shop", "conclave.shop.svc.cluster.local", "*.example"}, set(server["dnsNames"]))
        self.assertEqual((server["ipAddresses"], server["duration"]), (["192.0.2.1", "2001:db8::1"], "2160h"))
        self.assertIn("extraNames", template("tls.certManager.extraNames={locks.example:2379}").stderr)

    def test_each_workload_bundle_is_mounted_where_its_flag_points(self) -> None:
        rendered = run("helm", "template", CHART, "--values=-", "--show-only=templates/statefulset.yaml", input=json.dumps(EVERYTHING))
        pod = yaml.safe_load(rendered.stdout)["spec"]["template"]["spec"]
        (server,) = pod["containers"]
        volumes = {volume.pop("name"): volume for volume in pod["volumes"]}
        # A file that is mounted with subPath never changes.
        mounted = {mount["mountPath"]: volumes.get(mount["name"]) for mount in server["volumeMounts"] if "subPath" not in mount}
        flags = re.findall(r"^--workload-ca=(?:(.+)=)?(/.+)/ca\.crt$", "\n".join(server["args"]), re.MULTILINE)
        self.assertEqual([(domain, mounted[folder]) for domain, folder in flags], [
            ("", {"configMap": {"name": "spire-bundle", "items": [{"key": "bundle.crt", "path": "ca.crt"}]}}),
            ("partner.example", {"secret": {"secretName": "partner", "items": [{"key": "root-cert.pem", "path": "ca.crt"}]}})])

    def test_a_workload_bundle_needs_one_source_a_key_and_a_bare_domain(self) -> None:
        for bundle in ({"key": "k"}, {"configMap": "c"}, {"configMap": "c", "secret": "s", "key": "k"},
                       {"configMap": "c", "key": "k", "trustDomain": "spiffe://corp.example"}):
            done = run("helm", "template", CHART, "--values=-", input=json.dumps({"tls": {"workloadBundles": [bundle]}}))
            self.assertNotEqual(done.returncode, 0, bundle)
            self.assertIn("workloadBundles", done.stderr)

    def test_the_platform_may_assign_the_user(self) -> None:
        for more in "", ",restore.file=-,restore.name=a":
            rendered = template(f"platformAssignsUser=true{more}").stdout
            self.assertIn("runAsNonRoot: true", rendered)
            self.assertNotRegex(rendered, "runAsUser:|runAsGroup:|fsGroup:")


class Alerts(unittest.TestCase):
    def test_an_outage_alerts_for_its_own_cluster(self) -> None:
        self.check_outages("--namespace={}", 'job="conclave", namespace="{}"')

    def test_two_kubernetes_clusters_may_feed_one_prometheus(self) -> None:
        self.check_outages("--set=monitoring.cluster={}", 'job="conclave", namespace="default", cluster="{}"')
        (monitor,) = render("PodMonitor", "monitoring.podMonitor=true,monitoring.cluster=eu")
        self.assertEqual(monitor["spec"]["podMetricsEndpoints"][0]["relabelings"][0]["replacement"], "eu")

    def check_outages(self, flag: str, labels: str) -> None:
        promtool = shutil.which("promtool") or shutil.which("promtool", path=ROOT / "build/prometheus/usr/bin")
        if not promtool:
            self.skipTest("promtool is missing; tools/setup.sh installs it")
        directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        # As the manual advises, only one release has the common rules.
        for place, common in ("production", "false"), ("staging", "true"):
            (rules,) = render("PrometheusRule", f"monitoring.podMonitor=true,monitoring.alerts={common}", flag.format(place))
            (directory / place).write_text(json.dumps(rules["spec"]))
        metrics = "up", "conclave_raft_has_leader", "conclave_failures_tolerated", "conclave_peer_connected"
        # How those go on after five good minutes, by the alert that must follow.
        fates = {"": "1x15 1x15 1x15 1x15", "ConclaveOneFailureLeft": "1x15 1x15 0x15 0x15",
                 "ConclaveNoLeader": "0x15 stale stale stale", "ConclaveServersGone": "stale stale stale stale"}
        tests = [{
            "interval": "1m",
            "input_series": [{"series": f"{metric}{{{labels.format(place)}}}", "values": f"1x5 {values}"}
                             for place, alert in story.items() for metric, values in zip(metrics, fates[alert].split(), strict=True)],
            "promql_expr_test": [{
                "expr": 'sum by (alertname, cluster, job, namespace) (ALERTS{alertstate="firing", severity="critical"})',
                "eval_time": "15m",
                "exp_samples": [{"labels": f'{{alertname="{alert}", {labels.format(place)}}}', "value": 1}
                                for place, alert in story.items() if alert]}],
        } for story in ({"production": one, "staging": other} for one in fates for other in fates)]
        (directory / "test").write_text(json.dumps({"rule_files": ["production", "staging"], "tests": tests}))
        done = run(promtool, "test", "rules", directory / "test")
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)

    def test_a_collector_that_takes_no_rules_gets_none(self) -> None:
        self.assertEqual(render("PrometheusRule", "monitoring.podMonitor=true", "--api-versions=monitoring.coreos.com/v1/PodMonitor"), [])


class Releases(OnControlPlane):
    def test_every_setting_can_be_upgraded_and_rolled_back(self) -> None:
        self.helm("install", "conclave", CHART)
        self.wait_for_pods("conclave", 3)
        self.report(*SERVERS)
        self.helm("upgrade", "conclave", CHART, "--values=-", text=json.dumps(EVERYTHING))
        self.assertEqual(list(self.objects("jobs", "batch")), ["conclave-init-2"])
        self.assertEqual(len(self.objects("certificates", "cert-manager.io")), 3)
        self.assertEqual(list(self.objects("podmonitors", "monitoring.coreos.com")), ["conclave"])
        self.assertEqual(self.objects("prometheusrules", "monitoring.coreos.com")["conclave"]["spec"]["groups"][:-1],
                         yaml.safe_load((ROOT / "deploy/alerts.yml").read_text())["groups"])
        wait_until("the new pod is admitted",
                   lambda: "registry.example/conclave:next" in json.dumps(self.objects("pods").get("conclave-2")), LIMIT, pause=0.2)
        self.helm("rollback", "conclave", "1")
        self.assertEqual(self.objects("certificates", "cert-manager.io"), {})

    def test_another_number_of_servers_is_refused(self) -> None:
        self.helm("install", "prod", CHART, "--set=servers=5")
        self.wait_for_pods("conclave-prod", 5)
        self.assertIn("created with servers=5", self.attempt("helm", "upgrade", "prod", CHART, "--set=servers=3").stderr)
        self.assertEqual(self.objects("statefulsets", "apps")["conclave-prod"]["spec"]["replicas"], 5)

        rendered = yaml.safe_load(self.helm("template", "prod", CHART, "--show-only=templates/statefulset.yaml"))
        with self.assertRaisesRegex(OSError, "422"):
            self.plane.call("PATCH", f"/apis/apps/v1/namespaces/{self.namespace}/statefulsets/conclave-prod", rendered)

        self.helm("uninstall", "prod")
        self.assertIn("created with servers=5", self.attempt("helm", "install", "prod", CHART).stderr)
        self.helm("install", "prod", CHART, "--set=servers=5")

    def test_two_releases_share_a_namespace(self) -> None:
        self.helm("install", "a", CHART, "--set=servers=1,storage.className=fast,storage.size=1Gi")
        self.helm("install", "b", CHART, "--set=tls.certManager.enabled=true,tls.certManager.issuerRef.name=ours")
        self.wait_for_pods("conclave-a", 1)
        self.wait_for_pods("conclave-b", 3)
        selector = self.objects("services")["conclave-a"]["spec"]["selector"]
        self.assertEqual([name for name, pod in self.objects("pods").items() if selector.items() <= pod["metadata"]["labels"].items()],
                         ["conclave-a-0"])
        self.assertEqual(self.objects("issuers", "cert-manager.io"), {})
        self.assertEqual([each["spec"]["issuerRef"] for each in self.objects("certificates", "cert-manager.io").values()],
                         [{"name": "ours"}] * 2)

    def test_the_notes_name_a_missing_claim(self) -> None:
        install = "install", "conclave", CHART, "--set=backups.enabled=true,backups.existingClaim=shared"
        self.assertNotIn("WARNING", self.helm(*install, "--dry-run"))
        self.assertIn("claim shared, which does not exist", self.helm(*install, "--dry-run=server"))
        self.plane.call("POST", f"/api/v1/namespaces/{self.namespace}/persistentvolumeclaims", {
            "metadata": {"name": "shared"}, "spec": {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}}})
        self.assertNotIn("WARNING", self.helm(*install))

    def test_the_notes_name_values_that_do_nothing(self) -> None:
        def named(*arguments: str, text: str = "") -> list[str]:
            return re.findall(r"WARNING: (\S+) does nothing", self.helm("install", "conclave", CHART, "--dry-run", *arguments, text=text))

        self.assertEqual(named(), [])
        self.assertEqual(named("--values=-", text=json.dumps(EVERYTHING)), [])
        idle = {"backups.existingClaim": "shared", "backups.every": "1d", "backups.keep": 3, "image.tag": "v2", "restore.name": "a",
                "tls.certManager.extraNames": "{a}", "tls.certManager.duration": "30d", "monitoring.alerts": True, "repairRevision": 9}
        self.assertCountEqual(named("--set=image.repository=c:v1", *(f"--set={name}={value}" for name, value in idle.items())), idle)


class Upgrades(OnControlPlane):
    def install(self, chart: str = CHART) -> None:
        self.helm("install", "conclave", chart, "--set=image.tag=old")
        self.wait_for_pods("conclave", 3)
        self.report(*SERVERS)

    def install_release(self, commit: str) -> None:
        archive = self.directory / "old.tar"
        if run("git", "-C", ROOT, "archive", "-o", archive, commit, "deploy").returncode != 0:
            self.skipTest(f"this checkout lacks the commit {commit}")
        run("tar", "-xf", archive, "-C", self.directory).check_returncode()
        self.install(str(self.directory / "deploy/helm"))

    def expect_tags(self, *tags: str) -> None:
        """Waits until the controller has acted on the last change, and the pods have these tags."""
        def holds() -> bool:
            servers, pods = self.objects("statefulsets", "apps")["conclave"], self.objects("pods")
            return servers["status"].get("observedGeneration") == servers["metadata"]["generation"] and [
                pods[name]["spec"]["containers"][0]["image"] for name in SERVERS if name in pods] == [f"conclave:{tag}" for tag in tags]
        wait_until(f"the pods have the tags {tags}", holds, LIMIT, pause=0.2)

    def roll(self, *tags: str) -> None:
        """Follows an update from these tags to its end, one pod at a time."""
        for number in reversed(range(len(tags))):
            self.expect_tags(*tags[:number], *["new"] * (len(tags) - number))
            self.report(SERVERS[number])
        wait_until("the update is complete", lambda: (status := self.objects("statefulsets", "apps")["conclave"]["status"])[
            "currentRevision"] == status["updateRevision"], LIMIT, pause=0.2)

    def passes_the_manuals_check(self) -> bool:
        (check,) = re.findall(r"^\$ kubectl -n conclave (wait .*Ready.*?) &&", (ROOT / "docs/operate/kubernetes.md").read_text(), re.M)
        return self.attempt("kubectl", *check.split()).returncode == 0

    def test_any_pod_that_is_down_holds_an_upgrade_back(self) -> None:
        self.install()
        for name in SERVERS:
            self.report(name, ready=False)
            self.assertIn(f"not ready: {name}. ", self.refusal("image.tag=new"))
            self.expect_tags("old", "old", "old")
            self.report(name)
        self.upgrade("image.tag=new")
        self.roll("old", "old", "old")

    def test_forgotten_values_do_not_switch_the_backups_off(self) -> None:
        self.helm("install", "conclave", CHART, "--set=backups.enabled=true")
        self.wait_for_pods("conclave", 3)
        self.report(*SERVERS)
        upgrade = "upgrade", "conclave", CHART, "--set=image.tag=new", "--dry-run=server"
        self.assertIn("would switch them off", self.attempt("helm", *upgrade).stderr)
        self.assertIn("--backup-dir", self.helm(*upgrade, "--reuse-values"))
        self.assertIn("--backup-dir", self.helm(*upgrade, "--set=extraArgs={--backup-dir=/var/lib/conclave/mine}"))
        self.assertNotIn("--backup-dir", self.helm(*upgrade, "--set=backups.enabled=false"))

    def test_a_missing_or_ending_pod_counts_as_down(self) -> None:
        self.install()
        self.plane.call("PATCH", f"/apis/apps/v1/namespaces/{self.namespace}/statefulsets/conclave", {"spec": {"replicas": 2}})
        self.expect_tags("old", "old")
        self.plane.call("PATCH", self.pod_path("conclave-0"), {"metadata": {"finalizers": ["test.example/slow"]}})
        self.plane.call("DELETE", self.pod_path("conclave-0"))
        self.assertIn("not ready: conclave-0, conclave-2. ", self.refusal("image.tag=new"))

    @unittest.skipUnless(shutil.which("kubectl"), "kubectl is not on PATH")
    def test_the_manuals_check_finds_a_pod_that_is_down(self) -> None:
        self.install()
        self.assertTrue(self.passes_the_manuals_check())
        self.report("conclave-1", ready=False)
        self.assertFalse(self.passes_the_manuals_check())

    def test_the_first_chart_upgrades_in_place(self) -> None:
        self.upgrade_in_place(FIRST_CHART)

    def test_the_last_release_upgrades_in_place(self) -> None:
        self.upgrade_in_place(LAST_RELEASE.commit)

    def upgrade_in_place(self, commit: str) -> None:
        self.install_release(commit)
        before = self.objects("statefulsets", "apps")["conclave"]
        self.upgrade("image.tag=old")
        after = self.objects("statefulsets", "apps")["conclave"]
        self.assertEqual((after["metadata"]["uid"], after["spec"]), (before["metadata"]["uid"], before["spec"]))
        self.upgrade("image.tag=new")
        self.roll("old", "old", "old")

    def test_a_repair_stops_no_server_and_counts_once(self) -> None:
        self.install_release(FIRST_CHART)
        self.report("conclave-0", ready=False)
        self.assertIn("Delete those that are not ready", self.repair("image.tag=new"))
        self.expect_tags("old", "old", "old")
        self.plane.call("DELETE", self.pod_path("conclave-0"))
        self.expect_tags("new", "old", "old")
        self.assertIn("--set repairRevision=3", self.refusal("image.tag=new"))
        self.report("conclave-0")
        self.upgrade("image.tag=new")
        self.roll("new", "old", "old")


if __name__ == "__main__":
    main()
