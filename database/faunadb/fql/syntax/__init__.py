"""The FQL lexer, parser, syntax tree and error rendering."""
