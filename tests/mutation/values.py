"""Mutations of the operators and of the built-ins for values, which their laws must detect."""

from mutation.model import Mutation

LAWS = "tests/unit/faunadb/fql/laws"
ARITHMETIC = "fql/runtime/arithmetic.py"
COMPARISON = "fql/runtime/comparison.py"
COLUMNS = "fql/executor/column_functions.py"
DURATIONS = "fql/stdlib/durations.py"
JAVA = "fql/stdlib/regex/java.py"
NUMERIC = "fql/stdlib/numeric.py"
OPERANDS = "fql/optimizer/operands.py"
REGEX = "fql/stdlib/regex/__init__.py"
STRINGS = "fql/stdlib/strings.py"


def _law(subject: str, name: str) -> str:
    return f"{LAWS}/test_{subject}.py::test_result_equals_that_of_the_model[{name}]"


_RELATIONS = "[a == b, a != b, a < b, a <= b, a > b, a >= b]"
_FILTER = f"{LAWS}/test_comparisons.py::test_filter_with_an_index_compares_numbers_like_the_model"
_LIMITS = f"{LAWS}/test_times.py::test_error_names_the_limit_that_was_exceeded"
_PENDING = f"{LAWS}/test_times.py::test_error_explains_that_the_commit_time_is_not_known_yet"
_DIALECT = _law("regular_expressions", "str: b.matchIndexes(a)")

