"""The Python functions of `test_python_values.py`."""

import copy
import dataclasses
import enum
import json
import pickle
from typing import NamedTuple

import pydantic

from somart import Variant


class Status(enum.Enum):
    IN_PROGRESS = enum.auto()
    ANY_NAME = "open"


class Point(NamedTuple):
    x: int
    y: int


@dataclasses.dataclass
class Circle:
    centre: Point


class Report(pydantic.BaseModel):
    link: pydantic.HttpUrl
    statuses: list[Status]
    corner: Point
    shape: Circle
    ids: set[int]
    by_id: dict[int, str]
    internal: str = "undeclared"


def report():
    point = Point(1, 2)
    return Report(
        link="https://a.example/",
        statuses=list(Status),
        corner=point,
        shape=Circle(point),
        ids={10, 9},
        by_id={1: "a"},
    )


def inspect(status, level, day):
    assert day.year == 2028
    variant = Variant("Status", "InProgress")
    assert status == "in_progress" == status.value
    assert {"in_progress": level}[status] == 2
    assert variant == status == copy.deepcopy(status) == pickle.loads(pickle.dumps(status))
    assert (isinstance(status, Variant), status.name, status != variant) == (True, str(status), 0)
    return [json.dumps([status, level]), status]


def parse(text):
    return {"a": 1}[json.loads(text)]
