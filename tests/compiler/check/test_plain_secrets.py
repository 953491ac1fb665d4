"""A value of an encrypted slot is encrypted in every copy, or else its program is rejected."""

import pytest

from somac.check import check
from somac.load import load_text
from somac.manifest import Manifest
from tests.compiler.flow.flow_ways import WAYS, codes_through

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


RUNS = """workflow w(id: String, note: String) { step a: sleep 1d }"""


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize(("use", "code"), [('w(y, "")', "A491"), ('w("a", y)', "A490")])
def test_a_secret_is_followed_in_every_way_and_its_neighbour_is_not(way, use, code):
    def codes(value, neighbour):
        setting = "setting KEY: String [secret]"
        return codes_through(way, value, neighbour, use, sections=RUNS, declarations=setting)

    assert code in codes("KEY", '"a"')
    # A job that carries the whole record does store the secret, but not in the run.
    assert [x for x in codes('"a"', "KEY") if x in ("A490", "A491")] == (
        ["A491"] if way == "job" else []
    )


def test_an_undo_sees_the_later_values_of_variables():
    text = """setting KEY: String [secret]
    cell A { workflow w(id: String) {
        let x = ""
        undo { B.relay(x) }
        x = KEY
        step a: sleep 1d
    } }
    cell B { on relay(x: String) { later send(x) }  on send(x: String) { print(x) } }"""
    assert "A491" in [error.code for error in check(load_text(text).program, Manifest())]
