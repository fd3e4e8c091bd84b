"""The endpoints of the client port. `api/routes.py` maps each path to one of them."""
