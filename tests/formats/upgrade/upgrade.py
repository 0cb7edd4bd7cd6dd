#!/usr/bin/env python3
"""Three servers of the previous release are replaced one by one by this build, and back, while clients write,
hold locks, lead and stand in line. In each direction a server loses its disk. Nothing that was acknowledged may be
lost, and no session may end.

upgrade.py [--from COMMIT] [--conclave BINARY] [--holder BINARY] [--peer-tls]

Builds the servers of before from their commit, once, into build/COMMIT. Exit code 0: all of that held.
"""
import argparse
import http.client
import itertools
import os
import shutil
import subprocess
import sys
import threading
import time

from harness import ROOT
from harness import cluster as clusters
from harness.calls import Refused, encoded, fetch
from harness.child import Child
from harness.releases import LAST_RELEASE

HOLDERS = 4
WRITERS = 4
SESSION_TTL_MS = 20_000
# Long enough for each client to have done something with the servers as they stand.
BETWEEN_SECONDS = 3.0


def build_of(commit):
    """The conclave binary of that commit."""
    place = ROOT / "build" / commit
    binary = place / "release/conclave"
    if binary.exists():
        return binary
    print(f"building the servers of {commit} into {place}, once", flush=True)
    source = place / "source"
    source.mkdir(parents=True, exist_ok=True)
    archive = subprocess.run(["git", "-C", str(ROOT), "archive", commit], check=False, capture_output=True)
    if archive.returncode != 0:
        sys.exit(f"upgrade: this clone has no commit {commit}: {archive.stderr.decode().strip()}")
    subprocess.run(["tar", "-x", "-C", str(source)], input=archive.stdout, check=True)
    # Building takes most of these tests' time, and they do not measure the old servers' speed.
    quickly = ["-DCMAKE_CXX_FLAGS=-Og -w", "-DCONCLAVE_PRECOMPILED=ON", "-DCONCLAVE_TESTS=OFF", "--no-warn-unused-cli"]
    subprocess.run(["cmake", "-S", str(source), "-B", str(place / "release"), "-G", "Ninja", *quickly],
                   check=True, stdout=subprocess.DEVNULL)
    subprocess.run(["cmake", "--build", str(place / "release"), "--target", "conclave", "-j", str(os.cpu_count())], check=True,
                   stdout=subprocess.DEVNULL)
    return binary


class Client:
    """Asks one server after the other until one has answered: what a client of ours does, in a few lines."""

    def __init__(self, cluster, first):
        self.endpoints = itertools.cycle([s.endpoint for s in cluster.servers[first:] + cluster.servers[:first]])
        self.endpoint = next(self.endpoints)

    def ask(self, path, body, limit=60.0):
        """The answer; a refusal that will not pass is raised."""
        end = time.monotonic() + limit
        while True:
            try:
                return fetch(self.endpoint, path, body, limit=10).json()
            except Refused as refusal:
                # "It is not known", "nobody leads", "too much": all of these are to be asked again.
                if refusal.answer.status not in (429, 503, 504) or time.monotonic() > end:
                    raise RuntimeError(f"{path}: {refusal}") from refusal
            except (OSError, http.client.HTTPException) as error:
                if time.monotonic() > end:
                    raise RuntimeError(f"{path}: {error}") from error
            self.endpoint = next(self.endpoints)
            time.sleep(0.05)


class Load:
    """Something that goes on in a thread of its own until it is told to end; what was wrong is kept."""

    def __init__(self, name, cluster, number):
        self.name = name
        self.number = number
        self.client = Client(cluster, number % len(cluster.servers))
        self.done = 0
        self.problem = "it did not end by itself"  # until it has
        self.ends = threading.Event()
        self.thread = threading.Thread(target=self.run, daemon=True)

    def run(self):
        try:
            self.begin()
            while not self.ends.is_set():
                self.step()
                self.done += 1
            self.finish()
            self.problem = None
        except (RuntimeError, KeyError, ValueError) as error:
            self.problem = str(error)

    def begin(self):
        pass

    def step(self):
        raise NotImplementedError

    def finish(self):
        pass


