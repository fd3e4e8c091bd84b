"""The types of the custom resources, from which `make references` generates the CRDs.

The docstring below a field is its description in `kubectl explain` and in the manual, so it is
written for users and names fields as they appear in YAML. `markers.py` has the validation rules.
`admin.py` is not part of the CRDs: it has the requests to the admin API of members.

Note: add a field only together with the code that implements it.
"""
