"""Fair sharing of a member between databases and keys, and the request rates of databases.

The rules are explained in `docs/how-to/limit-tenants.md`. These modules perform no I/O.
"""
