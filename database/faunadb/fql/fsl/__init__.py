"""The Fauna Schema Language (FSL): parser, syntax tree, printer and conversion to definitions."""
