"""What the tests of advice share: reading the commands that a finding prints, and typing them as they are."""
import json
import re
import shlex

from harness import HOST, cluster
from harness.child import Terminal
from harness.codes import OK
from harness.shell import Shell, wait_until
from harness.suite import OPTIONS
from harness.wait import Timeout

# Capitals inside a path are no placeholder.
PLACEHOLDER = re.compile(r"(?<=[ =:])[A-Z][A-Z_-]+\b")


def commands_in(text):
    return re.findall(r"`((?:conclave|etcdctl|export) [^`]+)`", text)


class Advice(Shell):
    """A test named test_advice_for_FINDING must see that finding, type a command of it, and see it end."""

    def setUp(self):
        super().setUp()
        self.printed_by = {}  # for each command, the findings that have printed it
        self.followed = set()
        self.healed = set()

    def tearDown(self):
        about = self.id().partition(".test_advice_for_")[2]
        self.assertTrue(not about or any(about.startswith(name) for name in self.healed), "its finding was not healed")

    def make_cluster(self, nodes, *flags, **more):
        """Returns a cluster that is not started yet. Each of its servers gets the flags."""
        servers = cluster.make(OPTIONS, nodes, **more)
        self.addCleanup(servers.close)
        usual = servers.command
        servers.command = lambda server: usual(server) + list(flags)
        self.environment["CONCLAVE_ENDPOINTS"] = servers.endpoints
        return servers

    def start_alone(self, *flags, **more):
        servers = self.make_cluster(1, *flags, **more)
        servers.servers[0].peer_port = 0  # On a known port, a new server would first listen for an earlier cluster.
        servers.start()
        return servers.servers[0]

    @staticmethod
    def new_server(servers, name):
        server = cluster.Server(servers, name, *cluster.free_ports(2))
        servers.servers.append(server)
        return server

    @staticmethod
    def start_as_printed(server, line):
        """Starts the server with the line that `member add` has printed, but in the test's own directory."""
        words = shlex.split(line)[2:]
        at = words.index("--data")
        server.arguments = words[:at] + words[at + 2:]
        server.start()

    def add_replica(self, servers, server):
        self.start_as_printed(server, self.conclave("member", "add", f"{server.name}={HOST}:{server.peer_port}", "--replica"))
        wait_until("the replica serves", server.healthy)

    def wait_for_doctor(self, what, condition, *flags):
        """Returns the findings by name, once condition(findings, has_quorum) holds."""
        findings = {}

        def holds():
            report = json.loads(self.conclave("doctor", "-o", "json", *flags, code=None))
            findings.clear()
            findings.update({each["name"]: each for each in report["findings"]})
            return condition(findings, report["has_quorum"])
        try:
            wait_until(what, holds, pause=0.2)
        except Timeout as error:
            raise AssertionError(f"{error}: {findings}") from None
        return findings

    def wait_for_finding(self, name, *flags):
        return self.wait_for_doctor(f"{name} is found", lambda findings, _: name in findings, *flags)

    def wait_for_end_of(self, name, *flags):
        """A finding also vanishes when it cannot be checked, so this waits for a quorum too."""
        self.wait_for_doctor(f"{name} has ended", lambda findings, has_quorum: has_quorum and not {name, "not_checked"} & set(findings),
                             *flags)

    def advice_for(self, name, *flags):
        """Waits until `doctor` reports the finding, and returns the commands that it prints."""
        commands = commands_in(self.wait_for_finding(name, *flags)[name]["what_to_do"])
        for command in commands:
            self.printed_by.setdefault(command, set()).add(name)
        return commands

    def fill(self, command, values):
        self.followed |= self.printed_by.get(command, set())
        self.assertLessEqual(set(PLACEHOLDER.findall(command)), set(values), command)
        return PLACEHOLDER.sub(lambda placeholder: str(values[placeholder[0]]), command)

    def type(self, command, code=OK, **values):
        """Runs the command in a shell, with the values for its placeholders, and returns what it prints."""
        return self.run_command("bash", "-c", self.fill(command, values), code=code).stdout

    def type_and_confirm(self, command):
        terminal = Terminal(["bash", "-c", self.fill(command, {})], env=self.environment)
        self.addCleanup(terminal.close)
        terminal.wait_for("[y/N]")
        terminal.type("y\n")
        self.assertEqual(terminal.wait(), OK)

    def type_in_background(self, command, **values):
        return self.start(*shlex.split(self.fill(command, values))[1:])

    def wait_healed(self, name, *flags):
        self.assertIn(name, self.followed)
        self.wait_for_end_of(name, *flags)
        self.healed.add(name)
