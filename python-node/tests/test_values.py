"""A value is stored exactly, or refused with a message that names the key and the problem."""

import asyncio
import datetime
import decimal
import enum
import json
import uuid
from collections import OrderedDict
from collections.abc import Iterator
from http import HTTPStatus
from typing import Any
from unittest import mock

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st
from support import eventually

from mumbai_gossip import EntryChanged, Parameters, ProductionGossipProtocol, Refused
from mumbai_gossip._protocol.store import Store
from mumbai_gossip.aio import AsyncNode

SEEDED = settings(derandomize=True, database=None, deadline=None, max_examples=60)
# Any of these values fits into an entry.
STRINGS = st.text(st.characters(exclude_categories=["Cs"]), max_size=4)
NUMBERS = st.integers(-(2**53), 2**53) | st.floats(-(2**53), 2**53) | st.floats(1e21, allow_infinity=False)
SCALARS = st.none() | st.booleans() | NUMBERS | STRINGS
FLAT = (
    SCALARS | st.lists(SCALARS, max_size=2) | st.tuples(SCALARS) | st.dictionaries(st.integers(), SCALARS, max_size=2)
)
VALUES = FLAT | st.lists(FLAT, max_size=2) | st.dictionaries(STRINGS, FLAT, max_size=2)


class Float64(float):
    """Prints itself as `numpy.float64` does."""

    def __repr__(self) -> str:
        return f"np.float64({float(self)})"

    def __abs__(self) -> Float64:
        return Float64(abs(float(self)))


class Level(int, enum.Enum):
    HIGH = 3


class Zone(str, enum.Enum):  # noqa: UP042 - unlike a StrEnum, it prints its name.
    WEST = "west"


def as_doubles(value: object) -> Any:
    """Returns a value as JSON defines it, where 1 and 1.0 are the same number."""
    return json.loads(json.dumps(value), parse_int=float)


def nested(depth: int) -> Any:
    return json.loads("[" * depth + "]" * depth)


@pytest.fixture(scope="module")
def pair() -> Iterator[tuple[ProductionGossipProtocol, ProductionGossipProtocol]]:
    with (
        ProductionGossipProtocol("a", "127.0.0.1", 0) as a,
        ProductionGossipProtocol("b", "127.0.0.1", 0, [a.address]) as b,
    ):
        assert b.wait_until_loaded(30)
        yield a, b


@pytest.fixture(params=["running", "not started"])
def node(request: pytest.FixtureRequest) -> Iterator[ProductionGossipProtocol]:
    node = ProductionGossipProtocol("a", "127.0.0.1", 0)
    if request.param == "running":
        node.start()
    yield node
    node.kill()


@SEEDED
@given(value=VALUES, registered=st.booleans())
def test_a_peer_reads_and_watches_the_value_that_was_written(
    pair: tuple[ProductionGossipProtocol, ProductionGossipProtocol], value: object, registered: bool
) -> None:
    a, b = pair
    key = f"k{len(a.entries())}"
    with b.watch_keys(key) as changes:
        write = a.register if registered else a.set_local_data
        write(key, value)
        change = changes.get(30)

    assert isinstance(change, EntryChanged)
    for read in (change.after, b.get_cluster_data(key), b.entries(key)[key].value, a.get_cluster_data(key)):
        assert as_doubles(read) == as_doubles(value)


@SEEDED
@given(value=VALUES)
def test_a_queued_asyncio_write_reads_back(value: object) -> None:
    node = AsyncNode(ProductionGossipProtocol("a", "127.0.0.1", 0))
    asyncio.run(node.set_local_data("k", value))
    assert as_doubles(node.get_cluster_data("k")) == as_doubles(value)


@SEEDED
@given(number=st.integers(-(2**80), 2**80) | st.integers(-(2**80), 2**80).map(float))
@example(2.0**60)
def test_a_number_is_stored_exactly_or_refused(number: float) -> None:
    node = ProductionGossipProtocol("a", "127.0.0.1", 0)
    try:
        node.set_local_data("k", number)
    except Refused:
        assert abs(number) > 2**53
    else:
        assert node.get_cluster_data("k") == number


@pytest.mark.parametrize(
    "value",
    [
        Float64(0.75),
        1e20,
        1798765432123000000,
        Level.HIGH,
        Zone.WEST,
        HTTPStatus.OK,
        OrderedDict(b=(1, 2), a=None),
        {2: "a", 0.5: "b", None: "c", True: "d", Level.HIGH: "e", Zone.WEST: "f"},
        nested(28),
    ],
)
def test_values_are_stored_as_json_dumps_writes_them(node: ProductionGossipProtocol, value: object) -> None:
    node.set_local_data("k", value)
    assert node.get_cluster_data("k") == json.loads(json.dumps(value))


