"""The `orders` workload of `faunadb workload`, on this database, MongoDB and PostgreSQL.

terminals    the choice of transactions, and the data and invariants of the other two systems
postgresql   one call of a function of `postgresql.sql` for each transaction
mongodb      transactions with bulk writes
measure      the closed loop
"""
