"""An S3 object that only the newest holder of a lock can write (docs/use/fencing.md). It needs a client of boto3 1.36 or later.

S3 cannot compare numbers, but it can refuse a write if the object's ETag has changed. So a writer reads the token, compares it, and writes
on the condition that nobody came in between. The object's first line is "token=N version=N". It is part of the body because metadata
does not change an ETag, and the version keeps an ETag from ever coming back.
"""
import dataclasses
import random
import re
import time
from typing import Any

TIMEOUT_SECONDS = 60
FIRST_LINE = re.compile(rb"token=(\d+) version=(\d+)\n")
DELETED, ANOTHER_WRITE_IN_PROGRESS, CONDITION_FAILED = 404, 409, 412


class Stale(Exception):
    """A later holder has the object. Stop working. A write that was retried may have taken effect before that holder read it."""


class NotFenced(Exception):
    """The store or the object does not keep old holders out."""


@dataclasses.dataclass(frozen=True)
class _Stored:
    token: int
    version: int
    content: bytes
    etag: str | None  # None if there is no object

    def body(self) -> bytes:
        return b"token=%d version=%d\n" % (self.token, self.version) + self.content


class FencedObject:
    """Making one shuts out all earlier holders, so `content` stays current for as long as writes succeed. Use it from one thread.

    Every write replaces the object's metadata with `put_arguments`, such as ContentType or ServerSideEncryption.
    """

    def __init__(self, s3: Any, bucket: str, key: str, token: int, **put_arguments: Any) -> None:
        self._s3 = s3
        self._put_arguments = put_arguments
        self._where = {"Bucket": bucket, "Key": key}
        self._name = f"s3://{bucket}/{key}"
        self._token = token
        self._stored = self._read()
        self._replace(None)
        # Some stores accept conditions and ignore them.
        for condition in {"IfMatch": f'"{0:032}"'}, {"IfNoneMatch": "*"}:
            if isinstance(self._put(self._stored, **condition), str):
                raise NotFenced(f"the store of {self._name} ignores the conditions of a write")

    @property
    def content(self) -> bytes:
        """A new object is empty."""
        return self._stored.content

    def write(self, content: bytes) -> None:
        self._replace(content)

    def _replace(self, content: bytes | None) -> None:
        """None keeps the content."""
        give_up_at = time.monotonic() + TIMEOUT_SECONDS
        while time.monotonic() < give_up_at:
            before = self._stored
            if before.token > self._token:
                raise Stale(f"token {self._token} is stale: {before.token} has {self._name}")
            after = _Stored(self._token, before.version + 1, before.content if content is None else content, None)
            outcome = self._put(after, **({"IfMatch": before.etag} if before.etag else {"IfNoneMatch": "*"}))
            if isinstance(outcome, str):
                self._stored = dataclasses.replace(after, etag=outcome)
                return
            # The pause stays short, because a successor needs many tries against an old holder that keeps writing.
            time.sleep(random.uniform(0, 0.05))
            now = self._read()
            if now.version < before.version:
                raise NotFenced(f"{self._name} was deleted or replaced, and its token with it")
            if now == before and outcome == CONDITION_FAILED:
                raise NotFenced(f"the store of {self._name} refuses a condition that holds, so it does not support conditional writes")
            self._stored = now
            # boto3 repeats a request whose answer was lost, and the repetition is refused because the first one has succeeded.
            if now.body() == after.body():
                return
        raise TimeoutError(f"other writes to {self._name} have come first for {TIMEOUT_SECONDS} s")

    def _read(self) -> _Stored:
        own_key = {name: value for name, value in self._put_arguments.items() if name.startswith("SSECustomer")}
        try:
            response = self._s3.get_object(**self._where, **own_key)
        except self._s3.exceptions.NoSuchKey:
            return _Stored(0, 0, b"", None)
        except self._s3.exceptions.ClientError as error:
            if error.response["Error"]["Code"] == "AccessDenied":
                error.add_note(f"Reading {self._name} needs s3:GetObject, and s3:ListBucket while it does not exist.")
            raise
        body = response["Body"].read()
        if not (line := FIRST_LINE.match(body)):
            raise NotFenced(f"{self._name} has no token; to adopt it, put the line 'token=0 version=0' before its content")
        return _Stored(int(line[1]), int(line[2]), body[line.end():], response["ETag"])

    def _put(self, stored: _Stored, **condition: str) -> str | int:
        """Returns the new ETag, or the HTTP status of a write that has lost a race."""
        try:
            return str(self._s3.put_object(**self._where, Body=stored.body(), **self._put_arguments, **condition)["ETag"])
        except self._s3.exceptions.ClientError as error:
            status = int(error.response["ResponseMetadata"]["HTTPStatusCode"])
            if status in (DELETED, ANOTHER_WRITE_IN_PROGRESS, CONDITION_FAILED) and error.response["Error"]["Code"] != "NoSuchBucket":
                return status
            raise
