"""The scenario `random`: runs seeds, and prints a short script for each that fails."""

from argparse import Namespace
from collections.abc import Callable
from functools import partial

from ..servers import Lab, Server
from .generator import Generator, choose_features, possible_features
from .script import START, Script, from_text, shrink, to_text
from .snapshot import Difference
from .trials import Differs, Inbound, Outbound, Stopped, Trial, prepare


def run(lab: Lab, options: Namespace) -> None:
    peer, tidewater = lab.quick_pair(options.source)
    if failures := run_seeds(lab, peer, tidewater, options):
        raise SystemExit(f"{failures} runs failed")


def run_seeds(lab: Lab, peer: Server, tidewater: Server, options: Namespace) -> int:
    """Returns the number of failures."""
    prepare(peer, tidewater)
    directions: dict[str, Callable[[], Trial]] = {
        "in": partial(Inbound, lab.program, peer, tidewater),
        "out": partial(Outbound, peer, tidewater),
    }
    failures = 0
    for direction, new_trial in directions.items():
        if options.direction not in (direction, "both"):
            continue
        for seed in range(options.seed, options.seed + (1 if options.script else options.seeds)):
            trial = new_trial()
            if options.script:
                title, play = str(options.script), partial(_replay, trial, from_text(options.script.read_text()))
            else:
                title, play = f"--seed {seed}", partial(_generate, trial, seed, direction == "out", options)
            outcome = _outcome(play)
            print(f"--source {options.source} --direction {direction} {title}: ", end="")
            if isinstance(outcome, Difference):
                failures += 1
                print(f"FAILED\n{outcome.text}", flush=True)
                _print_shrunk(trial.script, outcome, new_trial, options.shrink_seconds)
            else:
                copies = "".join(f"; copied again after {reason}" for reason in trial.stops)
                print(f"{outcome}; {trial.accepted} of {len(trial.script) - 1} steps accepted{copies}", flush=True)
    return failures


def _generate(trial: Trial, seed: int, is_outbound: bool, options: Namespace) -> None:
    possible = possible_features(options.source, is_outbound) - set(options.without)
    features = possible & set(options.features) if options.features else choose_features(seed, possible)
    generator = Generator(seed, options.source, is_outbound, features, trial.send)
    for batch in range(options.batches + 1):
        for _ in range(options.steps):
            generator.step()
        if batch == 0:
            trial.send(START)
        else:
            trial.check()
    trial.finish()
    assert trial.accepted * 3 >= len(trial.script), f"the source rejected most steps of seed {seed}"


def _replay(trial: Trial, script: Script, finishes: bool = True) -> None:
    for step in script:
        trial.send(step)
    trial.check()
    if finishes:
        trial.finish()


def _outcome(play: Callable[[], None]) -> Difference | str:
    try:
        play()
    except Differs as failure:
        return failure.difference
    except Stopped as stop:
        return f"stopped at a documented limit ({stop})"
    return "equal"


def _print_shrunk(script: Script, failure: Difference, new_trial: Callable[[], Trial], seconds: float) -> None:
    latest, finishes = failure, "dump" in failure.kind or failure.kind == "refusal"

    def still_fails(candidate: Script) -> bool:
        nonlocal latest
        outcome = _outcome(partial(_replay, new_trial(), candidate, finishes))
        if isinstance(outcome, Difference) and outcome.kind == failure.kind:
            latest = outcome
            return True
        return False

    text = to_text(shrink(script, failure.hint, still_fails, seconds))
    print(f"\n{text}\n\n{latest.text if latest != failure else ''}", flush=True)
