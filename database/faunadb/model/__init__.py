"""The data model shared by FQL and the store: values, schema definitions and their encoding."""
