"""The evaluation of the steps that load a database (`model/loads.py`), which runs in a worker.

steps.py         the life cycle of a load, and the check of its pairs
publication.py   the definitions that make a loaded database reachable
"""
