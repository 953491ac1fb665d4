"""After an edit, a search for policy faults is reused only if a new one would do the same."""

import json
import re
import sys
from random import Random

import pytest
from verify_programs import manifest_of

from somac.check import check
from somac.explore import SearchBudget, call_journal
from somac.explore.access_search import find_faults
from somac.frontend.diagnostics import Severity
from somac.load import load_text
from somac.reports.policy_search_cache import cached_search
from somac.resolve.absence_checks import absence_checks
from somac.resolve.policy_gaps import policy_gaps
from somac.verify.model_cache import ModelCache

pytestmark = pytest.mark.slow

NOTES = """
cell type Color { variants { Red  Blue } }
cell type Note { owner: String, text: String, color: Color, price: Decimal }
cell Notes {
    memory {
        notes: Map<Int, Note> [persistent]
        marks: Map<Int, String> [persistent]
        locks: Map<String, Bool> [persistent]
    }
    policy "own notes" for note in notes { note.owner == caller.user }
    policy "own marks" for owner in marks { owner == caller.user }
    policy "own locks" for (user, lock) in locks { user == caller.user }
    on add(req: Request, text: String, color: Color, price: Decimal) [POST "/notes", user] {
        let id = next_id()
        notes.set(id, { owner: req.user, text, color, price })
        later count(id)
        "added"
    }
    on count(id: Int) { marks.set(id, notes[id]?.owner ?? "") }
    on rename(id: Int, text: String) [PUT "/notes/{id}", user] {
        let note = _note(id)
        require note.text != text else 409 "unchanged"
        notes.set(id, { ...note, text })
        "renamed"
    }
    on unmark(id: Int) [DELETE "/marks/{id}", user] {
        require marks.has(id) else 404 "no mark"
        marks.delete(id)
        "unmarked"
    }
    on lock(req: Request, on_: Bool) [POST "/locks", user] {
        if on_ { locks.set(req.user, true) } else { locks.delete(req.user) }
        "done"
    }
    on size(id: Int) [GET "/notes/{id}/size", user, bypass_policies] {
        let note = _note(id)
        len(note.text)
    }
    on _note(id: Int) -> Note { notes[id] ?? fail(404, "no note") }
}
"""
SECONDS = 0.2
REUSED = {
    "layout": ("    on rename", "\n    // A comment.\n    on rename"),
    "message": ('"unchanged"', '"the text is the same"'),
    "message of a helper": ('"no note"', '"no such note"'),
    "response": ('"renamed"', '"renamed as {id}"'),
    "response after a job": ('"unmarked"', '"removed"'),
    "variable": ('"renamed"', 'let result = "renamed"\n result'),
    "test": ("cell Notes {", 'test "it" { assert "x" != "y" }\ncell Notes {'),
    "query": ("len(note.text)", "len(note.owner)"),
}
REPEATED = {
    "condition": ("note.text != text", "note.text == text"),
    "operand": ("note.text != text", "note.text + note.text != text"),
    "stored value": ("{ ...note, text }", "{ ...note, text: text + text }"),
    "write after a job": ("marks.delete(id)", "marks.delete(id + id)"),
    "leak": ("len(note.text)", "note.text"),
    "leak in an error": ("len(note.text)", "fail(404, note.text)"),
    "leak in a helper": ('fail(404, "no note")', 'fail(404, "{notes.values}")'),
    "parameter": ("on_: Bool", "on_: Bool, why: String"),
    "access": ('"/locks", user', '"/locks", role(admin)'),
    "number": ('"done"', '"done {77}"'),
    "job": ('owner ?? ""', 'text ?? ""'),
    "policy": ("{ user == caller.user }", "{ user != caller.user }"),
    "handler": (
        "    on _note",
        '    on clear(id: Int) [POST "/c", user] { marks.delete(id) }\non _note',
    ),
}


def arguments(source):
    """Return the arguments of a search, or None if the program has an error."""
    program, manifest = load_text(source, "notes.cell", edition="2028").program, manifest_of("")
    if program is None or any(x.severity is Severity.ERROR for x in check(program, manifest)):
        return None
    checks = [check for check in absence_checks(program) if check.read.slot.name == "locks"]
    return program, manifest, checks, policy_gaps(program), SearchBudget(SECONDS)


@pytest.fixture(scope="module")
def first_search():
    results = cached_search(*arguments(NOTES), cache := ModelCache())
    assert not results.examples
    return results, json.dumps(cache.results)


@pytest.fixture
def warm(first_search):
    return ModelCache(json.loads(first_search[1]))


def is_reused(source, cache, first):
    """Return whether the `first` search is reused. If so, a new one must agree, call by call."""
    results = cached_search(*arguments(source), cache)
    if results.record is None:
        assert find_faults(*arguments(source)) == first == results._replace(record=first.record)
    return results.record is None


