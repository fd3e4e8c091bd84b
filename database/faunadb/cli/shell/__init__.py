"""The FQL shell behind `faunadb shell` and `kubectl fauna shell`.

    command      the options, and the choice between one query, a script and the prompt
    prompt       the interactive editor, with `completion` and `history`
    session      runs queries and backslash commands, and prints their results
    script       finds the ends of queries, with the real parser
    describe     lists and describes the definitions of the schema
    table        lays out results as tables
    display      colors

Note: `faunadb serve` imports `command`, so that imports the other modules only when it runs.
"""
