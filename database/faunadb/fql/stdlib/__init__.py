"""Everything that the language brings: importing this registers it.

Trap: a function exists once its module is imported; `compile` imports this one.
"""

from faunadb.fql.stdlib import (
    arrays,
    documents,
    events,
    numeric,
    objects,
    regex,
    schema,
    sets,
    strings,
    temporal,
)

STANDARD_LIBRARY = (
    strings,
    arrays,
    sets,
    objects,
    numeric,
    temporal,
    documents,
    schema,
    regex,
    events,
)
