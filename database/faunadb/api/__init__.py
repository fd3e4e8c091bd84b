"""The HTTP APIs of a member: the Fauna v10 client protocol and the admin API.

`routes` dispatches client requests to the handlers in `endpoints`. `transport` implements HTTP/1.1
and HTTP/2, and `auth` extracts credentials from a request.
"""
