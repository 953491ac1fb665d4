"""What Python handlers receive, return and raise."""

import pytest

from tests.runtime.validation.wire_programs import Service

PROGRAM = """
cell type Status { variants { Open = "open", InProgress = "in_progress" } }
cell type Level { variants { High = 2 } }
cell type Point { x: Int, y: Int }
cell type Shape [tag("kind")] { variants { Circle { centre: Point } = "circle" } }
cell type Report [camel_case] {
    link: String, statuses: List<Status>, corner: List<Int>, shape: Shape
    ids: List<Int>, by_id: Map<Int, String>
}
cell A {
    on report() -> Report [python("python_results:report"), pure, GET "/report"]
    on inspect(status: Status, level: Level, day: Date) -> List
        [python("python_results:inspect"), pure]
    on enums() [GET "/enums"] {
        let seen = inspect(InProgress, High, date(2028, 1, 2))
        return [seen[0], seen[1] == InProgress]
    }
    on parse(text: String) -> Int [python("python_results:parse"), pure, raises(ValueError)]
    on direct(text: String) [GET "/parse"] { parse(text) }
    on caught(text: String) [GET "/caught"] { [try { parse(text) }.error] }
}
"""


IN_WORKERS_TOO = pytest.mark.parametrize(
    "api", ["pure", pytest.param("pure, process", marks=pytest.mark.slow)], indirect=True
)


@pytest.fixture
def api(request):
    annotations = getattr(request, "param", "pure")
    served = Service(PROGRAM.replace("pure", annotations), path=__file__ + ".cell")
    yield served
    served.app.close()


@IN_WORKERS_TOO
def test_objects_become_their_declared_types(api):
    assert api.get("/report").json == {
        "link": "https://a.example/",
        "statuses": ["in_progress", "open"],
        "corner": [1, 2],
        "shape": {"kind": "circle", "centre": {"x": 1, "y": 2}},
        "ids": [9, 10],
        "byId": {"1": "a"},
    }


@IN_WORKERS_TOO
def test_an_enum_is_its_wire_name_and_still_a_variant(api):
    assert api.get("/enums").json == ['["in_progress", 2]', True]


def test_only_a_declared_exception_shows_its_message(api):
    message = "Expecting value: line 1 column 1 (char 0)"
    rejection = api.get("/parse?text=x")
    assert (rejection.status, rejection.json["error"]) == (422, message)
    assert api.get("/caught?text=x").json == [message]
    assert api.get("/caught?text=7").json == ["python_results:parse has failed: KeyError"]
