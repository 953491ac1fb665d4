"""The seeded data of the reference product in bench/grown."""

import hashlib
from collections import Counter

import pytest

pytest.importorskip("symspellpy")

from bench.grown.dataset import NOTE_BYTES, Sampler
from bench.grown.generator import grow
from bench.grown.loader import load, write_csv

pytestmark = pytest.mark.slow
SCALE = 0.002


def test_a_seed_gives_the_same_rows_everywhere(tmp_path):
    """With other rows, new measurements could not be compared with the published ones."""

    def digest(seed):
        write_csv(tmp_path, seed, SCALE)
        files = sorted(tmp_path.rglob("*.csv"))
        return hashlib.sha256(b"".join(path.read_bytes() for path in files)).hexdigest()[:16]

    assert digest(1) == "07c2a1e402797577"
    assert digest(2) != "07c2a1e402797577"


def test_notes_have_common_words_and_a_long_tail():
    sampler = Sampler(1)
    notes = [sampler.prose(NOTE_BYTES) for _ in range(100)]
    assert all(NOTE_BYTES - 30 < len(note) <= NOTE_BYTES for note in notes)
    counts = Counter(" ".join(notes).lower().replace(".", "").split())
    assert 0.03 < counts["the"] / counts.total() < 0.07
    assert list(counts.values()).count(1) > 0.4 * len(counts)


def test_the_product_accepts_every_row(tmp_path, capfd):
    grow(tmp_path, 0)
    load(tmp_path, scale=SCALE)
    out, err = capfd.readouterr()
    assert out.count("(0 already stored, 0 rejected)") == 2
    assert "warning" not in err