MUTATIONS = (
    Mutation(
        name="rounding uses the binary digits of a Double",
        file=NUMERIC,
        old="shortest_decimal(x).quantize",
        new="Decimal(x).quantize",
        test=_law("numbers", "int: Math.trunc(a, b)"),
    ),
    Mutation(
        name="negative half is rounded toward zero",
        file=NUMERIC,
        old="precision, ROUND_HALF_UP)",
        new='precision, ROUND_HALF_UP if x > 0 else "ROUND_HALF_DOWN")',
        test=_law("numbers", "int: Math.round(a, b)"),
    ),
    Mutation(
        name="small amount is rounded to negative zero",
        file=NUMERIC,
        old="float(rounded) or 0.0",
        new="float(rounded)",
        test=_law("numbers", "int: Math.round(a, b)"),
    ),
    Mutation(
        name="sign of NaN is a number",
        file=NUMERIC,
        old="x if math.isnan(x) else (x > 0)",
        new="1 if math.isnan(x) else (x > 0)",
        test=_law("numbers", "int: Math.sign(a)"),
    ),
    Mutation(
        name="negative zero has no square root",
        file=NUMERIC,
        old="if value < 0.0:",
        new="if math.copysign(1, value) < 0:",
        test=_law("numbers", "int: Math.sqrt(a)"),
    ),
    Mutation(
        name="partial sum of integers is rounded",
        file=NUMERIC,
        old="total += value",
        new="total = narrow(total + value) if type(total + value) is int else total + value",
        test=_law("numbers", "list: Math.sum(a)"),
    ),
    Mutation(
        name="mean of integers is truncated",
        file=NUMERIC,
        old="total / count if count",
        new="total // count if count",
        test=_law("numbers", "list: Math.mean(a.toSet())"),
    ),
    Mutation(
        name="negation of the lowest Long overflows",
        file=ARITHMETIC,
        old="as_long(-int(value))",
        new="as_long(min(-int(value), LONG_MAX))",
        test=_law("numbers", "int: -a"),
    ),
    Mutation(
        name="quotient of the lowest Long overflows",
        file=ARITHMETIC,
        old="return narrow(quotient if",
        new="return min(LONG_MAX, quotient if",
        test=_law("numbers", "int: a / b"),
    ),
    Mutation(
        name="bitwise operator accepts a huge Double",
        file=ARITHMETIC,
        old="if not LONG_MIN <= value <= LONG_MAX:",
        new="if not math.isfinite(value):",
        test=_law("numbers", "int: ~a"),
    ),
    Mutation(
        name="sum in a batch ignores an overflow",
        file=COLUMNS,
        old="if min(results) >= INT_MIN and max(results) <= INT_MAX:",
        new="if results:",
        test=_law("numbers", "int: a + b"),
    ),
    Mutation(
        name="batch orders NaN like Python",
        file=COLUMNS,
        old="if float in kinds and any(",
        new="if False and any(",
        test=_law("comparisons", f"int: {_RELATIONS}"),
    ),
    Mutation(
        name="large integer equals its nearest Double",
        file=COMPARISON,
        old="return bool(x == y) or",
        new="return float(x) == float(y) or",
        test=_law("comparisons", f"int: {_RELATIONS}"),
    ),
    Mutation(
        name="zeros of different sign differ",
        file=COMPARISON,
        old="return bool(x == y) or",
        new="return (x == y and math.copysign(1, x) == math.copysign(1, y)) or",
        test=_law("comparisons", f"int: {_RELATIONS}"),
    ),
    Mutation(
        name="negative zero in an array is less than zero",
        file=COMPARISON,
        old="0 if type(value) is float and not value else value",
        new="value",
        test=_law("comparisons", "NoneType: a < b"),
    ),
    Mutation(
        name="array is less than an equal one",
        file=COMPARISON,
        old="comparison_key(rt, right))",
        new="comparison_key(rt, right)) or -1",
        test=_law("comparisons", "NoneType: a >= b"),
    ),
    Mutation(
        name="comparison of documents ignores their collection",
        file=COMPARISON,
        old="(rank, value.coll, value.id,",
        new="(rank, value.id,",
        test=f"{LAWS}/test_comparisons.py::test_documents_compare_as_they_are_sorted",
    ),
    Mutation(
        name="UUIDs are sorted as signed numbers",
        file=COMPARISON,
        old="(rank, value.raw)",
        new="(rank, int.from_bytes(value.raw, signed=True))",
        test=f"{LAWS}/test_comparisons.py::test_uuids_compare_like_their_text",
    ),
    Mutation(
        name="array does not include its NaN",
        file=COMPARISON,
        old=" or (math.isnan(x) and math.isnan(y))",
        new="",
        test=_law("arrays", "list: a.includes(b)"),
    ),
    Mutation(
        name="ID differs from its number",
        file=COMPARISON,
        old="if type(left) in _NUMERIC and type(right) in _NUMERIC:",
        new="if type(left) in _NUMBERS and type(right) in _NUMBERS:",
        test=_law("comparisons", "int: [[ID(a)].includes(b), [b].includes(ID(a))]"),
    ),
    Mutation(
        name="distinct keeps an integer and its Double",
        file=COMPARISON,
        old="return (float, _number_key(value))",
        new="return (kind, _number_key(value))",
        test=_law("arrays", "list: a.distinct()"),
    ),
    Mutation(
        name="lookup of zero omits negative zero",
        file="model/values.py",
        old="return 0, 0.0, -0.0",
        new="return 0, 0.0",
        test=_FILTER,
    ),
    Mutation(
        name="range from zero omits negative zero",
        file=OPERANDS,
        old="if ends is _NUMBER_RANGE and not bound:",
        new="if False:",
        test=_FILTER,
    ),
    Mutation(
        name="empty separator leaves an empty part",
        file=STRINGS,
        old="else list(this)",
        new='else [*this, ""]',
        test=_law("strings", "str: a.split(b)"),
    ),
    Mutation(
        name="empty pattern is never replaced",
        file=STRINGS,
        old="this.replace(pattern, replacement))",
        new="this.replace(pattern, replacement) if pattern else this)",
        test=_law("strings", "str: a.replaceAll(b, c)"),
    ),
    Mutation(
        name="unit after a number is ignored",
        file="model/doubles.py",
        old="text.strip(_CONTROLS_AND_SPACE)",
        new='text.strip(_CONTROLS_AND_SPACE).rstrip("dF")',
        test=_law("strings", "str: a.parseDouble()"),
    ),
    Mutation(
        name="search from a position sees a new start",
        file=REGEX,
        old=".search(this, start or 0)",
        new=".search(this[start:])",
        test=_law("regular_expressions", "str: a.indexOfRegex(b, c)"),
    ),
    Mutation(
        name="replacement skips an empty match",
        file=REGEX,
        old="found.start()], replacement",
        new='found.start()], replacement if found[0] else ""',
        test=_law("regular_expressions", "str: a.replaceAllRegex(b, c)"),
    ),
    Mutation(
        name="empty match splits off an empty part",
        file=REGEX,
        old="start < found.start() < len(this)",
        new="start <= found.start() < len(this)",
        test=_law("regular_expressions", "str: a.splitRegex(b)"),
    ),
    Mutation(
        name="flag for Unix lines is ignored",
        file=JAVA,
        old='["d" in self.flags]',
        new="[0]",
        test=_DIALECT,
    ),
    Mutation(
        name="end of input matches inside a line break",
        file=JAVA,
        old=r"(?<!\r(?=\n))",
        new="",
        test=_DIALECT,
    ),
    Mutation(
        name="empty text has no non-boundary",
        file=JAVA,
        old='f"(?:(?!{self.boundary}))"',
        new='rf"(?:(?!\\A\\Z|{self.boundary}))"',
        test=_DIALECT,
    ),
    Mutation(
        name="escaped surrogates are not paired",
        file=JAVA,
        old="if pair := _SURROGATE_PAIR.match(self.pattern, self.at):",
        new="if pair := None:",
        test=_DIALECT,
    ),
    Mutation(
        name="separators count as whitespace",
        file=JAVA,
        old=' and not "\\x1c" <= char <= "\\x1f"',
        new="",
        test=_DIALECT,
    ),
    Mutation(
        name="time accepts a day that its month lacks",
        file="model/times.py",
        old="day <= month_days(year, month):",
        new="day <= 31:",
        test=_law("times", 'str: Time.fromString(a + "T12:00:00Z")'),
    ),
    Mutation(
        name="milliseconds of a distant time overflow",
        file="fql/stdlib/temporal.py",
        old="narrow(this.nanos // 1_000_000)",
        new="(this.nanos // 1_000_000 + 2**63) % 2**64 - 2**63",
        test=_law("times", "Time: a.toMillis()"),
    ),
    Mutation(
        name="amount of time uses the binary digits of a Double",
        file=DURATIONS,
        old="shortest_decimal(abs(amount)).as",
        new="abs(amount).as",
        test=_law("times", "int: Time.epoch(a, b)"),
    ),
    Mutation(
        name="fraction of a day is dropped",
        file=DURATIONS,
        old="factor + denominator) //",
        new="factor) //",
        test=_law("times", "Date: a.add(b, c)"),
    ),
    Mutation(
        name="date overflow names the other limit",
        file=DURATIONS,
        old="if days > 0 else",
        new="if days < 0 else",
        test=_LIMITS,
    ),
    Mutation(
        name="negative year has three digits",
        file="fql/stdlib/formatting.py",
        old='f"{year:05}"',
        new='f"{year:04}"',
        test=_law("times", "Date: a.format(b)"),
    ),
    Mutation(
        name="method of a pending time is merely unknown",
        file="fql/executor/member_access.py",
        old="if kind is TransactionTime and",
        new="if False and",
        test=_PENDING,
    ),
    Mutation(
        name="unknown method is blamed on a null",
        file="fql/compiler/lower.py",
        old="raise with_site(error, name_site)",
        new="raise with_site(with_null_origin(error, receiver.nulls), name_site)",
        test=_PENDING,
    ),
    Mutation(
        name="null field has no path",
        file="fql/stdlib/objects.py",
        old="or part not in value:",
        new="or value.get(part) is None:",
        test=_law("objects", "dict: Object.hasPath(a, b)"),
    ),
    Mutation(
        name="object with a tag as a key is not escaped",
        file="fql/wire/tagged.py",
        old='{"@object": encoded} if _has_tag(fields) else encoded',
        new="encoded",
        test=f"{LAWS}/test_encodings.py::test_value_survives_the_tagged_format",
    ),
    Mutation(
        name="new overload has no law",
        file=STRINGS,
        old='"splitAt", "(index: Int) => [String, String]"',
        new='"splitAt", "(index: Int) => [String, String]", "() => String"',
        test=f"{LAWS}/test_value_coverage.py::test_every_built_in_for_values_has_a_law",
    ),
)
