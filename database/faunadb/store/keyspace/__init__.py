"""The layout of keys in the ordered key-value store: encoding, collation, ranges and versions."""
