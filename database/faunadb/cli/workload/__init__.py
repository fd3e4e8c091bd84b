"""`faunadb workload`, which runs sample applications against a cluster and checks their data.

command.py       the options
run.py           the steps of each command
database.py      the child database and its mark of ownership
generator.py     the closed and the open loop
tallies.py       throughput, latency and errors
application.py   the base class of orders/, teams/ and job_queue/
client.py        requests, retries and live queries
connector.py     the opening of connections
"""

CLIENTS_DEFAULT, IN_FLIGHT_DEFAULT = 8, 1000  # the number of clients without and with a rate
