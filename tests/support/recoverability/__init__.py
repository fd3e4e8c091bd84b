"""A cluster with its operator, archiver and object store, in one process and in virtual time."""
