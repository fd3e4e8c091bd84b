"""The FQL lexer, parser, syntax tree, scope analysis and error rendering."""
