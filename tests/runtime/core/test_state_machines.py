"""State machines: several in one cell, those of other cells, limits and ids."""

from collections.abc import Callable
from typing import Any

import pytest
import trio

from somart import (
    App,
    Cell,
    MachineDecl,
    ProgramSpec,
    Prop,
    SlotDecl,
    SomaError,
    StandaloneEngine,
    TransitionSpec,
    Variant,
)

DOOR = MachineDecl("door", "shut", (TransitionSpec("shut", "open"), TransitionSpec("open", "shut")))


def cell(name: str, **parts: Any) -> type[Cell]:
    return type(name, (Cell,), {"soma_name": name, **parts})


def machine(name: str, *arrows: str, props: tuple[Prop, ...] = ()) -> MachineDecl:
    pairs = [TransitionSpec(*arrow.split(">")) for arrow in arrows]
    return MachineDecl(name, pairs[0].source, pairs, props)


def do(app: App, action: Callable[[Any], Any], index: int = 0) -> Any:
    with app.transaction():
        return action(app.top_level[index])


def test_transition_uses_the_first_machine_with_the_target_state() -> None:
    two = cell("C", a=machine("a", "x>y", "y>x"), b=machine("b", "p>q", "q>y"))
    app = App(ProgramSpec("p", (two,)))
    assert do(app, lambda c: c.transition(1, "q")) == {"id": "1", "from": "p", "to": "q"}
    assert do(app, lambda c: c.transition(1, "y")) == {"id": "1", "from": "x", "to": "y"}
    assert do(app, lambda c: (c.get_status(1), c.valid_transitions(1))) == ("y", ["x"])
    with pytest.raises(SomaError, match="invalid transition: y → nowhere"):
        do(app, lambda c: c.transition(1, "nowhere"))


def test_a_cell_without_a_machine_uses_the_only_one() -> None:
    one = App(ProgramSpec("p", (cell("A"), cell("B", m=machine("m", "x>y")))))
    assert do(one, lambda c: c.transition("i", Variant("T", "y"))["to"]) == "y"
    assert do(one, lambda c: c.get_status("i"), 1) == "y"
    several = App(
        ProgramSpec(
            "p", (cell("A"), cell("B", m=machine("m", "x>y")), cell("C", m=machine("m", "x>y")))
        )
    )
    for action in (lambda c: c.transition("i", "y"), lambda c: c.get_status("i")):
        with pytest.raises(SomaError, match=r"^no state machine found$"):
            do(several, action)
    assert do(several, lambda c: c.valid_transitions("i")) == []
    do(several, lambda c: c.transition("i", "y"), 1)
    assert do(several, lambda c: c.get_status("i"), 2) == "x"  # equal names, separate storage


def test_a_wildcard_matches_every_state_including_the_target() -> None:
    app = App(ProgramSpec("p", (cell("C", m=machine("m", "a>b", "*>z", "a>b")),)))
    assert do(app, lambda c: c.valid_transitions(1)) == ["b", "z", "b"]
    for _ in range(2):
        assert do(app, lambda c: c.transition(1, "z"))["to"] == "z"
    assert do(app, lambda c: c.valid_transitions(1)) == ["z"]


def test_max_instances() -> None:
    limited = machine("m", "a>b", "b>a", props=(Prop("max_instances", 1),))
    app = App(ProgramSpec("p", (cell("C", m=limited),)))
    do(app, lambda c: c.transition(1, "b"))
    do(app, lambda c: c.transition(1, "a"))
    with pytest.raises(SomaError) as error:
        do(app, lambda c: c.transition(2, "b"))
    assert str(error.value) == (
        "require failed: max_instances(1) of state machine 'm' reached: transition(\"2\") refused"
    )


def test_a_guard_that_transitions_its_own_entity_is_rejected() -> None:
    """Both twins compare the state once more; other instances may move meanwhile."""

    class Moving(Cell):
        soma_name = "C"
        m = MachineDecl(
            "m", "new", (TransitionSpec("new", "paid", guard="open"), TransitionSpec("new", "void"))
        )

        def open(self, _from: str, _to: str, _id: str) -> bool:
            self.transition("x", "void")
            return True

    refusal = "guard failed for transition new → paid: it has moved 'x' to 'void'"
    app = App(ProgramSpec("p", (Moving,)))
    with pytest.raises(SomaError, match=refusal):
        do(app, lambda c: c.transition("x", "paid"))
    with pytest.raises(SomaError, match=refusal):
        do(app, lambda c: trio.run(c.transition_async, "x", "paid"))
    assert do(app, lambda c: (c.transition("y", "paid")["to"], c.get_status("x"))) == (
        "paid",
        "void",
    )


@pytest.mark.parametrize("props", [(), (Prop("ephemeral"),)])
def test_states_persist_whatever_the_slots_do(tmp_path: Any, props: tuple[Prop, ...]) -> None:
    spec = ProgramSpec(
        "p", (cell("A", m=machine("m", "x>y")), cell("B", s=SlotDecl("s", "Map", props)))
    )
    with App(spec, StandaloneEngine(tmp_path)) as app:
        do(app, lambda c: c.transition(1, "y"))
    with App(spec, StandaloneEngine(tmp_path)) as app:
        assert do(app, lambda c: c.get_status(1)) == "y"


def test_ids_count_per_cell_and_persist_with_any_slot_of_the_cell(tmp_path: Any) -> None:
    volatile = (Prop("ephemeral"),)
    mixed = cell("A", s=SlotDecl("s", "Map", volatile), t=SlotDecl("t", "Map"))
    spec = ProgramSpec("p", (mixed, cell("B", s=SlotDecl("s", "Map", volatile)), cell("C")))
    for first in ([1, 1, 1], [3, 1, 3]):
        with App(spec, StandaloneEngine(tmp_path)) as app:
            for index, number in enumerate(first):
                assert do(app, lambda c: (c.next_id(), c.next_id()), index) == (number, number + 1)
            mark_test = do(app, lambda c: (c.savepoint(), c.next_id(), c.app), 1)
            assert mark_test[1] == 3


def test_a_rolled_back_id_is_reused() -> None:
    app = App(ProgramSpec("p", (cell("A", s=SlotDecl("s", "Map")),)))
    with app.transaction():
        owner: Any = app.top_level[0]
        mark = owner.savepoint()
        assert owner.next_id() == 1
        owner.rollback(mark)
        assert owner.next_id() == 1


def test_next_id_is_constant_without_storage() -> None:
    app = App(ProgramSpec("p", (cell("A"),)))
    assert do(app, lambda c: (c.next_id(), c.next_id())) == (1, 1)
