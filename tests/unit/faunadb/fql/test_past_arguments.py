"""Past versions that a limited caller passes to a function with a role, or to a `call` predicate.

Ada once owned each project. Whichever way she passes it, that version must not open the present.
"""

from itertools import product

import pytest

from faunadb.fql.schema_api.endpoints import SchemaRequest
from support.fql.engine_store import EngineStore

pytestmark = pytest.mark.usefixtures("small_batches")

ADA, BOB = "@doc/User/1", "@doc/User/2"
MINE = "(p => p.owner == Query.identity())"
# An argument, and the expression with which a function gets an array of projects from it as `x`.
PASSED = {
    "Project(1)": "[x]",
    "Project.all().first()": "[x]",
    "Project.byName('a').first()": "[x]",
    "Task(1).project": "[x]",
    "Task(1)": "[x.project]",
    "({ project: Project(1) })": "[x.project]",
    "Project.all().toArray()": "x",
    "Task.all().toArray()": "x.map(.project)",
    "Project.all()": "x",
    "Project.byName('a')": "x",
    "Task.all()": "x.map(.project)",
    "Project.all().paginate(50)": "x.data",
    "let p = Project(1); () => p": "[x()]",
}
CHECKS = (MINE, "(.isMine)", "(p => ownerOf(p) == Query.identity().id)")
# Ways to learn that a secret exists.
SECRET_READS = (
    "Secret(1)?.text == 'gold'",
    "Secret.all().count() == 1",
    "Secret.byText('gold').count() == 1",
    "Secret.where(.text == 'gold').first() != null",
    "Secret.all().sum(.grams) == 5",
)
FORMS = list(enumerate(product(PASSED.items(), CHECKS)))
SCHEMA = f"""
collection User {{}}
collection Task {{ history_days 1 }}
collection Secret {{ index byText {{ terms [.text] }} }}
collection Project {{
  history_days 1
  compute isMine = {MINE}
  index byName {{ terms [.name]\n values [.owner] }}
  index byOwner {{ terms [.owner] }}
}}
@role(server) function guarded(p) {{ p.name }}
@role(server) function annotate(p) {{
  if (p.owner != Query.identity()) abort("not yours")
  p.update({{ note: "changed" }}).id
}}
@role(server) function secretAt(p, time) {{ if (p.isMine) at (time) {{ Secret(1)?.text }} }}
@role(server) function secretsAt(p, time) {{ if (p.isMine) at (time) {{ Secret.all().count() }} }}
@role(reader) function secretText() {{ Secret(1)?.text }}
@role(reader) function nestedAt(p, time) {{ if (p.isMine) at (time) {{ secretText() }} }}
@role(server) function serverText() {{ Secret(1)?.text }}
@role(reader) function serverAt(p, time) {{ if (p.isMine) at (time) {{ serverText() }} }}
@role(server) function nameOf(p) {{ p.name }}
@role(server) function formerOwner(time) {{ ownerOf(at (time) {{ Project(1) }}) }}
@role(admin) function ownerOf(p) {{ p.owner.id }}
function plainOwner(p) {{ p.owner.id }}
FUNCTIONS
role reader {{
  privileges Secret {{ read\n history_read }}
  privileges Project {{ read\n history_read }}
  privileges secretText {{ call }}
  privileges serverText {{ call }}
}}
role user {{
  membership User
  privileges User {{ read\n history_read }}
  privileges Task {{ read\n history_read }}
  privileges Project {{ read\n history_read HISTORY }}
  privileges guarded {{ call {{ predicate {MINE} }} }}
  CALLS
}}
"""
DATA = """
  let ada = User.create({ id: 1 })
  User.create({ id: 2 })
  Array.sequence(1, 13).forEach(id =>
    Task.create({ id: id, project: Project.create({ id: id, name: "a", owner: ada }) }))
"""


