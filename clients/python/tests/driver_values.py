"""The jobs for clients/conformance/values/cases.json. The suite's README describes them."""
import dataclasses
import datetime
import decimal
import enum
from collections.abc import Callable
from typing import Any, NamedTuple

import conclave

Named = enum.Enum("Named", {"APPROVE": "APPROVE", "REFUND": "REFUND"})
Numbered = enum.Enum("Numbered", ["APPROVE", "REFUND"])


class Kind(NamedTuple):
    annotation: Any
    parse: Callable[[str], Any]
    show: Callable[[Any], str] = str
    default: Any = None
    field: str = "orderId"


KINDS = {
    "integer": Kind(int, int, default=0),
    "decimal": Kind(decimal.Decimal, decimal.Decimal),
    "float": Kind(float, float),
    "untyped": Kind(Any, int),
    "named": Kind(Named, Named.__getitem__, lambda value: value.name),
    "numbered": Kind(Numbered, Numbered.__getitem__, lambda value: value.name),
    "time": Kind(datetime.datetime, datetime.datetime.fromisoformat, lambda value: str(round(value.timestamp() * 1000))),
    "bytes": Kind(bytes, bytes.fromhex, bytes.hex),
    "optional": Kind(str | None, lambda text: None if text == "null" else text, lambda value: "null" if value is None else value),
    "other": Kind(int, int, field="other"),
    "respelled": Kind(int, int, field="order_id"),
}


def show_job(service: conclave.Service, queue: str, kind: Kind) -> Any:
    functions: dict[str, Any] = {"orderId": lambda orderId=kind.default: kind.show(orderId), "other": lambda other: "",  # noqa: N803
                                 "order_id": lambda order_id: ""}
    function = functions[kind.field]
    function.__annotations__ = {kind.field: kind.annotation, "return": str}
    return service.job(queue, keep_result=3600, attempts=1)(function)


def make_job(service: conclave.Service, queue: str, kind: Kind) -> Any:
    record = dataclasses.make_dataclass("Record", [(kind.field, kind.annotation, kind.default)])

    def make(text: str) -> Any:
        return record(kind.parse(text))

    make.__annotations__["return"] = record
    return service.job(queue, keep_result=3600, attempts=1)(make)


def add_jobs(service: conclave.Service, prefix: str) -> None:
    for name, kind in KINDS.items():
        show_job(service, f"{prefix}/show/{name}", kind)
        make_job(service, f"{prefix}/make/{name}", kind)


def call(service: conclave.Service, queue: str, kind: Kind, text: str) -> str:
    if "/show/" in queue:
        return str(show_job(service, queue, kind).enqueue(kind.parse(text)).result(60))
    return kind.show(make_job(service, queue, kind).enqueue(text).result(60).orderId)
