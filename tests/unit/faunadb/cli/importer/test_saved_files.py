"""Tables as people and their programs save them, compared with the values that were saved."""

import csv
import io
import json
import random
from dataclasses import dataclass
from datetime import date, datetime, timedelta
from decimal import Decimal

import pytest

from faunadb.cli.importer.sources import tables
from faunadb.cli.importer.sources.files import SourceFile
from faunadb.fql.schema_api.endpoints import SchemaRequest
from support.importing import tagged, write_export

NAMES = ["Wałęsa", "Müller, Jo", "a;b", 'say "hi"', "it's 'x','y'", "two\nlines", "a|b", "x\ty"]
TYPES = {"units": "Int", "price": "Double", "added": "Date", "seen": "Time", "open": "Boolean"}
DECLARED = "name: String; zip: String; " + "; ".join(f"{k}: {v}?" for k, v in TYPES.items())


@dataclass(frozen=True)
class Locale:
    delimiters: str
    decimal: str
    thousands: str
    day: str
    time: str = "%H:%M:%S"
    booleans: tuple[str, str] = ("FALSE", "TRUE")

    def text(self, value):
        match value:
            case None:
                return ""
            case bool():
                return self.booleans[value]
            case int() | Decimal():
                marks = {",": self.thousands, ".": self.decimal}
                return f"{value:,}".translate(str.maketrans(marks))
            case datetime():
                return value.strftime(f"{self.day} {self.time}")
            case date():
                return value.strftime(self.day)
        return value


LOCALES = {
    "plain": Locale(",;\t|", ".", "", "%Y-%m-%d", booleans=("false", "true")),
    "American": Locale(",\t", ".", ",", "%m/%d/%Y", "%I:%M:%S %p"),
    "British": Locale(",", ".", ",", "%d %b %Y"),
    "German": Locale(";\t", ",", ".", "%d.%m.%Y", booleans=("FALSCH", "WAHR")),
    "French": Locale(";,", ",", "\N{NARROW NO-BREAK SPACE}", "%d/%m/%Y", booleans=("FAUX", "VRAI")),
    "Swiss": Locale(";", ".", "'", "%d.%m.%Y"),
}


def random_rows(numbers):
    """The first row shows the notation, as some row of nearly every real table does."""
    rows = []
    for number in range(numbers.randrange(2, 6)):
        seen = datetime(2026, 1, 25) + timedelta(seconds=number and numbers.randrange(10**8))  # noqa: DTZ001
        row = {
            "name": numbers.choice(NAMES),
            "units": numbers.choice([12, 1500, -1234567, 0]) if number else 12,
            "price": Decimal(numbers.randrange(-(10**6), 10**6)).scaleb(-2),
            "added": seen.date(),
            "seen": seen,
            "open": number % 2 == 0,
            "zip": f"{number * 20011:05}",
        }
        rows.append(row | ({numbers.choice([*TYPES]): None} if number > 1 else {}))
    return rows


def as_tagged(value):
    match value:
        case bool() | str():
            return value
        case int():
            return {"@int": str(value)}
        case Decimal():
            return {"@double": str(float(value))}
        case datetime():
            return {"@time": f"{value.isoformat()}Z"}
    return {"@date": value.isoformat()}


def saved_csv(rows, locale, numbers):
    delimiter = numbers.choice(locale.delimiters)
    empty = [""] * len(rows[0])
    titles = [[], [], [["Stock, March", *empty[1:]]], [["Stock"], []], [["# Source: shop"]]]
    above = numbers.choice([*titles, [["Saved", "2026-01-01", *empty[2:]], empty]])
    table = [*above, [*rows[0]]]
    for row in rows:
        table += [[*map(locale.text, row.values())], *numbers.choice([[], [], [empty], [[]]])]
    padding = numbers.choice([[], [""]])
    text = io.StringIO(newline="")
    text.write(numbers.choice(["", "", f"sep={delimiter}\r\n"]))
    quoting = numbers.choice([csv.QUOTE_MINIMAL, csv.QUOTE_ALL])
    writer = csv.writer(text, delimiter=delimiter, quoting=quoting)
    writer.writerows(cells and cells + padding for cells in table)
    return text.getvalue().encode(numbers.choice(["utf-8", "utf-8-sig", "utf-16"]))


def declare(importer, fields):
    schema = f"collection B {{}}\ncollection A {{ {fields} }}"
    response = importer.store.schema(SchemaRequest("update", (("main.fsl", schema),)))
    assert 200 == response["status"], response


