#!/usr/bin/python3
"""A restarted voter passes its health checks only once it counts towards the quorum."""
import time

from harness import suite
from harness.calls import fetch
from harness.shell import Shell, wait_until

ELECTION_TIMEOUT_SECONDS = 1


class Restart(Shell):
    def test_a_voter_is_not_healthy_while_it_waits_for_a_silent_one(self):
        # Three of five keep the quorum, so reads through the restarted server work at once.
        servers = self.start_cluster(5)
        leader = servers.leader()
        silent, restarted, *_ = (server for server in servers.servers if server is not leader)
        silent.kill()
        for path in ("/health", "/readyz"):
            with self.subTest(path):
                restarted.stop()
                began = time.monotonic()
                restarted.start()
                wait_until(f"{path} passes", lambda path=path: fetch(restarted, path).status == 200)
                self.assertGreaterEqual(time.monotonic() - began, ELECTION_TIMEOUT_SECONDS)


if __name__ == "__main__":
    suite.main()
