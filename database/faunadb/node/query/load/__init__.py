"""The evaluation of the steps that load a database (`model/loads.py`), which runs in a worker.

steps.py         the life cycle of a load
pairs.py         the check of the keys and the encoding of its pairs
definitions.py   the checks of the definitions among them
publication.py   the definitions that make a loaded database reachable
"""
