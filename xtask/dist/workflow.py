"""Checks the release workflow, which cannot run outside GitHub, and the shell scripts of the Debian package."""

from .inputs import Inputs
from .tools import run

CONDA_FULL = ["actionlint", "shellcheck"]


def check(inputs: Inputs) -> None:
    if not inputs.short:
        run("actionlint", *(inputs.root / ".github/workflows").iterdir(), cwd=inputs.root)
        run("shellcheck", "postinst", "prerm", "postrm", cwd=inputs.root / "packaging/debian")
