"""Lines that templates write map to their declaration, lowered lines to their statement."""

from somac.codegen import generate
from somac.load import load
from somac.manifest import Manifest

SOURCE = """cell Shop {
    memory {
        stock: Map<String, Int> [persistent]
    }
    on take(item: String) {
        let note = "a\\nb {{ }} {%% %}"
        stock.set(item, note)
    }
    every 1s {
        stock.delete("x")
    }
}
"""


def test_each_line_maps_to_its_source(tmp_path):
    path = tmp_path / 'a"b.cell'
    path.write_text(SOURCE)
    module = generate(load(path).program, Manifest()).modules[1]
    lines = module.text.split("\n")
    origins = {lines[number - 1].strip(): span.line for number, span in module.lines}
    expected = {
        "class Shop": 1,
        "stock = SlotDecl": 3,
        "@handler": 5,
        "def take": 5,
        "note = ": 6,
        "self.stock.set": 7,
        "@every": 9,
        "self.stock.delete": 10,
    }
    for code, line in expected.items():
        assert [at for text, at in origins.items() if code in text] == [line], code
    assert not any(text.startswith("from ") for text in origins)
    compile(module.text, module.filename, "exec")
