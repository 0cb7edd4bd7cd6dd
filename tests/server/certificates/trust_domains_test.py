#!/usr/bin/env python3
"""For which trust domains a CA of workloads vouches, and what a workload is told when it is refused.

trust_domains_test.py [--conclave BINARY] [unittest's arguments]
"""
from mesh import WORKLOAD, Mesh, showing

from harness import suite
from harness.codes import PERMISSION, USAGE
from harness.shell import wait_until
from harness.workloads import WorkloadAuthority

PARTNERS = "spiffe://partner.example/ns/billing/sa/export"


class TrustDomains(Mesh):
    def setUp(self):
        super().setUp()
        self.restart()
        self.enable_access_control(WORKLOAD, PARTNERS)

    def authority(self, name, **more):
        return WorkloadAuthority(self.directory / name, **more)

    def bundle(self, *authorities):
        path = self.directory / "bundle.pem"
        (self.directory / "new.pem").write_bytes(b"".join(each.bundle.read_bytes() for each in authorities))
        return str((self.directory / "new.pem").replace(path))

    def vouched_for_by(self, authority):
        return [name for name in (WORKLOAD, PARTNERS) if self.may_write(authority.issue("pod", [name]))]

    def test_a_partners_ca_in_the_bundle_issues_only_the_partners_ids(self):
        partner = self.authority("partner", uri="spiffe://partner.example")
        self.restart("--workload-ca", self.bundle(self.mesh, partner))
        self.assertEqual(self.vouched_for_by(self.mesh), [WORKLOAD])
        self.assertEqual(self.vouched_for_by(partner), [PARTNERS])
        self.assertNotIn("workload_ca_unbound", self.findings())
        for uri in "spiffe://corp.example", None:
            with self.subTest("its intermediate CA cannot widen that", uri=uri):
                partner.uri = uri
                partner.rotate_issuer()
                self.assertNotIn(WORKLOAD, self.vouched_for_by(partner))
        said = self.refusal("kv", "get", "payments/key", *showing(partner.issue("pod", [WORKLOAD])), code=PERMISSION)
        self.assertIn(f"{WORKLOAD} does not vouch for that trust domain", said)

    def test_a_flag_never_widens_what_a_certificate_names(self):
        partner = self.authority("partner", uri="spiffe://partner.example")
        self.restart("--workload-ca", f"corp.example={self.bundle(self.mesh, partner)}")
        self.assertEqual(self.vouched_for_by(self.mesh), [WORKLOAD])
        self.assertEqual(self.vouched_for_by(partner), [])

    def test_a_ca_without_a_domain_vouches_for_all_until_a_flag_binds_it(self):
        ours, theirs = self.authority("ours", uri=None), self.authority("theirs", uri=None)
        self.restart("--workload-ca", self.bundle(ours, theirs))
        self.assertEqual(self.vouched_for_by(theirs), [WORKLOAD, PARTNERS])
        self.assertIn("corp.example, partner.example", self.findings()["workload_ca_unbound"]["text"])
        (self.directory / "conclave.toml").write_text(f'workload_ca = ["corp.example={ours.bundle}", "partner.example={theirs.bundle}"]')
        for flags in (("--workload-ca", f"corp.example={ours.bundle}", "--workload-ca", f"partner.example={theirs.bundle}"),
                      ("--config", str(self.directory / "conclave.toml"))):
            self.restart(*flags)
            self.assertEqual((self.vouched_for_by(ours), self.vouched_for_by(theirs)), ([WORKLOAD], [PARTNERS]))
            self.assertNotIn("workload_ca_unbound", self.findings())

    def test_one_domain_needs_no_flag(self):
        # Older intermediate CAs of Istio name their own service account, under a default domain.
        istio = self.authority("istio", uri="spiffe://cluster.local/ns/istio-system/sa/citadel")
        self.admin("user", "delete", PARTNERS)
        self.restart("--workload-ca", str(istio.bundle))
        pod = istio.issue("pod", [WORKLOAD])
        pod["key"].chmod(0o644)
        self.assertTrue(self.may_write(pod))
        self.assertEqual(self.findings().keys() & {"workload_ca_unbound", "clients_refused"}, set())

    def test_the_flag_of_a_ca_below_our_root_is_not_bypassed_through_that_root(self):
        ours = self.authority("ours", uri=None)
        theirs = self.authority("theirs", uri=None, parent=(ours.bundle, ours.directory / "root.key"))
        self.restart("--workload-ca", f"corp.example={ours.bundle},partner.example={theirs.bundle}")
        pod = theirs.issue("pod", [WORKLOAD])
        pod["cert"].write_bytes(pod["cert"].read_bytes() + theirs.bundle.read_bytes())
        self.assertFalse(self.may_write(pod))
        self.assertEqual(self.vouched_for_by(theirs), [PARTNERS])

    def test_a_bundle_with_several_cas_works_while_they_rotate(self):
        successor = self.authority("successor")
        self.restart("--workload-ca", f"corp.example={self.bundle(self.mesh)}")
        old, new = self.mesh.issue("pod", [WORKLOAD]), successor.issue("pod", [WORKLOAD])
        self.bundle(self.mesh, successor)
        wait_until("the new CA is trusted", lambda: self.may_write(new))
        self.assertTrue(self.may_write(old))
        self.bundle(successor)
        wait_until("the old CA is not", lambda: not self.may_write(old))
        self.assertTrue(self.may_write(new))

    def test_a_workload_that_is_no_user_is_told_its_id(self):
        self.restart(*self.workload_ca)
        name = "spiffe://corp.example/ns/sandbox/sa/default"
        pod = showing(self.mesh.issue("pod", [name]))
        for command in ("kv", "get", "a"), ("kv", "put", "a", "b"), ("kv", "watch", "a"), ("queue", "put", "a", "b"), ("status",):
            with self.subTest(command):
                self.assertIn(name, self.refusal(*command, *pod, code=PERMISSION))
        self.assertIn(name, self.refusal("lock", "a", *pod, "--", "true", code=PERMISSION))
        self.environment["ETCDCTL_API"] = "3"
        etcdctl = "etcdctl", "--endpoints", self.server.endpoint, "--command-timeout=60s", "--cacert", self.tls.path("ca.pem"), *pod
        self.assertIn(name, self.run_command(*etcdctl, "get", "a", code=1).stderr)
        wait_until("the audit log has it", lambda: name in self.server.log.read_text())

    def test_an_upgrade_stops_before_it_turns_a_domain_away(self):
        self.stop_as_earlier_release()
        self.launch(*self.workload_ca)
        self.assertEqual(self.server.process.wait(timeout=60), USAGE)
        self.assertIn("the workloads of the trust domain partner.example", self.server.log_tail())
        self.restart("--workload-ca", self.bundle(self.mesh, self.authority("partner", uri="spiffe://partner.example")))
        # Once it has passed, the operator may take a partner's CA away.
        self.restart(*self.workload_ca)


if __name__ == "__main__":
    suite.main()
