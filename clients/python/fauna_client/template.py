"""Query templates, such as `fql("Users.byEmail(${email}).first()", email=address)`.

A placeholder takes a value or another template. A value is sent separately from the query text,
which prevents injection. A template is inserted as FQL. Write `$${` for a literal `${`.
"""

import re
from dataclasses import dataclass
from typing import Any, Generic

from fauna_client.values import T_co
from fauna_client.values.serialization import Serializable

_PLACEHOLDER = re.compile(r"\$\$\{|\$\{([A-Za-z_][A-Za-z0-9_]*)\}")


@dataclass(frozen=True)
class Template(Serializable, Generic[T_co]):
    """A query made of FQL text, values and nested templates. Create one with `fql`.

    The type argument is the type of the result. It is not checked at run time.
    """

    pieces: tuple[Any, ...]  # str is text; a 1-tuple holds a value; Template is inlined


def fql(text: str, /, **values: Any) -> Template:
    """Bind the `${name}` placeholders in `text` to `values`.

    Raises `ValueError` if a placeholder has no value or a value has no placeholder.
    """
    pieces: list[Any] = []
    used: set[str] = set()
    literal = ""
    end = 0
    for placeholder in _PLACEHOLDER.finditer(text):
        literal += text[end : placeholder.start()]
        end = placeholder.end()
        name = placeholder[1]
        if name is None:
            literal += "${"
            continue
        if name not in values:
            raise ValueError(f"no value was passed for the placeholder ${{{name}}}")
        used.add(name)
        value = values[name]
        pieces += [literal, value if isinstance(value, Template) else (value,)]
        literal = ""
    if unused := sorted(values.keys() - used):
        raise ValueError(f"the query has no placeholder for: {', '.join(unused)}")
    pieces.append(literal + text[end:])
    return Template(tuple(piece for piece in pieces if piece != ""))
