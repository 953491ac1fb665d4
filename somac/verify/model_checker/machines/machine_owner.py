"""A cell's state machines and the `transition` calls that drive them."""

from dataclasses import dataclass
from functools import cached_property

from ....frontend import nodes as n
from ....frontend.catalogue.builtins import Effect
from ....frontend.program import Program, sections
from ....resolve.code.bodies import Body, all_bodies, statement_bodies
from ....resolve.code.effects import effects_of
from ....resolve.code.name_resolution import resolve
from .reachable_code import Reachability
from .state_graph import state_names
from .transition_calls import TransitionCall, transition_calls


@dataclass(eq=False, repr=False)
class MachineOwner:
    """A cell whose state machines are verified, with all the code that can drive them."""

    program: Program
    cell: n.Cell
    running: Reachability

    @cached_property
    def machines(self) -> tuple[n.Machine, ...]:
        return sections(self.cell, n.Machine)

    @cached_property
    def states(self) -> dict[str, str]:
        """The machine that each state belongs to, which is the first one that has it."""
        owner: dict[str, str] = {}
        for machine in self.machines:
            for name in state_names(machine):
                owner.setdefault(name, machine.name)
        return owner

    @cached_property
    def sites(self) -> list[tuple[str, list[TransitionCall]]]:
        """The `transition` calls of each body that has any, under the body's name in the report.

        If the program has only one machine, cells without a machine drive it too.
        """
        found = [
            (body.name, self._transition_calls(body))
            for body in self._transitioning_bodies(self.cell)
        ]
        for cell in self.program.all_cells:
            if cell is not self.cell and cell.kind == "cell" and self._is_driven_by(cell):
                bodies = self._transitioning_bodies(cell)
                found += [
                    (f"{cell.name}.{body.name}", self._transition_calls(body)) for body in bodies
                ]
        return [(name, sites) for name, sites in found if sites]

    def _is_driven_by(self, cell: n.Cell) -> bool:
        return resolve(self.program).machine_cell(cell) is self.cell

    @cached_property
    def forgets(self) -> bool:
        """Whether the program may `forget` an instance, which returns it to the initial state."""
        effects = effects_of(self.program)
        calls = effects.in_bodies(effects.graph.bodies, Effect.FORGET)
        cells = (call.body.cell for call in calls if not getattr(call.node, "machine", ""))
        return any(cell.kind == "cell" and self._is_driven_by(cell) for cell in cells)

    def _transitioning_bodies(self, cell: n.Cell) -> list[Body]:
        """Return the bodies that may call `transition` directly, including such guards.

        A handler that a guard calls is a body of its own.
        """
        own = effects_of(self.program).own
        guards = (b for b in all_bodies(cell) if b.kind == "guard" and own(b, Effect.TRANSITION))
        return [*statement_bodies(cell), *guards]

    def _transition_calls(self, body: Body) -> list[TransitionCall]:
        entered = self._effect_states.get(id(body.root), "")
        found = self._timeout_states.get(id(body.root), "")
        sites = transition_calls(
            self.program,
            body,
            self._status_values,
            self._effects_may_transition,
            entered,
            found,
        )
        if self.forgets:  # what a body has learnt about the state may be outdated by the call
            return [site._replace(sources=None, follows=frozenset()) for site in sites]
        return sites

    @cached_property
    def _effect_states(self) -> dict[int, str]:
        """The state in which each effect of the first machine finds its instance."""
        transitions = self.machines[0].transitions if self.machines else ()
        return {
            id(transition.effect): transition.target
            for transition in transitions
            if transition.effect is not None
        }

    @cached_property
    def _timeout_states(self) -> dict[int, str]:
        """The state in which each state timeout of the first machine finds its instance."""
        timers = [*sections(cell, n.After) for cell in self.program.live]
        return {id(t.body): t.state for t in timers if t.state and t.state in self._status_values}

    @cached_property
    def _status_values(self) -> frozenset[str]:
        """The states that `get_status` can return: those of the first machine."""
        return frozenset(state_names(self.machines[0]))

    @cached_property
    def _effects_may_transition(self) -> bool:
        """Whether the effect of a transition may cause another transition."""
        effects = [a.effect for m in self.machines for a in m.transitions if a.effect is not None]
        return any(map(self.running.may_transition, effects))

    def transitions_of(self, machine: str) -> list[tuple[str, list[TransitionCall]]]:
        """Return the calls on one machine, including those with a computed or unknown target."""
        retained = [
            (
                name,
                [
                    m
                    for m in sites
                    if (m.machine or self.states.get(m.target or "", machine)) == machine
                ],
            )
            for name, sites in self.sites
        ]
        if machine != self.machines[0].name:  # `get_status` describes only the first machine.
            retained = [
                (name, [m._replace(sources=None, follows=frozenset()) for m in sites])
                for name, sites in retained
            ]
        return [(name, sites) for name, sites in retained if sites]

    def reachable_transitions_of(self, machine: str) -> list[tuple[str, list[TransitionCall]]]:
        """Return the calls on one machine that are in reachable code."""
        return [
            (name, sites)
            for name, sites in self.transitions_of(machine)
            if self.running.can_run(sites[0].body.root)
        ]