class Store(EngineStore):
    """A database whose projects passed from Ada to Bob after `then`."""

    def __init__(self, history: str) -> None:
        super().__init__(typechecked=False)
        functions = []
        names = ["annotate", "nameOf", "formerOwner", "plainOwner", "secretAt", "secretsAt"]
        names += ["nestedAt", "serverAt"]
        for number, ((_, projects), check) in FORMS:
            owns = f"!{projects}.where({check}).isEmpty()"
            functions += [
                f"@role(server) function inBody{number}(x) {{ if ({owns}) Secret(1).text }}",
                f"@role(server) function inRole{number}(x) {{ Secret(1).text }}",
                (
                    f"role caller{number} {{ membership User\n"
                    f"  privileges inRole{number} {{ call {{ predicate (x => {owns}) }} }} }}"
                ),
            ]
            names.append(f"inBody{number}")
        for number, read in enumerate(SECRET_READS):
            functions.append(
                f"@role(server) function inPresent{number}(p) {{"
                f" p.isMine && (at (Time.now()) {{ {read} }}) }}"
            )
            names.append(f"inPresent{number}")
        text = SCHEMA.replace("FUNCTIONS", "\n".join(functions)).replace("HISTORY", history)
        text = text.replace("CALLS", "\n".join(f"privileges {name} {{ call }}" for name in names))
        pushed = self.schema(SchemaRequest("update", (("main.fsl", text),)))
        assert pushed["status"] == 200, pushed
        self.data(DATA)
        self.then = f'Time.epoch({self.now_us}, "microseconds")'
        self.data(
            "Project.all().forEach(.update({ owner: User(2) }))\n"
            "Secret.create({ id: 1, text: 'gold', grams: 5 }).id"
        )


@pytest.fixture(scope="module", params=["", f"{{ predicate {MINE} }}"], ids=["all", "own"])
def store(request) -> Store:
    return Store(request.param)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("place", ["inBody", "inRole"])
def test_only_the_current_owner_gets_current_data(store, place):
    for number, ((argument, _), _) in FORMS:
        call = f"{place}{number}"
        assert store.data(f"{call}({{ {argument} }})", BOB) == "gold", (argument, number)
        for text in (
            f"{call}({{ {argument} }})",
            f"{call}(at ({store.then}) {{ {argument} }})",
            f"at ({store.then}) {{ {call}({{ {argument} }}) }}",
        ):
            assert "gold" not in str(store.query(text, ADA)), text


@pytest.mark.parametrize("number", range(len(SECRET_READS)))
def test_call_in_the_past_does_not_reach_the_present(store, number):
    call = f"inPresent{number}(Project(1))"

    assert store.data(call, BOB) is True
    assert store.data(f"at ({store.then}) {{ {call} }}", ADA) is False


@pytest.mark.parametrize(
    ("function", "shown", "hidden"),
    [
        ("secretAt", "gold", None),
        ("secretsAt", 1, 0),
        ("nestedAt", "gold", None),
        ("serverAt", "gold", None),
    ],
)
def test_call_in_the_past_does_not_reach_a_later_time_through_at(store, function, shown, hidden):
    call = f'{function}(Project(1), Time.epoch({store.now_us}, "microseconds"))'

    assert store.data(call, BOB) == shown
    assert store.data(f"at ({store.then}) {{ {call} }}", ADA) == hidden


def test_former_owner_cannot_write_through_a_function(store):
    response = store.query(f"annotate(at ({store.then}) {{ Project(1) }})", ADA)

    assert response["data"]["code"] == "permission_denied"
    assert "Call the function inside `at`" in response["data"]["message"]
    assert store.error(f"at ({store.then}) {{ annotate(Project(1)) }}", ADA) == "invalid_write"
    assert store.data("Project(1).note") is None


@pytest.mark.parametrize(
    ("text", "who", "expected"),
    [
        ("at (THEN) { guarded(Project(1)) }", ADA, "a"),
        ("at (THEN) { nameOf(Project(1)) }", ADA, "a"),
        ("plainOwner(at (THEN) { Project(1) })", ADA, "1"),
        ("formerOwner(THEN)", BOB, "1"),
        ("ownerOf(at (THEN) { Project(1) })", "server", "1"),
    ],
)
def test_past_is_read_by_code_that_runs_at_that_time_or_has_chosen_it(store, text, who, expected):
    assert store.data(text.replace("THEN", store.then), who) == expected
