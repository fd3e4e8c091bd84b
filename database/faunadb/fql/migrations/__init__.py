"""Planning and validation of the `migrations` blocks of collections.

The method is the one that Fauna uses: undo the statements on the submitted schema and compare the
result with the live schema. The error messages and hints are also Fauna's.
"""
