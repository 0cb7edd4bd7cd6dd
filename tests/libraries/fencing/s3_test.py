"""examples/fencing/fenced_s3.py on a real S3 server, SeaweedFS, with holders of a real lock. `make nightly ONLY=fencing` runs it."""
import concurrent.futures
import contextlib
import json
import pathlib
import sys
import tempfile
import threading
import unittest

import boto3
import botocore.exceptions
import botocore.stub
from fenced_s3 import FencedObject, NotFenced, Stale
from holder import Holder, programs_of_the_manual

import conclave
from harness import HOST, SKIPPED, cluster, suite
from harness.child import Child
from harness.proxy import Proxy, as_it_comes
from harness.wait import wait_until

BUCKET = "fencing"
KEYS = {"aws_access_key_id": "tester", "aws_secret_access_key": "secret", "region_name": "us-east-1"}
IDENTITIES = {"identities": [{"name": "tester", "credentials": [{"accessKey": "tester", "secretKey": "secret"}], "actions": ["Admin"]}]}


def connect(endpoint):
    return boto3.client("s3", endpoint_url=f"http://{endpoint}", **KEYS)


@contextlib.contextmanager
def seaweedfs():
    """Gives the endpoint of a server that has the bucket."""
    with tempfile.TemporaryDirectory(prefix="conclave-test-s3-") as directory:
        pathlib.Path(directory, "s3.json").write_text(json.dumps(IDENTITIES))
        flags = [f"{part}.port{kind}" for part in ("master", "volume", "filer", "s3") for kind in ("", ".grpc")]
        ports = dict(zip(flags, cluster.free_ports(len(flags)), strict=True))
        with Child([cluster.program("weed"), "server", "-s3", f"-dir={directory}", f"-ip={HOST}", f"-s3.config={directory}/s3.json",
                    "-s3.port.iceberg=0", "-master.telemetry=false", "-master.volumeSizeLimitMB=16", "-volume.minFreeSpace=100MiB",
                    "-volume.max=32",
                    f"-filer.localSocket={directory}/filer", f"-s3.localSocket={directory}/s3",
                    *(f"-{flag}={port}" for flag, port in ports.items())], cwd=directory, limit=300) as server:
            endpoint = f"{HOST}:{ports['s3.port']}"
            s3 = connect(endpoint)

            def takes_writes():
                with contextlib.suppress(botocore.exceptions.BotoCoreError, botocore.exceptions.ClientError):
                    if not s3.list_buckets()["Buckets"]:
                        s3.create_bucket(Bucket=BUCKET)
                    return s3.put_object(Bucket=BUCKET, Key="ready", Body=b"yes")

            server.wait_until("the S3 server takes writes", takes_writes)
            yield endpoint