def load(importer, content, *arguments, name="a.csv", status=0):
    path = importer.folder / name
    path.write_bytes(content if isinstance(content, bytes) else content.encode())
    return importer.run(path, "--collection", "A", *arguments, status=status)


def documents(importer, form="simple"):
    return importer.store.query("A.all().map(.data).toArray()", form=form)["data"]


@pytest.mark.sampled(4)
@pytest.mark.parametrize("seed", range(4))
@pytest.mark.parametrize("typing", ["guess", "schema", "option", "JSON with a schema"])
@pytest.mark.parametrize("locale", LOCALES)
def test_saved_table_gives_the_values_that_were_saved(importer, locale, typing, seed):
    numbers = random.Random(f"{locale} {typing} {seed}")
    rows = random_rows(numbers)
    options = [f"--type={name}={kind}" for name, kind in TYPES.items()] * (typing == "option")
    if "schema" in typing:
        declare(importer, DECLARED)

    if "JSON" in typing:
        texts = [{name: LOCALES[locale].text(each) for name, each in row.items()} for row in rows]
        load(importer, json.dumps(texts), name=numbers.choice(["a.json", "a.jsonl"]))
    else:
        content = saved_csv(rows, LOCALES[locale], numbers)
        load(importer, content, *options, name=numbers.choice(["a.csv", "a.txt"]))

    expected = [{k: as_tagged(v) for k, v in row.items() if v is not None} for row in rows]
    assert expected == documents(importer, "tagged")


REFERENCE = {"@ref": {"id": "7", "coll": {"@mod": "B"}, "exists": False, "cause": "not found"}}
# The type, the value as JSON, and the tagged result or a part of the reason for its rejection
CONVERSIONS = [
    ("Int", "1500.0", {"@int": "1500"}),
    ("Int", '" 12 "', {"@int": "12"}),
    ("Int", "1e5", {"@int": "100000"}),
    ("Int", "12.5", "not a whole number"),
    ("Int", "2147483648", "out of range"),
    ("Int", '"n/a"', None),
    ("Long", "9007199254740993.0", {"@long": "9007199254740993"}),
    ("Long", "8.90141E+17", "cut off its digits"),
    ("Number", "4.00638E+12", "cut off its digits"),
    ("Number", "4.006381333931E+12", {"@double": "4.006381333931E12"}),
    ("Double", "4.00638E+12", {"@double": "4.00638E12"}),
    ("Double", "3", {"@double": "3.0"}),
    ("Double", '"-inf"', {"@double": "-Infinity"}),
    ("Double", "9007199254740993", "would round it"),
    ("Number", '"1,23,456"', {"@int": "123456"}),
    ("Number", '"5d"', "Remove units"),
    ("Number", '"NaN"', None),
    ("String", "1.10", ["1.10"]),
    ("String", "89014103211118510721", ["89014103211118510721"]),
    ("Boolean", "0", False),
    ("Boolean", '"maybe"', "Write true or false"),
    ("Date", '"25.11.2026"', {"@date": "2026-11-25"}),
    ("Date", '"2026-11-25 09:30"', "time of day"),
    ("Date", "46351", "day number of a spreadsheet"),
    ("Time", '"2026-02-30T00:00:00Z"', "valid date"),
    ("Time", '"11/25/2026 12:05 AM"', {"@time": "2026-11-25T00:05:00Z"}),
    ("Ref<B>", "7", REFERENCE),
    ("Ref<B>", '"7"', REFERENCE),
    ("Ref<B>", "7.0", REFERENCE),
    ("Ref<B>", '"Ada"', "ID of its document"),
]


@pytest.mark.sampled(4)
@pytest.mark.parametrize("is_declared", [True, False])
@pytest.mark.parametrize("name", ["a.csv", "a.jsonl"])
def test_conversion_depends_neither_on_the_format_nor_on_the_source_of_the_type(
    importer, name, is_declared
):
    types = {f"f{n}": kind for n, (kind, _, _) in enumerate(CONVERSIONS)}
    declare(importer, "".join(f"{field}: {kind}?\n" for field, kind in types.items()) * is_declared)
    options = [f"--type={field}={kind}" for field, kind in types.items()] * (not is_declared)
    lines = [f'{{"id": {n}, "f{n}": {text}}}' for n, (_, text, _) in enumerate(CONVERSIONS)]
    if name == "a.csv":
        lines = [",".join(["id", *types])]
        for n, (_, text, _) in enumerate(CONVERSIONS):
            lines.append(f"{n},{',' * n}{text}{',' * (len(types) - n - 1)}")

    load(importer, "\n".join(lines), *options, name=name, status=3)

    reasons = [each["reason"] for each in importer.rejects()]
    for n, (kind, text, expected) in enumerate(CONVERSIONS):
        if isinstance(expected, str):
            reason = reasons.pop(0)
            assert f"`.f{n}`: '{text.strip(chr(34))}' cannot be converted to {kind}." in reason
            assert expected in reason
        else:
            found = importer.store.query(f"A({n})!.f{n}", form="tagged")["data"]
            assert (expected[0] if isinstance(expected, list) else expected) == found, (kind, text)
    assert [] == reasons


