"""What every artifact is made from."""

from dataclasses import dataclass
from pathlib import Path

DEBIAN_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}


@dataclass(frozen=True)
class Inputs:
    """The arguments of each artifact's `build` and `check`. All paths are absolute and exist."""

    root: Path
    """The workspace."""
    program: Path
    """The stripped program `tidewater`, built with the feature `manuals`. Every user can run it."""
    version: str
    """The version of the program, such as `0.1.2`."""
    architecture: str
    """`x86_64` or `aarch64`."""
    output: Path
    """The directory of finished artifacts. `check` finds there what `build` wrote."""
    work: Path
    """An empty temporary directory, which every user can enter. Each call of `build` or `check` gets its own."""
    short: bool
    """Whether this is the run of CI: the program is a debug build, so compress little and skip slow checks."""

    @property
    def debian_architecture(self) -> str:
        """`amd64` or `arm64`, which are also the names that OCI uses."""
        return DEBIAN_ARCHITECTURES[self.architecture]