class Fenced(suite.Clustered, unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.endpoint = cls.enterClassContext(seaweedfs())
        super().setUpClass()

    def setUp(self):
        super().setUp()
        self.s3 = connect(self.endpoint)
        self.where = {"Bucket": BUCKET, "Key": self.key("state")}

    def open(self, token, s3=None):
        return FencedObject(s3 or self.s3, *self.where.values(), token)

    def holder(self, endpoint=None):
        holder = self.enterContext(Holder(self.cluster.endpoints, self.key("lock")))
        holder.do("import boto3, fenced_s3", f"s3 = boto3.client('s3', endpoint_url='http://{endpoint or self.endpoint}', **{KEYS})")
        return holder

    def opening(self):
        return f"state = fenced_s3.FencedObject(s3, {BUCKET!r}, {self.where['Key']!r}, token)"

    def content(self):
        return self.s3.get_object(**self.where)["Body"].read().partition(b"\n")[2]

    def test_the_server_lets_one_of_many_conditional_writes_win(self):
        def write(barrier, body, condition):
            barrier.wait()
            with contextlib.suppress(botocore.exceptions.ClientError):
                return self.s3.put_object(**self.where, Body=body, **condition)["ETag"]

        condition = {"IfNoneMatch": "*"}
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            for number in range(30):
                bodies = [f"{number} {writer}".encode() for writer in range(8)]
                (winner,) = filter(None, pool.map(write, [threading.Barrier(8)] * 8, bodies, [condition] * 8))
                condition = {"IfMatch": winner}

    def test_a_paused_holder_is_refused_although_its_successor_has_only_read(self):
        old = self.holder()
        old.do(self.opening(), "state.write(b'early')")
        with old.paused():
            new = self.holder()
            new.do(self.opening(), "assert state.content == b'early'")
        self.assertEqual(old.run("state.write(b'late')"), "Stale")
        self.assertEqual(self.content(), b"early")
        new.do("state.write(b'new')")
        self.assertEqual([old.run("state.write(b'late')"), old.run(self.opening())], ["Stale", "Stale"])
        self.assertEqual(self.content(), b"new")

    def test_a_write_that_is_on_its_way_during_the_handover_is_refused(self):
        is_on_its_way, may_arrive = threading.Event(), threading.Event()

        def delaying(source, is_request):
            for data in as_it_comes(source, is_request):
                if is_request and b"late" in data:
                    is_on_its_way.set()
                    may_arrive.wait(120)
                yield data

        old = self.holder(self.enterContext(Proxy([self.endpoint], pieces=delaying)).endpoint)
        old.do(self.opening())
        old.begin("state.write(b'late')")
        wait_until("the write is sent", is_on_its_way.is_set, 120)
        with old.paused():
            self.holder().do(self.opening(), "state.write(b'new')")
            may_arrive.set()
        self.assertEqual((old.answer(), self.content()), ("Stale", b"new"))

    def test_without_the_recipe_the_same_holder_overwrites_its_successor(self):
        old = self.holder()
        with old.paused():
            self.holder().do(self.opening(), "state.write(b'new')")
        old.do(f"s3.put_object(**{self.where}, Body=b'token=1 version=1\\nlate')")
        self.assertEqual(self.content(), b"late")

    def test_a_write_whose_answer_is_lost_succeeds_once(self):
        proxy = self.enterContext(Proxy([self.endpoint]))
        state = self.open(7, connect(proxy.endpoint))
        proxy.loses_response_to = b"unanswered"
        state.write(b"unanswered")
        self.assertEqual(proxy.loses_response_to, b"")
        self.assertEqual(self.s3.get_object(**self.where)["Body"].read(), b"token=7 version=2\nunanswered")

    def test_every_write_has_the_callers_arguments(self):
        state = FencedObject(self.s3, *self.where.values(), 1, ContentType="text/csv")
        for _ in range(2):
            self.assertEqual(self.s3.head_object(**self.where)["ContentType"], "text/csv")
            state.write(b"new")

    def test_equal_content_gets_a_new_etag(self):
        state = self.open(1)
        etags = set()
        for content in b"a", b"b", b"a":
            state.write(content)
            etags.add(self.s3.head_object(**self.where)["ETag"])
        self.assertEqual(len(etags), 3)

    def test_holders_that_overlap_lose_no_update(self):
        def count(token):
            done = []
            with contextlib.suppress(Stale):
                state = self.open(token)
                for step in range(10):
                    state.write(state.content + b"%d.%d " % (token, step))
                    done.append(f"{token}.{step}")
            return done

        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            acknowledged = [each for done in pool.map(count, range(1, 41)) for each in done]
        self.assertEqual(self.content().decode().split(), acknowledged)
        self.assertIn("40.9", acknowledged)

    def test_a_deleted_or_foreign_object_is_an_error(self):
        state = self.open(1)
        self.s3.delete_object(**self.where)
        with self.assertRaisesRegex(NotFenced, "deleted"):
            state.write(b"late")
        self.s3.put_object(**self.where, Body=b"2026 12\n")
        with self.assertRaisesRegex(NotFenced, "put the line 'token=0 version=0' before"):
            self.open(2)
        self.s3.put_object(**self.where, Body=b"token=0 version=0\n2026 12\n")
        self.assertEqual(self.open(2).content, b"2026 12\n")

    def test_a_store_that_refuses_every_etag_is_named(self):
        state = self.open(1)
        self.s3.meta.events.register("before-parameter-build.s3.PutObject", lambda params, **_: params.update(IfMatch='"other"'))
        with self.assertRaisesRegex(NotFenced, "refuses a condition that holds"):
            state.write(b"new")

    def test_a_missing_permission_is_named(self):
        with botocore.stub.Stubber(self.s3) as stub, self.assertRaises(botocore.exceptions.ClientError) as raised:
            stub.add_client_error("get_object", "AccessDenied", http_status_code=403)
            self.open(1)
        self.assertIn("s3:ListBucket", raised.exception.__notes__[0])

    def test_the_program_of_the_manual(self):
        self.s3.create_bucket(Bucket="reports")
        with conclave.connect(self.cluster.endpoints, timeout=60) as client:
            for _ in range(2):
                exec(programs_of_the_manual()[1], {"FencedObject": FencedObject, "client": client, "s3": self.s3})
        self.assertRegex(self.s3.get_object(Bucket="reports", Key="index")["Body"].read(), b"\n2026-12.csv\n2026-12.csv\n$")

    def test_a_store_that_ignores_either_condition_is_noticed(self):
        for ignored in "IfMatch", "IfNoneMatch":
            s3 = connect(self.endpoint)
            s3.meta.events.register("before-parameter-build.s3.PutObject",
                                    lambda params, name=ignored, **_: params.pop(name, None) and None)
            with self.subTest(ignored), self.assertRaisesRegex(NotFenced, "ignores the conditions"):
                self.open(1, s3)

    def test_conflicts_are_waited_out(self):
        conflicts = [self.s3.exceptions.ClientError({"Error": {"Code": "Conflict"}, "ResponseMetadata": {"HTTPStatusCode": 409}}, "")] * 12

        def conflict(**_):
            if conflicts:
                raise conflicts.pop()

        state = self.open(1)
        self.s3.meta.events.register("before-parameter-build.s3.PutObject", conflict)
        state.write(b"new")
        self.assertEqual((conflicts, self.content()), ([], b"new"))

    def test_a_successor_reads_with_the_customers_own_key(self):
        own_key = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
        FencedObject(self.s3, *self.where.values(), 1, **own_key).write(b"secret")
        self.assertEqual(FencedObject(self.s3, *self.where.values(), 2, **own_key).content, b"secret")


if __name__ == "__main__":
    if not cluster.program("weed"):
        print("there is no `weed`, the server of SeaweedFS: see `tools/setup.sh fencing`")
        sys.exit(SKIPPED)
    suite.main()
