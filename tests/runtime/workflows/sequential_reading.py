"""What reference/workflow-steps.md says that a run does, as sequential Python."""

from collections import Counter
from contextlib import suppress

from tests.runtime.workflows.workflow_programs import WINDOW, reply_to


class Ended(Exception):
    pass


class Reading:
    """The `state`, `notes` and `calls` of one run, and the `events` that it has met.

    The real run supplies only what timing decides: where an abort falls among its `observed` notes,
    and which calls of the aborted step were `sent` and surely `answered`. `choices` settle the
    rest: whether a response was lost, and whether the running version had the inserted step.
    """

    def __init__(self, run, observed, sent, answered, choices):
        self._run, self._observed, self._sent, self._answered = run, observed, sent, answered
        self._planned, self.choices = iter(choices), []
        self.state, self.notes, self.calls, self.events = None, [], [], Counter()
        self._saved, self._undos = 0, []
        self._is_aborted = self._is_violated = self._has_failed = self._has_new_undo = False

    def execute(self, python):
        with suppress(Ended):
            exec(python, {"run": self._run, "flow": self})
            self.end("done")
        if self.state == "failed":
            for undo in reversed(self._undos):
                undo()

    def _choose(self):
        self.choices.append(next(self._planned, False))
        return self.choices[-1]

    def note(self, text):
        self.notes.append(text)

    def note_signal(self):
        self.events["waits on another key"] += 1
        self.note("true")

    def note_parts(self, results):
        self.events["reads of error.parts"] += 1
        self.note(str([[item, value] for item, value in enumerate(results) if value is not None]))

    def undo(self, block):
        if not self._is_violated:  # otherwise the code above it will be rolled back
            self._undos.append(block)
            self._saved, self._has_new_undo = len(self.notes), True

    def violate(self):
        self._is_violated = True

    def fail(self):
        self.events["rejections by a foreign key" if self._is_violated else "rejections"] += 1
        del self.notes[self._saved :]
        self._is_violated = False
        self.end("failed")

    def end(self, state):
        if self._is_violated:
            self.fail()
        is_in_time = self._has_new_undo or (self._has_failed and state == "done")
        self.state = "failed" if self._is_aborted and is_in_time else state
        raise Ended

    def _enter(self, label, kind):
        """Begin a step, and return whether an abort reaches the run there."""
        if self._is_violated or (self._is_aborted and label[0] != "u"):
            self.end("failed")
        self._has_failed = self._has_new_undo = False
        return self._meets_abort(label, kind)

    def _meets_abort(self, label, kind):
        mark = f"abort {label.split()[0]}"
        if is_here := self._observed[len(self.notes) :][:1] == [mark]:
            self.events[f"aborts during {kind}"] += 1
            self._is_aborted = True
            self.note(mark)
        self._saved = len(self.notes)
        return is_here

    def wait(self, step):
        if self._enter(step, "a wait"):
            self.end("failed")

    def inserted(self):
        if self._choose():
            self.wait("inserted")

    def reserve(self, label, n):
        if self._enter(label, "a call"):
            self._has_failed = True
        elif n % 7 < 3:
            self.events["refused steps"] += 1
        else:
            self.note(label)
            self._meets_abort(label, "a call")
            return n
        return None

    def act(self, label, n):
        return self._send((self._run, label, n), self._enter(label, "a call"))

    def parts(self, label, items):
        is_aborted = self._enter(label, "a fan-out")
        self.events["fan-outs wider than the window"] += len(items) > WINDOW
        return [self._send((self._run, label, n), is_aborted) for n in items]

    def _send(self, call, is_aborted):
        result = None
        if not is_aborted or call in self._sent:
            self.calls.append(call)
            if not is_aborted or call in self._answered or self._choose():
                result = reply_to(*call)
        self._has_failed |= result is None
        return result


def readings(python, *facts):
    """Yield the `Reading` for each combination of choices."""
    plans = [[]]
    for plan in plans:  # grows meanwhile
        reading = Reading(*facts, plan)
        reading.execute(python)
        yield reading
        plans += [[*reading.choices[:at], True] for at in range(len(plan), len(reading.choices))]
