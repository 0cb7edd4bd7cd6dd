#!/usr/bin/python3
"""Many jobs in a namespace whose quota and write rate are too small for their results: tasks wait, and no result is lost.

many_results_test.py [--conclave BINARY] [unittest's arguments]
"""
import json

import conclave
from harness import shell, suite

JOBS = 100_000
BATCH = 125
BATCHES_AHEAD = 8


def result_of(number: int) -> str:
    return f"{number:0100}"


class ManyResults(shell.Shell):
    def test_none_is_lost(self) -> None:
        servers = self.start_cluster(3)
        self.conclave("namespace", "create", "shop", "--quota", "12MiB", "--write-rate", "256KiB/s")
        service = conclave.Service(servers.endpoints)

        @service.job("shop/statements", keep_result=10)
        def statement(number: int) -> str:
            return result_of(number)

        wait_reasons = set()
        with service:
            for first in range(0, JOBS, BATCH * BATCHES_AHEAD):
                names = {}
                for start in range(first, first + BATCH * BATCHES_AHEAD, BATCH):
                    numbers = range(start, start + BATCH)
                    tasks = service.client.enqueue_many("shop/statements", [json.dumps({"number": each}) for each in numbers])
                    names.update(zip(numbers, tasks, strict=True))
                for number, name in names.items():
                    if number % BATCH == 0:
                        wait_reasons.add(service.client.describe_queue("shop/statements").wait_reason)
                    self.assertEqual(json.loads(service.client.task_result("shop/statements", name, timeout=60)), result_of(number))
        self.assertIn("RESULTS_FULL", wait_reasons)


if __name__ == "__main__":
    suite.main()