def test_metadata_takes_the_same_values_and_is_copied(
    pair: tuple[ProductionGossipProtocol, ProductionGossipProtocol],
) -> None:
    metadata: dict[str, Any] = {"level": Level.HIGH, "ports": {80: "http"}}
    node = ProductionGossipProtocol("c", "127.0.0.1", 0, [pair[0].address], metadata=metadata)
    metadata["ports"].clear()
    with node:
        expected = {"level": 3, "ports": {"80": "http"}}
        eventually(lambda: expected in [member.metadata for member in pair[0].members()], "the metadata arrives")


@pytest.mark.parametrize(
    ("value", "problem"),
    [
        ({"since": datetime.date(2024, 1, 1)}, "date is not JSON serializable"),
        (decimal.Decimal(1), "Decimal is not JSON serializable"),
        (b"x", "bytes is not JSON serializable"),
        ([uuid.UUID(int=1)], "UUID is not JSON serializable"),
        ({(1, 2): 3}, "tuple is not JSON serializable as a dict key"),
        (float("inf"), "the float inf is not JSON serializable"),
        ({1: "a", "1": "b"}, "two keys of a dict both become the string '1'"),
        (2**53 + 1, "the int 9007199254740993 has more digits"),
        ({"ns": [2.0**60]}, "the float 1.152921504606847e+18 would read back as the unequal int"),
        ([10**400], "an int is too large"),
        (["\ud800"], "a str with a surrogate"),
        (nested(29), "the value contains itself, or is nested more than 28 levels deep"),
        ([[[0] * 1000] * 1000] * 1000, "the value is more than 20000 bytes"),
    ],
)
def test_a_refusal_names_the_key_and_the_problem(node: ProductionGossipProtocol, value: object, problem: str) -> None:
    with pytest.raises(Refused) as refusal:
        node.set_local_data("flag/y", value)

    assert str(refusal.value).startswith(f"cannot store 'flag/y': {problem}")
    assert refusal.value.key == "flag/y"
    assert node.entries() == {}


@pytest.mark.parametrize(("method", "limit"), [("set_local_data", 585), ("register", 567)])
def test_the_size_limit_in_a_refusal_is_exact(node: ProductionGossipProtocol, method: str, limit: int) -> None:
    # The key, the node id and the two quotes take four bytes.
    getattr(node, method)("k", "x" * (limit - 4))
    with pytest.raises(Refused, match=f"the entry is {limit + 1} bytes, but the limit is {limit};"):
        getattr(node, method)("k", "x" * (limit - 3))


def test_changing_an_event_affects_neither_the_store_nor_other_subscribers(node: ProductionGossipProtocol) -> None:
    node.start()
    first = node.watch_keys()
    second = node.watch_keys()
    node.set_local_data("k", [1])

    event: Any = first.get(5)
    event.after.clear()
    event = second.get(5)
    assert event.after == node.get_cluster_data("k") == [1]


def test_a_value_is_copied_at_the_call(node: ProductionGossipProtocol) -> None:
    service = {}
    for name, port in (("web", 80), ("db", 5432)):
        service["port"] = port
        node.register(name, service)
    node.start()
    assert {key: entry.value["port"] for key, entry in node.entries().items()} == {"web": 80, "db": 5432}


@SEEDED
@given(
    st.lists(st.tuples(st.sampled_from(["set", "delete", "read"]), st.text("ab\U0010ffff", max_size=3)), min_size=20)
)
def test_a_read_of_a_prefix_agrees_with_a_dict(steps: list[tuple[str, str]]) -> None:
    expected: dict[str, int] = {}
    with ProductionGossipProtocol("a", "127.0.0.1", 0, parameters=Parameters(max_tombstones=1)) as node:
        for number, (step, key) in enumerate(steps):
            if step == "set" and key:
                node.set_local_data(key, number)
                expected[key] = number
            elif step == "delete" and key in expected:
                node.delete_local_data(key)
                del expected[key]
            else:
                read = {name: entry.value for name, entry in node.entries(key[:2]).items()}
                assert read == {name: value for name, value in expected.items() if name.startswith(key[:2])}


def test_a_read_of_a_prefix_does_not_visit_the_whole_store_again() -> None:
    with ProductionGossipProtocol("a", "127.0.0.1", 0) as node:
        node.entries("web/")
        node.set_local_data("web/1", 1)
        with mock.patch.object(Store, "__iter__", side_effect=AssertionError):
            assert list(node.entries("web/")) == ["web/1"]
