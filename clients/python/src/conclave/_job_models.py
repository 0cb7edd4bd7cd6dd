"""Converts pydantic models to and from JSON. The library does not import pydantic, and needs only the public members of its models."""
import collections
import dataclasses
import decimal
import json
import typing
from collections.abc import Iterator, Mapping
from typing import Any

from ._job_json import Mismatch, Unset, check_spelling, fits_a_float


def is_model(kind: type) -> bool:
    return hasattr(kind, "model_validate_json")


def dump_model(model: Any) -> Any:
    """A field that was not set is left out if it is None, so that a patch erases nothing in any language. Any other is marked."""
    try:
        data = model.model_dump(mode="json", by_alias=True, round_trip=True)
    except ValueError:
        raise Mismatch(f"is a {type(model).__name__} that pydantic cannot write as JSON") from None
    for _, value, part in _side_by_side(model, data):
        if is_model(type(value)) and isinstance(part, dict):
            unset = {key: name for name, key in _keys_of(value, part).items() if name not in value.model_fields_set}
            absent = {key for key, name in unset.items() if getattr(value, name) is None and type(value).model_fields[name].default is None}
            members = [(Unset(key) if key in unset else key, each) for key, each in part.items() if key not in absent]
            part.clear()
            part.update(members)
    return data


def load_model(kind: Any, data: object) -> Any:
    try:
        model = kind.model_validate_json(json.dumps(data, default=_for_pydantic))
    except ValueError as error:
        # pydantic's own text quotes the value.
        first = typing.cast(Any, error).errors()[0]
        path = "".join(f"[{step}]" if isinstance(step, int) else f".{step}" for step in first["loc"])
        raise Mismatch(f"is refused by {kind.__name__} ({first['type']})", path) from None
    for path, value, part in _side_by_side(model, data):
        if isinstance(part, dict):
            try:
                _settle_fields(value, part)
            except Mismatch as mismatch:
                raise Mismatch(mismatch.problem, path + mismatch.path) from None
        elif ((type(value) is float and type(part) is int and not fits_a_float(part))
              or (type(value) is str and type(part) is decimal.Decimal and _for_pydantic(part) == value)):
            raise Mismatch("has more digits than a float can hold", path)
    return model


def _for_pydantic(number: decimal.Decimal) -> float | str:
    """pydantic reads every fraction as a float first, but keeps all digits of a text."""
    return float(number) if decimal.Decimal(repr(float(number))) == number else str(number)


def _settle_fields(value: Any, data: dict[str, Any]) -> None:
    keys = _keys_of(value, data)
    unknown = data.keys() - keys.values() - set(getattr(value, "model_extra", None) or ())
    if is_model(type(value)):
        for name in type(value).model_fields.keys() - value.model_fields_set:
            spellings = _spellings_of(value, name)
            # A field with an alias is not read by its own name. A validator may drop a null on purpose.
            unread = [key for key in (*unknown, keys.get(name)) if key and key != spellings[0] and data[key] is not None]
            for spelling in spellings:
                check_spelling(spelling, unread)
        value.model_fields_set.difference_update(name for name, key in keys.items() if isinstance(key, Unset))
    elif dataclasses.is_dataclass(value):
        for field in dataclasses.fields(value):
            # An alias, of which only pydantic knows, has given the field its value.
            if field.name not in keys and getattr(value, field.name, None) == field.default:
                check_spelling(field.name, (key for key in unknown if data[key] != field.default))


def _spellings_of(model: Any, name: str) -> list[str]:
    field = type(model).model_fields[name]
    aliases = getattr(field.validation_alias, "choices", [field.validation_alias])
    return [each for each in (*aliases, field.serialization_alias, name) if isinstance(each, str)]


def _keys_of(value: Any, data: dict[str, Any]) -> dict[str, str]:
    """Returns the key in `data` for each field of a model or dataclass that has one."""
    keys = {key: key for key in data}
    if is_model(type(value)):
        found = {name: [keys[each] for each in _spellings_of(value, name) if each in keys] for name in type(value).model_fields}
        return {name: each[0] for name, each in found.items() if each}
    return {field.name: field.name for field in dataclasses.fields(value) if field.name in keys} if dataclasses.is_dataclass(value) else {}


def _side_by_side(value: Any, data: Any, path: str = "") -> Iterator[tuple[str, Any, Any]]:
    """Yields each part of a value with its path and its JSON, as far as the two have the same shape. The inner parts come first."""
    parts: list[tuple[str, Any, Any]] = []
    if getattr(type(value), "__pydantic_root_model__", False):
        yield from _side_by_side(value.root, data, path)
        return
    if isinstance(data, list) and isinstance(value, list | tuple | collections.deque) and len(value) == len(data):
        parts = [(f"[{index}]", each, data[index]) for index, each in enumerate(value)]
    elif isinstance(data, dict) and isinstance(value, Mapping):
        # A TypedDict has its own order, and other keys than text keep that of the JSON.
        if all(key in data for key in value):
            parts = [("[...]", each, data[key]) for key, each in value.items()]
        elif len(value) == len(data):
            parts = [("[...]", *pair) for pair in zip(value.values(), data.values(), strict=True)]
    elif isinstance(data, dict):
        parts = [(f".{name}", getattr(value, name, None), data[key]) for name, key in _keys_of(value, data).items()]
    for step, each, part in parts:
        yield from _side_by_side(each, part, path + step)
    yield path, value, data