@pytest.mark.parametrize("name", ["a.csv", "a.json"])
def test_declared_types_reach_into_arrays_and_objects(importer, name):
    declare(importer, "to: Array<Ref<B>>; box: { n: Int, day: Date? }; one: Ref<B>; v: 1 | 'a'")
    row = {"to": [7, "7"], "box": {"n": 2.0, "day": ""}, "one": {"id": "7", "coll": "B"}, "v": "1"}
    text = io.StringIO()
    csv.writer(text).writerows([row, [*map(json.dumps, [*row.values()][:3]), "1"]])

    load(importer, text.getvalue() if name == "a.csv" else json.dumps(row), name=name)

    expected = {"to": [REFERENCE] * 2, "box": {"n": {"@int": "2"}}, "one": REFERENCE}
    assert [expected | {"v": {"@int": "1"}}] == documents(importer, "tagged")


def test_reference_to_another_collection_is_not_redirected(importer):
    declare(importer, "to: Ref<B>")

    load(importer, '{"to": {"id": "7", "coll": "A"}}', name="a.json", status=3)

    assert [] == documents(importer)


def test_schema_converts_a_mongodb_export_but_not_a_fauna_export(importer, folder):
    declare(importer, "_id: Any; to: Ref<B>?; n: Int")
    (importer.folder / "B.json").write_text('{"_id": "ada", "name": "Ada"}')
    importer.run(importer.folder / "B.json")

    load(importer, '{"_id": 1, "to": "ada", "n": "5"}\n{"_id": 2, "n": "x"}', name="a.json")
    importer.run(write_export(folder, {"A": [tagged("A", 3, n="5")]}))

    assert "Ada" == importer.store.data("A(1)!.to!.name")
    assert [5, "x", "5"] == [each["n"] for each in documents(importer)]


@pytest.mark.sampled(4)
@pytest.mark.parametrize(
    ("text", "cell", "option", "expected"),
    [
        ("k;v\na;1.500\nb;12", "1.500", "--decimal=,", [1500, 12]),
        ("k;v\na;1.500\nb;2.125", "1.500", "--decimal=.", [1.5, 2.125]),
        ("k,v\na,1.500\nb,12", "1.500", "--decimal=,", [1500, 12]),
        ("k;v\n1.2;1.500\n1.3;12", "1.500", "--decimal=,", [1500, 12]),
        ('k,v\n"1,2",1.250', "1.250", "--decimal=.", [1.25]),
        ('k,v\na,"1,500"', "1,500", "--decimal=.", [1500]),
        ("k,v\na,01/02/2024", "01/02/2024", "--date-order=mdy", ["2024-01-02"]),
        ("k,v\na,01/02/2024", "01/02/2024", "--time-format=%d/%m/%Y", ["2024-02-01"]),
        ("k;v\na;25.11.69", "25.11.69", "--date-order=dmy", ["1969-11-25"]),
        ("k,v\na,26/11/25", "26/11/25", "--date-order=ymd", ["2026-11-25"]),
        ("Stock,\nk,v\na,b", "Stock", "--header-line=2", ["b"]),
        ("x,,y,\nj,k,l,v\n1,2,3,4", "x, y", "--header-line=2", [4]),
        ("v\n1,5\n2,5", "1, 5", "--delimiter=;", [1.5, 2.5]),
        ("v\nCafé".encode("cp1252"), r"\xe9", "--encoding=cp1252", ["Café"]),
        ("k;v\na;Wałęsa".encode("cp1250"), r"Wa\xb3\xeasa", "--encoding=cp1250", ["Wałęsa"]),
    ],
)
def test_ambiguous_file_writes_no_row_until_an_option_decides(
    importer, *, text, cell, option, expected
):
    message = load(importer, text, status=1).stderr

    assert cell in message
    assert option.partition("=")[0].replace("time-format", "date-order") in message
    assert 0 == importer.store.data(
        "Collection.all().flatMap(c => Collection(c.name).all()).count()"
    )
    load(importer, text, option)
    assert expected == [each["v"] for each in documents(importer)]