class Writer(Load):
    """Puts; all that were acknowledged must be there in the end."""

    def step(self):
        self.client.ask("/v3/kv/put", {"key": encoded(f"put/{self.number}/{self.done:07}"), "value": encoded(str(self.done))})
        time.sleep(0.002)

    def finish(self):
        found = self.client.ask("/v3/kv/range", {"key": encoded(f"put/{self.number}/"), "range_end": encoded(f"put/{self.number}0"),
                                                 "count_only": True})
        if int(found.get("count", 0)) < self.done:
            raise RuntimeError(f"{self.done} puts were acknowledged, {found.get('count', 0)} are there")


class SessionLoad(Load):
    """A session by single calls, renewed beside what is done with it."""

    def begin(self):
        self.identity = {"session": str(1_000_000 + self.number), "secret": encoded(f"a secret of 16 bytes {self.number}"),
                         "incarnation": "1"}
        self.sequence = 0
        self.client.ask("/v1/session/open", {"session": self.identity["session"], "secret": self.identity["secret"],
                                             "ttl_ms": str(SESSION_TTL_MS), "description": self.name})
        self.renewed = time.monotonic()

    def operate(self, path, operation):
        """An operation is asked again under its number until it is answered, so it is done once."""
        if time.monotonic() - self.renewed > SESSION_TTL_MS / 4000:
            self.client.ask("/v1/session/keep_alive", {"identity": self.identity})
            self.renewed = time.monotonic()
        self.sequence += 1
        return self.client.ask(path, {"identity": {**self.identity, "sequence": str(self.sequence)}, **operation})


class Turns(SessionLoad):
    """Takes a lock that others want too, and gives it back; tokens rise."""

    newest = 0
    held_by = None

    def step(self):
        held = self.operate("/v1/lock/acquire", {"acquire": {"names": ["turns"]}})
        token = int(held["claims"][0]["token"])
        if Turns.held_by is not None or token <= Turns.newest:
            raise RuntimeError(f"token {token} while {Turns.held_by} held it, after {Turns.newest}")
        Turns.held_by, Turns.newest = self.name, token
        time.sleep(0.005)
        Turns.held_by = None
        if not self.operate("/v1/lock/release", {"release": {"name": "turns", "token": str(token)}}).get("held"):
            raise RuntimeError(f"token {token} was lost while it was held")


class Leader(SessionLoad):
    """Is elected once, and proclaims values for as long as it leads."""

    def begin(self):
        super().begin()
        self.token = self.operate("/v1/election/campaign", {"campaign": {"name": "chief", "value": encoded("0")}})["token"]

    def step(self):
        self.operate("/v1/election/proclaim", {"proclaim": {"name": "chief", "token": self.token, "value": encoded(str(self.done))}})
        time.sleep(0.01)

    def finish(self):
        leads = self.client.ask("/v1/election/leader", {"name": "chief"})
        if leads["token"] != self.token or leads["value"] != encoded(str(self.done - 1)):
            raise RuntimeError(f"elected as {self.token} with {self.done - 1}, but {leads}")


class Holder(Child):
    """A program of the client library: holds a lock, and writes under its guard."""

    def __init__(self, binary, cluster, number):
        super().__init__([binary, cluster.endpoints, f"held{number}", SESSION_TTL_MS])
        self.name = f"holder{number}"

    def problem(self):
        lines = self.lines
        ended = [line for line in lines if line.startswith(("end", "no "))]
        if ended or self.process.poll() is not None:
            return f"{self.name}: {ended or 'it has ended'}"
        refused = {line.split()[3] for line in lines if line.startswith("write ") and len(line.split()) == 4} - {"ok"}
        # Of these it is said that they are not done, or not known.
        wrong = refused - {"NO_QUORUM", "UNKNOWN_OUTCOME", "UNAVAILABLE", "OVERLOADED"}
        return f"{self.name}: writes were answered {wrong}" if wrong else None


def lose_disk(cluster, server):
    """The others, which run another build, must admit it again."""
    server.kill()
    shutil.rmtree(server.data)
    server.start()
    cluster.wait_healthy()
    print(f"{server.name} is back with an empty directory", flush=True)


