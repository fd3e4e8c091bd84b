"""Random programs of the language, made from the registry of its functions, and what runs them.

PYTHONPATH=database:tests python -m fuzz.fql_programs --seeds 1000 [--first SEED]
"""

from fuzz.fql_programs.scenario import Broken, play, push

__all__ = ["Broken", "play", "push"]