@pytest.mark.parametrize(
    ("kind", "cells", "option"),
    [
        ("Number", ["1,5", "2.5"], "--decimal"),
        ("Date", ["25/11/2026", "11/25/2026"], "--date-order"),
    ],
)
def test_typed_column_with_two_notations_stops_the_import(importer, kind, cells, option):
    text = "k;v\n" + "\n".join(f"a;{cell}" for cell in cells)

    message = load(importer, text, f"--type=v={kind}", status=1).stderr

    assert f'"{cells[0]}" in line 2' in message
    assert f'"{cells[1]}" in line 3' in message
    assert option in message


@pytest.mark.sampled(4)
@pytest.mark.parametrize(
    ("cells", "quoted"),
    [
        (["1.5", "2", "#DIV/0!"], "#DIV/0!"),
        (["2026-01-01", "2026-01-02", "soon"], "soon"),
        (["$5", "$6.50"], "$5"),
        (["19,50 EUR", "1 200,00 EUR"], "19,50 EUR"),
        (["19,50 zł", "5 zł"], "19,50 zł"),
        (["CHF 1'234.50"], "CHF 1'234.50"),
        (["R$ 5,00"], "R$ 5,00"),
        (["₹1,23,456", "-₹5"], "₹1,23,456"),
        (["(1,234.50)", "($5.00)"], "(1,234.50)"),
        (["12 kg", "1.5kg"], "12 kg"),
        (["['a', 'b']", "[]"], "['a', 'b']"),
        (["[True, None]"], "[True, None]"),
        (["('a', 'b')"], "('a', 'b')"),
        (["012345678905", "4.00638E+12"], "4.00638E+12"),
        (["1,2", "3,4"], "1,2"),
        (["25/11/2026", "11/25/2026"], "11/25/2026"),
        (["192.168.100.200"], "192.168.100.200"),
        (["601 234 567"], "601 234 567"),
        (["1.10.200"], "1.10.200"),
    ],
)
def test_column_that_may_not_have_a_type_keeps_its_text(importer, cells, quoted):
    text = "k,v\n" + "\n".join(f'0.5,"{cell}"' for cell in cells)

    lines = load(importer, text).stdout.splitlines()

    assert cells == [each["v"] for each in documents(importer)]
    assert [True] == [quoted in line for line in lines if line.startswith("Warning: A.v")]


def test_ordinary_text_gets_no_warning(importer):
    cells = ["12 Main Street", "12B", "ISO 9001", "A4", "[draft]", "(none)", "(030) 1234", "3 men?"]
    names = [f"c{n}" for n in range(len(cells))]

    assert "Warning" not in load(importer, f"{','.join(names)}\n{','.join(cells)}").stdout


@pytest.mark.parametrize("cell", ["4,00638E+12", "4.00638E+12", "1E+11", "8.90141032111185E+19"])
def test_number_that_a_spreadsheet_has_shortened_needs_a_type(importer, cell):
    text = f"k;v\na;96385074\nb;{cell}"

    message = load(importer, text, status=1).stderr

    assert f'"{cell}" in line 3' in message
    assert "--type 'A.v=Double'" in message
    load(importer, text, "--type=v=Double")
    assert [96385074, float(cell.replace(",", "."))] == [each["v"] for each in documents(importer)]


def test_shortened_number_in_a_declared_string_is_kept_with_a_warning(importer):
    declare(importer, "v: String")

    assert "cut off its digits" in load(importer, "v\n96385074\n4.00638E+12").stdout
    assert ["96385074", "4.00638E+12"] == [each["v"] for each in documents(importer)]


def test_scientific_numbers_stay_numbers(importer):
    cells = ["1e-05", "1.5e+20", "1e+12", "6.02E+23", "1.2E-05", "1.5E+06", "4.0E12"]

    assert "Warning" not in load(importer, "\n".join(["v", *cells])).stdout
    assert [*map(float, cells)] == [each["v"] for each in documents(importer)]


