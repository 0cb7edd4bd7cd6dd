"""Compares what a sender has passed with what the receiver would get. Constructors and validators run on both sides, and may change it."""
import dataclasses
import datetime
import decimal
import enum
from collections.abc import Mapping, Sequence, Set
from typing import Any

from ._job_json import Mismatch
from ._job_models import is_model


class Named(dict[str, Any]):
    """The arguments of a call, whose keys an error may name. Those of any other dictionary are data."""


def check_arrival(sent: Any, arrived: Any, path: str = "") -> None:
    """Raises Mismatch for the first difference that matters. Which zone names an instant does not, nor which sequence holds the items."""
    if sent is arrived:
        return
    if (fields := _fields_of(sent)) is not None:
        if _class_of(sent) is not _class_of(arrived):
            raise Mismatch(f"is a {type(sent).__name__}, and would arrive as {type(arrived).__name__}", path)
        others = _fields_of(arrived) or {}
        for name, each in fields.items():
            check_arrival(each, others.get(name), f"{path}.{name}")
    elif isinstance(sent, Mapping) and isinstance(arrived, Mapping) and len(sent) == len(arrived):
        for (key, each), other_key in zip(sent.items(), arrived, strict=True):
            if key not in arrived:
                check_arrival(key, other_key, f"{path}.keys()")
            step = f".{key}" if isinstance(sent, Named) else "[...]"
            check_arrival(each, arrived[key if key in arrived else other_key], path + step)
    elif _is_sequence(sent) and _is_sequence(arrived) and len(sent) == len(arrived):
        for index, pair in enumerate(zip(sent, arrived, strict=True)):
            check_arrival(*pair, f"{path}[{index}]")
    elif not _is_same(sent, arrived):
        raise Mismatch("would not arrive as it is", path)


def _fields_of(value: Any) -> dict[str, Any] | None:
    if is_model(type(value)):
        return {name: getattr(value, name, None) for name in type(value).model_fields} | (value.model_extra or {})
    if dataclasses.is_dataclass(value):
        return {field.name: getattr(value, field.name, None) for field in dataclasses.fields(value) if field.init or field.compare}
    return None


def _class_of(value: object) -> type:
    """pydantic makes a class for each parameter of a generic model."""
    return getattr(type(value), "__pydantic_generic_metadata__", {}).get("origin") or type(value)


def _is_sequence(value: object) -> bool:
    return isinstance(value, Sequence) and not isinstance(value, str | bytes | bytearray)


def _is_same(sent: Any, arrived: Any) -> bool:
    if isinstance(sent, datetime.datetime) and isinstance(arrived, datetime.datetime) and sent.tzinfo and arrived.tzinfo:
        # In the hour that a zone repeats, == is false for every time of another zone.
        return not sent - arrived
    if isinstance(sent, datetime.time) and isinstance(arrived, datetime.time) and sent.tzinfo and not arrived.tzinfo:
        return False  # Without a date, a named zone has no offset to write.
    if isinstance(sent, decimal.Decimal) and sent.is_nan():
        return str(sent) == str(arrived)
    if isinstance(sent, Set) and isinstance(arrived, Set):
        rest = [each for each in arrived if each not in sent]
        return len(sent) == len(arrived) and all(each in arrived or any(_is_same(each, other) for other in rest) for each in sent)
    # A class without an equality of its own gives nothing to compare.
    has_no_equality = not any("__eq__" in vars(each) for each in type(sent).__mro__[:-1]) and not isinstance(sent, enum.Enum)
    return bool(sent == arrived) or (type(sent) is type(arrived) and has_no_equality)
