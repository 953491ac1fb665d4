"""The hash of keys and nodes: published values, balance before and after the finaliser."""

from functools import partial

from hypothesis import given, settings
from hypothesis import strategies as st

from somart.core.protocols.ring_hash import SEGMENTS, fmix64, fnv1a, hash64, segment_of
from tests.support.work import executed_lines

SIMILAR = [f"T{number:03d}" for number in range(1_000)]


def test_fnv1a_gives_the_published_values() -> None:
    # Noll's test vectors (http://www.isthe.com/chongo/tech/comp/fnv/)
    assert fnv1a(b"") == 0xCBF29CE484222325
    assert fnv1a(b"a") == 0xAF63DC4C8601EC8C
    assert fnv1a(b"foobar") == 0x85944171F73967E8


def test_a_prefix_can_be_hashed_once() -> None:
    assert fnv1a(b"bar", fnv1a(b"foo")) == fnv1a(b"foobar")


def test_the_finalizer_matches_murmur3() -> None:
    assert fmix64(0) == 0
    assert fmix64(1) == 0xB456BCFC34C2CB2C
    assert fmix64(2) == 0x3ABF2A20650683E7


def test_each_bit_of_the_input_flips_half_of_the_output() -> None:
    flipped = [
        (fmix64(value) ^ fmix64(value ^ (1 << bit))).bit_count()
        for value in (1, 0xDEADBEEF, 0x0123456789ABCDEF)
        for bit in range(64)
    ]
    assert 29 < sum(flipped) / len(flipped) < 35
    assert min(flipped) > 12


def test_the_ring_hash_spreads_similar_keys() -> None:
    assert len({fnv1a(key.encode()) >> 52 for key in SIMILAR}) < 60
    assert len({segment_of(key) for key in SIMILAR}) > 850  # of 887 that chance would give
    quarters = [sum(segment_of(key) // 1_024 == n for key in SIMILAR) for n in range(4)]
    assert sum(quarters) == 1_000
    assert min(quarters) > 200
    assert max(quarters) < 300


@settings(max_examples=60, deadline=None)
@given(st.text())
def test_every_string_maps_to_a_segment(key: str) -> None:
    assert 0 <= segment_of(key) < SEGMENTS
    assert segment_of(key) == hash64(key) // 2**52


def test_lone_surrogates_map_to_a_segment() -> None:
    assert 0 <= segment_of("\ud800") < SEGMENTS


def test_segment_lookup_is_fast() -> None:
    for key in ("key-0", "key-19999", "k" * 1_000):
        assert executed_lines(partial(segment_of.__wrapped__, key)) <= 2 * len(key) + 20
