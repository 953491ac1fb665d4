"""Property tests draw the same inputs on every run."""

from hypothesis import given, settings
from hypothesis import strategies as st


def test_a_property_test_with_its_own_settings_repeats_its_examples():
    def examples():
        drawn = []

        @settings(max_examples=10)
        @given(st.integers())
        def record(number):
            drawn.append(number)

        record()
        return drawn

    assert examples() == examples()
