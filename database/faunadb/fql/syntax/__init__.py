"""The FQL lexer, parser, syntax tree, name resolution and syntax error reporting."""