@pytest.mark.sampled(4)
@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ('"Name, first, last";age\nAda;36', [{"Name, first, last": "Ada", "age": 36}]),
        ("name\nAda\nBob; Cy\nDi", [{"name": "Ada"}, {"name": "Bob; Cy"}, {"name": "Di"}]),
        ('name\n"Doe, Jo"\n""\n', [{"name": "Doe, Jo"}]),
        ("n,tags\n1,a;b\n2,c;d", [{"n": 1, "tags": "a;b"}, {"n": 2, "tags": "c;d"}]),
        ('a, b, c\nx, "y, z", 1', [{"a": "x", "b": "y, z", "c": 1}]),
        ("a,b\n x , y ", [{"a": " x ", "b": " y "}]),
        (",name\nx,y\nz,w", [{"column_1": "x", "name": "y"}, {"column_1": "z", "name": "w"}]),
        ('"net\nprice",n\r1.125,2\r', [{"net price": 1.125, "n": 2}]),
        ("a\nx\0", [{"a": "x\0"}]),
        ("id,n\n7.0,1", [{"n": 1}]),
        ("a,b\n", []),
        ("", []),
    ],
)
def test_layout_is_found(importer, text, expected):
    load(importer, text)

    assert expected == documents(importer)


def test_total_and_repeated_header_are_rejected_at_their_lines(importer, monkeypatch):
    monkeypatch.setattr(tables, "CHUNK_CHARACTERS", 1)

    load(importer, 'Stock\n\nk,n\n"a\nb",1\nk,n\nTotal,2\nTotal,3\n,\n', status=3)

    assert [{"k": "a\nb", "n": 1}, {"k": "Total", "n": 2}] == documents(importer)
    assert [(6, "k,n"), (8, "Total,3")] == [(x["line"], x["text"]) for x in importer.rejects()]


@pytest.mark.slow
def test_delimiter_is_found_whatever_the_cells_contain():
    numbers = random.Random(1)
    for _ in range(200):
        delimiter = numbers.choice(tables.DELIMITERS)
        names = [f"c{n}" for n in range(numbers.randrange(2, 5))]
        cells = ["a", "1,5", "2,25", "x;y", "p|q", "['a','b']", '{"a":"b","c":"d"}', "l\nm, n"]
        rows = [numbers.choices(cells, k=len(names)) for _ in range(numbers.randrange(1, 50))]
        text = io.StringIO()
        csv.writer(text, delimiter=delimiter).writerows([names, *rows])
        data = text.getvalue().encode()
        file = SourceFile("a.csv", len(data), lambda start, end, data=data: data[start:end])

        assert tables.Layout(delimiter, 1, names=tuple(names)) == tables.find_layout(file, "", 0)


def test_late_cell_decides_the_notation_and_a_late_column_is_listed(importer, monkeypatch):
    monkeypatch.setattr(tables, "CHUNK_CHARACTERS", 50)
    monkeypatch.setattr("faunadb.cli.importer.run.RECORDS_MAX", 30)
    text = "n;late\n" + "1.500;\n" * 85 + "2,5;x"

    result = load(importer, text)

    assert [1500] * 85 + [2.5] == sorted((each["n"] for each in documents(importer)), reverse=True)
    assert "Warning" not in result.stdout
    assert [".late", "String", "1", '"x"'] in map(str.split, result.stdout.splitlines())


def test_date_order_does_not_turn_a_version_into_a_date(importer):
    load(importer, "day,version\n01/02/24,1.2.10", "--date-order=dmy")

    assert [{"day": "2024-02-01", "version": "1.2.10"}] == documents(importer)


def test_other_selection_of_rows_from_the_same_file_does_not_duplicate_them(importer):
    load(importer, "a,b\n1,2\n3,4")

    assert "has changed" in load(importer, "a,b\n1,2\n3,4", "--header-line=2", status=1).stderr


@pytest.mark.parametrize(
    ("text", "status", "advice"),
    [
        ('{"n": NaN}', 3, "write null"),
        ('{"n": 1}\r{"n": 2}', 3, "line feed"),
        ("// saved today", 3, "'// saved today'"),
        ('{"n": {"0": 1, "1": 2}}', 0, 'orient="records"'),
    ],
)
def test_usual_mistakes_in_json_get_advice(importer, text, status, advice):
    assert advice in load(importer, text, name="a.jsonl", status=status).output


def test_column_that_differs_from_a_field_in_its_case_is_reported(importer):
    declare(importer, "price: Number?; *: Any")

    assert "Price is not the declared field A.price" in load(importer, "Price\n1").stdout


def test_index_of_pandas_is_explained_if_the_schema_lacks_it(importer):
    declare(importer, "n: Int")

    assert "index=False" in load(importer, ",n\n0,5", status=3).stdout