def replace_all(cluster, binary, what, after_first=None, loses_disk=False):
    for server in cluster.servers:
        server.stop()
        server.binary = str(binary)
        server.start()
        cluster.wait_healthy()
        print(f"{server.name} runs {what}", flush=True)
        if server is cluster.servers[0] and after_first:
            after_first(server.endpoint)
        if server is cluster.servers[0] and loses_disk:
            lose_disk(cluster, server)
        time.sleep(BETWEEN_SECONDS)


class MixedCluster(clusters.Cluster):
    """Each server runs the build it was given."""

    peer_certificates = None  # for TLS between the servers only

    def command(self, server):
        arguments = [getattr(server, "binary", self.binary), *super().command(server)[1:]]
        if self.peer_certificates:
            flags = self.peer_certificates.server_arguments(server.name)
            arguments += flags[flags.index("--peer-cert"):]
        return arguments

    def use_peer_tls(self) -> None:
        self.peer_certificates = clusters.Certificates(self.binary, self.directory / "tls")
        for server in self.servers:
            self.peer_certificates.issue_server(server.name)

    def replace(self, servers, binary):
        for server in servers:
            server.stop()
            server.binary = str(binary)
            server.start()
            self.wait_healthy()

    def replace_together(self, binary):
        """For a release whose servers get no link to those of this build."""
        for server in self.servers:
            server.stop()
        for server in self.servers:
            server.binary = str(binary)
            server.start()
        self.wait_healthy()


def conclave(options, endpoints, *arguments):
    done = subprocess.run([options.conclave, *arguments, "--endpoints", endpoints], check=True, capture_output=True,
                          text=True, timeout=60)
    return done.stdout


def run(options):
    before = build_of(options.before)
    cluster = MixedCluster("conclave", 3, before)
    if options.peer_tls:
        cluster.use_peer_tls()
    with cluster:
        loads = [Writer(f"writer{i}", cluster, i) for i in range(WRITERS)]
        loads += [Turns(f"turn{i}", cluster, 10 + i) for i in range(3)] + [Leader("leader", cluster, 20)]
        holders = [Holder(options.holder, cluster, i) for i in range(HOLDERS)]
        try:
            for load in loads:
                load.thread.start()
            time.sleep(BETWEEN_SECONDS)
            replace_all(cluster, options.conclave, "this build",
                        lambda endpoint: conclave(options, endpoint, "setting", "feature-level", "hold"), loses_disk=True)
            if "feature level is held" not in conclave(options, cluster.endpoints, "status"):
                return ["`conclave status` does not say that the feature level is held"]
            replace_all(cluster, before, options.before, loses_disk=True)
            replace_all(cluster, options.conclave, "this build again")
            for load in loads:
                load.ends.set()
            for load in loads:
                load.thread.join(timeout=120)
            problems = [f"{load.name}: {load.problem}" for load in loads if load.problem]
            problems += [holder.problem() for holder in holders if holder.problem()]
            problems += [f"{load.name}: it did next to nothing" for load in loads if load.done < 10]
            print(f"{sum(load.done for load in loads if isinstance(load, Writer))} puts, "
                  f"{sum(load.done for load in loads if isinstance(load, Turns))} turns of a lock, {loads[-1].done} values of a "
                  f"leader, {sum(len(holder.lines) for holder in holders)} writes under a held lock")
            return problems
        finally:
            for holder in holders:
                holder.stop()


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--from", dest="before", default=LAST_RELEASE.commit, help="the commit whose servers are replaced")
    parser.add_argument("--conclave", default=str(ROOT / "build/release/conclave"), help="this build")
    parser.add_argument("--holder", default=str(ROOT / "build/release/client_holder"),
                        help="the binary of tests/libraries/cpp_and_python/holder.cc")
    parser.add_argument("--peer-tls", action="store_true", help="use TLS between the servers")
    problems = run(parser.parse_args())
    for problem in problems:
        print(problem)
    if not problems:
        print("upgrade: forth and back, and nothing was lost")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
