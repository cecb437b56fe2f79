"""The results, as JSON and as Markdown."""

import json
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass, field
from statistics import geometric_mean, median

from .failover import Failover
from .throughput import Cell, Run
from .workloads import TPCC

OURS = "tidewater"


@dataclass(frozen=True)
class Network:
    mechanism: str
    node_round_trip_ms: float
    client_round_trip_ms: float


@dataclass
class Report:
    settings: dict[str, object]
    systems: dict[str, dict[str, object]] = field(default_factory=dict)
    networks: dict[int, Network] = field(default_factory=dict)
    cells: list[Cell] = field(default_factory=list)
    failovers: dict[str, list[Failover]] = field(default_factory=dict)
    checks: list[str] = field(default_factory=list)

    def json(self) -> str:
        document = asdict(self)
        for entry, cell in zip(document["cells"], self.cells, strict=True):
            entry["ratio"] = ratio(cell)
        return json.dumps(document, indent=1) + "\n"

    def markdown(self) -> str:
        lines = [f"* {name}: {_listed(values)}" for name, values in {"Settings": self.settings, **self.systems}.items()]
        for delay_ms, network in self.networks.items():
            lines += self._throughput(delay_ms, network)
        if self.failovers:
            lines += ["", "## Pause in writes after the leader is killed", ""]
            lines += [_row("System", "Seconds", "Acknowledged writes", "Lost"), _row(*["---"] * 4)]
        for name, turns in self.failovers.items():
            pauses = _spread([turn.pause_seconds for turn in turns], 2)
            lines.append(_row(name, pauses, sum(turn.acknowledged for turn in turns), sum(turn.lost for turn in turns)))
        return "\n".join([*lines, "", *(self.checks or ["The data was not checked."])]) + "\n"

    def _throughput(self, delay_ms: int, network: Network) -> Iterator[str]:
        cells = [cell for cell in self.cells if cell.delay_ms == delay_ms]
        loaded = [time for cell in cells for time in cell.loaded_round_trip_ms.values()]
        title = f"Delay of {delay_ms} ms in each direction, by {network.mechanism}" if delay_ms else "No delay"
        yield from ["", f"## {title}", ""]
        yield f"Round trip between nodes: {network.node_round_trip_ms:.2f} ms when idle" + (
            f", {_spread(loaded, 2)} under load." if loaded else "."
        )
        yield f"Round trip of a client: {network.client_round_trip_ms:.2f} ms."
        yield "Commits per second are medians with their range. The ratio is to the faster peer."
        yield from ["", _row("Workload", "Nodes", "Clients", *self.systems, "Ratio")]
        yield _row(*["---"] * (len(self.systems) + 4))
        for cell in cells:
            rates, relative = [_rate(cell.runs[name]) for name in self.systems], ratio(cell)
            yield _row(cell.workload, cell.nodes, cell.clients, *rates, f"{relative:.2f}" if relative else "")
        ratios = [relative for cell in cells if cell.workload != TPCC and (relative := ratio(cell))]
        if ratios:
            yield from ["", f"sysbench: geometric mean {geometric_mean(ratios):.2f}, minimum {min(ratios):.2f}."]


def ratio(cell: Cell) -> float | None:
    """Tidewater's median rate, relative to that of the faster peer."""
    rates = {name: median(run.per_second for run in runs) for name, runs in cell.runs.items()}
    ours = rates.pop(OURS, None)
    return ours / max(rates.values()) if ours and rates else None


def _rate(runs: list[Run]) -> str:
    retries = sum(run.retries for run in runs) / sum(run.committed for run in runs)
    return _spread([run.per_second for run in runs], 0) + (f", {retries:.2g} retries per commit" if retries else "")


def _spread(values: Sequence[float], digits: int) -> str:
    middle = f"{median(values):.{digits}f}"
    return f"{middle} ({min(values):.{digits}f} to {max(values):.{digits}f})" if len(values) > 1 else middle


def _listed(values: dict[str, object]) -> str:
    return "; ".join(f"{name} {value}" for name, value in values.items())


def _row(*cells: object) -> str:
    return f"| {' | '.join(map(str, cells))} |"
