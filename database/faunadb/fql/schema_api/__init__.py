"""The logic of the `/schema/1` endpoints: pushing, staging, validating and comparing FSL files."""
