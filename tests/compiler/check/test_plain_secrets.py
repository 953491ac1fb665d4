"""A value of an encrypted slot is encrypted in every copy, or else its program is rejected."""

import pytest

from somac.check import check
from somac.load import load_text
from somac.manifest import Manifest

PROGRAM = """cell Vault {
    memory { pins: Map<String, Int> [encrypted] }
    scale { replicas: 3, consistency: %s }
    on pin(name: String) -> Int { pins[name] ?? 0 }
    on change(name: String) { %s }
}
cell Desk {
    scale { replicas: 3, consistency: strong }
    on begin(name: String) { later %s [in 1d] }
    on use_pin(pin: Int) { print(pin) }
    on use_name(name: String) { print(Vault.pin(name)) }
}"""
INCREMENT, RESET = "pins.set(name, (pins[name] ?? 0) + 1)", "pins.set(name, 0)"
BY_VALUE, BY_KEY = "use_pin(Vault.pin(name))", "use_name(name)"


@pytest.mark.parametrize(
    ("consistency", "change", "job", "message"),
    [
        ("strong", INCREMENT, BY_VALUE, ""),
        ("eventual", RESET, BY_KEY, ""),
        ("eventual", INCREMENT, BY_KEY, "the increments of 'pins' would be stored unencrypted"),
        (
            "eventual",
            RESET,
            BY_VALUE,
            "this job may store a value from the encrypted slot 'pins' unencrypted",
        ),
    ],
)
def test_a_copy_that_cannot_be_encrypted_is_an_error(consistency, change, job, message):
    diagnostics = check(load_text(PROGRAM % (consistency, change, job)).program, Manifest())
    assert "".join(error.message for error in diagnostics if error.code == "A491") == message
