"""The operator's clock, which decides when backups and quarantined volumes are deleted."""

from dataclasses import dataclass

from fauna_operator.runtime.clock import HOLD_S, SteadyClock

START = 1_800_000_000.0
YEAR_S = 365 * 86_400.0


@dataclass
class Machine:
    uptime_s: float = 0.0
    error_s: float = 0.0

    def clock(self) -> SteadyClock:
        return SteadyClock(lambda: START + self.uptime_s + self.error_s, lambda: self.uptime_s)


def readings(*states: tuple[float, float]) -> list[float]:
    """Return the clock's error after each state, which is the uptime and the wall clock's error."""
    machine = Machine()
    clock, errors = machine.clock(), []
    for machine.uptime_s, machine.error_s in states:
        errors.append(clock() - START - machine.uptime_s)
    return errors


def test_short_forward_jump_is_ignored() -> None:
    assert [0, 0, 0] == readings((1, YEAR_S), (HOLD_S, YEAR_S), (HOLD_S + 1, 0))


def test_lasting_forward_jump_is_followed() -> None:
    assert [0, YEAR_S] == readings((1, YEAR_S), (HOLD_S + 1, YEAR_S))


def test_each_jump_is_held_for_the_whole_period() -> None:
    assert [0, 0, 0] == readings((1, YEAR_S), (2, 0), (HOLD_S + 1, YEAR_S))
    assert [0, 0] == readings((1, 60), (HOLD_S + 1, YEAR_S))


def test_small_corrections_and_steps_back_are_followed_at_once() -> None:
    assert [5, -YEAR_S] == readings((1, 5), (2, -YEAR_S))