@pytest.mark.parametrize("edit", [*REUSED, *REPEATED])
def test_only_an_edit_that_changes_the_search_repeats_it(edit, warm, first_search):
    old, new = (REUSED | REPEATED)[edit]
    assert NOTES.count(old) == 1
    assert is_reused(NOTES.replace(old, new), warm, first_search[0]) == (edit in REUSED)


def test_the_repeated_calls_do_not_influence_the_search_after_them(warm):
    source = NOTES.replace(*REPEATED["stored value"])
    assert cached_search(*arguments(source), warm) == find_faults(*arguments(source))


@pytest.mark.parametrize("edit", ["leak", "leak in an error"])
def test_a_new_leak_is_found_and_never_cached(edit, warm):
    for _ in range(2):
        [example] = cached_search(*arguments(NOTES.replace(*REPEATED[edit])), warm).examples
        assert "`size` shows user" in example.fault.sentence


def test_only_the_calls_of_the_edited_handler_run_again_and_only_once(warm, monkeypatch):
    handlers, repeat = [], call_journal.CallJournal._repeat

    def counted(journal, state, call):
        handlers.append(call.handler)
        return repeat(journal, state, call)

    monkeypatch.setattr(call_journal.CallJournal, "_repeat", counted)
    edited = NOTES.replace('"done"', '"changed"')
    assert cached_search(*arguments(edited), warm).record is None
    assert "Notes.lock" in handlers
    assert "Notes.size" not in handlers
    handlers.clear()
    assert cached_search(*arguments(edited), warm).record is None
    assert not handlers


def test_a_handler_that_has_run_with_revealed_rows_is_searched_again():
    source = NOTES.replace('"renamed"', 'if !locks.has(text) { "open" } else { "locked" }')
    source = source.replace("note.text != text", "(!locks.has(text) || len(text) >= 0)")
    first = cached_search(*arguments(source), cache := ModelCache())
    assert (first.examples, first.record.varied) == ([], ["Notes.rename"])
    assert not is_reused(source.replace('"open"', '"free"'), cache, first)


@pytest.mark.parametrize("damage", [{"search": "AAAA"}, {"search": 1}, {"handlers": None}])
def test_a_damaged_entry_is_replaced(damage, warm, first_search):
    [(key, entry)] = warm.results.items()
    warm.results[key] = entry | damage
    assert cached_search(*arguments(NOTES), warm).record == first_search[0].record
    assert warm.results[key] == entry


def test_a_search_with_too_many_calls_is_not_cached(monkeypatch):
    monkeypatch.setattr(call_journal, "CALLS_MAX", 10)
    assert not cached_search(*arguments(NOTES), cache := ModelCache()).examples
    assert not cache.results


@pytest.fixture
def limited_digits():
    """Restores Python's limit on printed digits, which an earlier command may have lifted."""
    before = sys.get_int_max_str_digits()
    sys.set_int_max_str_digits(sys.int_info.default_max_str_digits)
    yield
    sys.set_int_max_str_digits(before)


@pytest.mark.usefixtures("limited_digits")
def test_a_number_that_is_too_long_to_print_does_not_end_the_search():
    huge = "{ on _huge() { reduce(range(0, 14), 10, (n, _) => n * n) }"
    source = NOTES.replace("Notes {", f"Notes {huge}").replace(
        "note.text != text", "[_huge()] != [id]"
    )
    assert not cached_search(*arguments(source), cache := ModelCache()).examples
    assert not cache.results


MUTATIONS = {
    r'"[a-z ]+"(?=\n|\))': ['"other"', '"{id}"', "()", "notes[id]", "{ id }", '"{notes[id]}"'],
    r"!=|==": ["==", "!=", "<"],
    r"\btext\b(?![:,])": ["text + text", "trim(text)", '"{text}"', "uppercase(text)"],
    r"(?<=[(\[])id\b": ["id + id", "abs(id)", "next_id()"],
    r"(?m)^ {8}(?=\w)": ["print(id)\n", "let seen = marks[id]\n", "let seen = notes[id]\n"],
    r"(?m)^ {8}(require|later|marks|notes).*": [""],
    r"40[49]": ["404", "409"],
}


@pytest.mark.parametrize(
    "seed", [0, *(pytest.param(x, marks=pytest.mark.soak) for x in range(1, 9))]
)
def test_random_edits_get_the_search_of_a_cold_run(seed, first_search):
    rng, outcomes = Random(seed), []
    while len(outcomes) < 8 or len(set(outcomes)) < 2:
        pattern = rng.choice(list(MUTATIONS))
        start, end = rng.choice([match.span() for match in re.finditer(pattern, NOTES)])
        source = NOTES[:start] + rng.choice(MUTATIONS[pattern]) + NOTES[end:]
        if source != NOTES and arguments(source):
            cache = ModelCache(json.loads(first_search[1]))
            outcomes.append(is_reused(source, cache, first_search[0]))
        assert len(outcomes) < 40
