"""A cluster of three, the faults that it suffers, and the entries that its logs have committed."""
import contextlib
import json
import pathlib
import shutil
import signal
import socket
import struct
import subprocess
import threading
from collections.abc import Iterator

from harness import HOST
from harness.calls import call, encoded, fetch, metrics
from harness.cluster import Cluster, Server, free_ports
from harness.proxy import as_it_comes, peer_proxy
from harness.wait import wait_until

LIMIT = 300
# Each phase of a fault lasts until the clients have made this many revisions.
REVISIONS_PER_PHASE = 100
# The first 40 bytes of a link name its sender and its receiver (docs/internals/formats/peer.md).
HELLO = struct.Struct("<16xQ8xQ")


def status(server: Server) -> dict:
    return fetch(server, "/v3/maintenance/status", {}, limit=5).json()


def revision(server: Server) -> int:
    return int(status(server)["header"]["revision"])


class FaultyCluster(Cluster):
    """The servers reach each other through proxies. Each fault returns when it is over, and all three serve again."""

    def __init__(self, binary: pathlib.Path) -> None:
        super().__init__("conclave", 3, binary)
        self.committed: dict[int, str] = {}
        self._at_crash: dict[int, str] = {}  # the entries that the logs had when all servers were killed
        self._reader = binary.with_name("committed_commands")
        self._names_used = len(self.servers)
        self._cut_links: set[tuple[int, int]] = set()
        self._has_held_back = False
        self._links_changed = threading.Condition()
        self._proxies = [peer_proxy(server, pieces=self._unless_cut) for server in self.servers]

    def command(self, server: Server) -> list[str]:
        # A run fits into one such segment. A second one would let snapshots free the first before it has been read.
        return [*super().command(server), "--log-segment-mib", "64", "--snapshot-log-mib", "1", "--watch-progress-notify-interval", "100ms"]

    def close(self) -> None:
        self._cut(set())
        super().close()
        for proxy in self._proxies:
            proxy.close()

    def read_log(self, server: Server) -> None:
        """Adds to `committed`. No single log has all entries, because snapshots replace them."""
        # The reader can fail while a running server recycles a segment.
        done = wait_until(f"the log of {server.name} is read", lambda: subprocess.run(
            [self._reader, server.data], stdout=subprocess.PIPE, text=True, timeout=LIMIT, check=True), LIMIT, pause=1)
        for line in done.stdout.splitlines():
            known = self.committed.setdefault(int(line.partition(" ")[0]), line)
            assert known == line, f"{server.name} has committed `{line[:200]}`, and another log `{known[:200]}`"

    def read_logs(self) -> None:
        for server in self.servers:
            self.read_log(server)

    def whole_log(self) -> list[str]:
        """Returns every entry that has been committed so far."""
        last = max(int(wait_until("a status", lambda each=each: status(each), LIMIT)["raftIndex"]) for each in self.servers)
        wait_until(f"the logs have committed entry {last}", lambda: self.read_logs() or last in self.committed, LIMIT, pause=0.2)
        entries = self._at_crash | self.committed
        missing = [index for index in range(1, last) if index not in entries]
        assert not missing, f"no log has the entries {missing[:10]}"
        return [entries[index] for index in range(1, last + 1)]

    def wait_progress(self, servers: list[Server]) -> None:
        goal = wait_until("a revision is known", lambda: max(map(revision, servers)), LIMIT) + REVISIONS_PER_PHASE
        wait_until(f"{[each.name for each in servers]} reach revision {goal}", lambda: min(map(revision, servers)) >= goal, LIMIT, 0.1)

    def settle(self) -> None:
        self.wait_healthy(LIMIT)
        self.wait_progress(self.servers)
        self.read_logs()

    # ---- The faults ----

    def kill(self, victim: Server) -> None:
        victim.kill()
        self.wait_progress(self._others(victim))
        victim.start()

    def kill_all(self, _: Server) -> None:
        for server in self.servers:
            server.process.kill()
        for server in self.servers:
            server.process.wait(LIMIT)
        # A start begins a new segment, and the old one can be freed before any log shows its last entries as committed.
        # If the next leader replaces one of them, the new segment has the replacement.
        lines = [line for server in self.servers
                 for line in subprocess.check_output([self._reader, server.data, "--all"], text=True, timeout=LIMIT).splitlines()]
        by_term = sorted(lines, key=lambda line: int(line.split(" ")[1]))
        self._at_crash |= {int(line.partition(" ")[0]): line for line in by_term}
        for server in self.servers:
            server.start()

    def lose_disk(self, victim: Server) -> None:
        victim.kill()
        self._delete_directory(victim)
        self.wait_progress(self._others(victim))
        victim.start()
        self._wait_voter(victim)

    def pause(self, victim: Server) -> None:
        victim.process.send_signal(signal.SIGSTOP)
        try:
            self.wait_progress(self._others(victim))
        finally:
            victim.process.send_signal(signal.SIGCONT)

    def isolate(self, victim: Server) -> None:
        with self._partition(victim, sends=False, receives=False):
            wait_until(f"{victim.name} knows no leader", lambda: not int(status(victim).get("leader", 0)), LIMIT, pause=0.1)
            self.wait_progress(self._others(victim))

    def cut_outgoing(self, victim: Server) -> None:
        with self._partition(victim, sends=False, receives=True):
            self.wait_progress(self._others(victim))

    def cut_incoming(self, victim: Server) -> None:
        with self._partition(victim, sends=True, receives=False):
            self.wait_progress(self._others(victim))

    def isolate_until_snapshot(self, victim: Server) -> None:
        """The victim's state is replaced under its open watches."""
        others = self._others(victim)
        installed = self._count(victim, "snapshots_installed")
        with self._partition(victim, sends=False, receives=False):
            self.wait_progress(others)
            # A server keeps its log back to the snapshot before the newest, and one may have begun before the partition.
            goals = [(each, self._count(each, "snapshots_taken") + 3) for each in others]
            wait_until("the others release their logs", lambda: self._fill_log(others[0]) and all(
                self._count(each, "snapshots_taken") >= goal for each, goal in goals), LIMIT, pause=0.1)
            # Entries that the proxy has held back would let the victim catch up without a snapshot.
            for proxy in self._proxies:
                proxy.cut()
        wait_until(f"{victim.name} installs a snapshot", lambda: self._count(victim, "snapshots_installed") > installed, LIMIT, 0.1)

    def replace_dead_member(self, victim: Server) -> None:
        victim.kill()
        self.wait_progress(self._others(victim))
        self._join_instead(victim, "replace", victim.name)

    def remove_and_add_member(self, victim: Server) -> None:
        def is_removed() -> bool:
            self._member(victim, "rm", victim.name)
            return victim.name not in self._members(self._others(victim)[0])
        wait_until(f"{victim.name} is removed", is_removed, LIMIT, pause=0.5)
        self.wait_progress(self._others(victim))
        victim.stop()
        self._join_instead(victim, "add")

    # ---- Their parts ----

    def _others(self, victim: Server) -> list[Server]:
        return [server for server in self.servers if server is not victim]

    @staticmethod
    def _count(server: Server, name: str) -> float:
        return wait_until("the metrics", lambda: metrics(server), LIMIT)[f"conclave_{name}_total"]

    @staticmethod
    def _fill_log(server: Server) -> dict:
        """Logs a transaction of one MiB. Its condition fails, so the clients' history does not change."""
        key = encoded("ballast")
        return call(server, "/v3/kv/txn", compare=[{"key": key, "target": "MOD", "mod_revision": 1}],
                    success=[{"request_put": {"key": key, "value": encoded(bytes(1 << 20))}}])

    def _delete_directory(self, server: Server) -> None:
        self.read_log(server)
        shutil.rmtree(server.data)

    def _member(self, victim: Server, *words: str) -> subprocess.CompletedProcess[str]:
        endpoints = ",".join(server.endpoint for server in self._others(victim))
        return subprocess.run([self.binary, "member", *words, "--endpoints", endpoints], capture_output=True, text=True, timeout=LIMIT,
                              check=False)

    @staticmethod
    def _members(server: Server) -> dict[str, dict]:
        return {member.get("name"): member for member in call(server, "/v3/cluster/member/list", linearizable=True)["members"]}

    def _wait_voter(self, server: Server) -> None:
        """Until then, the next fault would take the quorum."""
        def votes() -> bool:
            listed = json.loads(self._member(server, "ls", "-o", "json").stdout)["members"]
            return server.healthy() and any(each["name"] == server.name and each["role"] == "voter" for each in listed)
        wait_until(f"{server.name} votes", votes, LIMIT, pause=0.2)

    def _join_instead(self, old: Server, *verb: str) -> None:
        """The new member takes over the client port, because the judge's clients keep their endpoints."""
        self._delete_directory(old)
        self._names_used += 1
        new = Server(self, f"n{self._names_used}", old.client_port, *free_ports(1))
        self._proxies.append(peer_proxy(new, pieces=self._unless_cut))

        def is_added() -> bool:
            self._member(old, *verb, f"{new.name}={HOST}:{new.peer_port}")
            return new.name in self._members(self._others(old)[0])
        wait_until(f"{new.name} is added", is_added, LIMIT, pause=0.5)
        self.servers[self.servers.index(old)] = new
        cluster = int(wait_until("a status", lambda: status(self._others(new)[0]), LIMIT)["header"]["cluster_id"])
        # This also serves the servers that restart later, whose first --join would name members that are gone.
        join = ",".join(f"{each.name}={HOST}:{each.peer_port}" for each in self.servers)
        for each in self.servers:
            each.arguments = ["--name", each.name, "--join", join, "--cluster", f"{cluster:016x}"]
        new.start()
        self._wait_voter(new)

    @contextlib.contextmanager
    def _partition(self, victim: Server, sends: bool, receives: bool) -> Iterator[None]:
        ids = {each: int(wait_until("a status", lambda each=each: status(each), LIMIT)["header"]["member_id"]) for each in self.servers}
        outgoing = {(ids[victim], ids[other]) for other in self._others(victim)}
        self._cut((set() if sends else outgoing) | (set() if receives else {link[::-1] for link in outgoing}))
        yield
        wait_until("the partition holds back data", lambda: self._has_held_back, LIMIT)
        self._cut(set())

    def _cut(self, links: set[tuple[int, int]]) -> None:
        with self._links_changed:
            self._cut_links, self._has_held_back = links, False
            self._links_changed.notify_all()

    def _unless_cut(self, source: socket.socket, is_request: bool) -> Iterator[bytes]:
        """A cut link delays its data as TCP would, so old messages arrive when the partition ends."""
        hello = source.recv(HELLO.size, socket.MSG_PEEK | socket.MSG_WAITALL)
        link = HELLO.unpack(hello) if is_request and len(hello) == HELLO.size else None
        for data in as_it_comes(source, is_request):
            with self._links_changed:
                while link in self._cut_links:
                    self._has_held_back = True
                    self._links_changed.wait()
            yield data


FAULTS = (FaultyCluster.kill, FaultyCluster.isolate, FaultyCluster.replace_dead_member, FaultyCluster.pause, FaultyCluster.cut_outgoing,
          FaultyCluster.kill_all, FaultyCluster.isolate_until_snapshot, FaultyCluster.remove_and_add_member, FaultyCluster.cut_incoming,
          FaultyCluster.lose_disk)
