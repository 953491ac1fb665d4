"""The hash that places keys and nodes on the ring: FNV-1a with a mixing finalizer.

Plain FNV-1a (Fowler, Noll and Vo) barely changes its high bits when only the last characters
differ: `T000` to `T999` all landed on one of three nodes. MurmurHash3's 64-bit finalizer (`fmix64`;
Appleby, 2011) is a bijection in which each input bit flips each output bit half the time. It is
applied to both keys and ring points.
"""

from functools import lru_cache

SEGMENTS = 4_096
"""The number of equal parts of the hash space. A segment is the unit of ownership, digests and
handoff (design/replicas.md).
"""

SEGMENT_SHIFT = 52
"""A segment spans 2^52 hashes, so 4,096 segments cover 2^64."""

FNV_OFFSET = 0xCBF29CE484222325
FNV_PRIME = 0x100000001B3
_MASK = 0xFFFFFFFFFFFFFFFF


def fnv1a(data: bytes, state: int = FNV_OFFSET) -> int:
    """Return the 64-bit FNV-1a hash. Pass a prefix's hash as `state` to continue from it."""
    for byte in data:
        state = ((state ^ byte) * FNV_PRIME) & _MASK
    return state


def fmix64(value: int) -> int:
    """Apply MurmurHash3's `fmix64` finalizer."""
    value ^= value >> 33
    value = (value * 0xFF51AFD7ED558CCD) & _MASK
    value ^= value >> 33
    value = (value * 0xC4CEB9FE1A85EC53) & _MASK
    return value ^ (value >> 33)


def hash64(text: str) -> int:
    """Return a string's ring position, from 0 to 2^64 - 1. Lone surrogates are allowed."""
    return fmix64(fnv1a(text.encode("utf-8", "surrogatepass")))


@lru_cache(maxsize=1 << 16)
def segment_of(key: str) -> int:
    """Return the segment of a key, from 0 to 4,095."""
    return hash64(key) >> SEGMENT_SHIFT
