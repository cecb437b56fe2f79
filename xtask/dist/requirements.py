"""Installs the tools that an artifact's module declares.

A module lists Debian, conda-forge and PyPI packages in the constants `APT`, `CONDA` and `PIP`. Those in `APT_FULL`,
`CONDA_FULL` and `PIP_FULL` are not installed for the short run.
"""

import ast
import importlib
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from .tools import Unavailable, require, run


def install(modules: list[str], directory: Path, *, short: bool) -> None:
    """Installs what is missing, and puts it on the path. conda-forge's programs go to `directory`."""

    def declared(kind: str) -> list[str]:
        names = {kind} if short else {kind, f"{kind}_FULL"}
        return sorted({package for module in modules for package in constants(module, names)})

    install_debian(declared("APT"))
    if packages := declared("PIP"):
        run(sys.executable, "-m", "pip", "install", "--no-compile", *packages)
        importlib.invalidate_caches()
    # CI must run on a machine that has only Rust.
    from_conda = declared("CONDA") if installers() or not short else []
    directories = [Path(sys.executable).parent, *(install_conda(package, directory) for package in from_conda)]
    # Last, so that the libraries and interpreters that come with a conda package do not hide those of the system.
    os.environ["PATH"] = os.pathsep.join([os.environ["PATH"], "/usr/sbin", "/sbin", *map(str, directories)])


def constants(module: str, names: set[str]) -> list[str]:
    """Reads the source, because the module may import what it declares."""
    values: list[str] = []
    for statement in ast.parse(Path(__file__).with_name(f"{module}.py").read_text(encoding="utf-8")).body:
        match statement:
            case ast.Assign([ast.Name(name)], value) | ast.AnnAssign(ast.Name(name), _, ast.expr() as value):
                values += ast.literal_eval(value) if name in names else []
    return values


def install_debian(packages: list[str]) -> None:
    require(shutil.which("dpkg-query"), "packaging requires Debian or a derivative")
    states = run("dpkg-query", "--show", "--showformat=${Package} ${db:Status-Status}\n").splitlines()
    missing = [package for package in packages if f"{package} installed" not in states]
    if not missing:
        return
    sudo = [] if os.geteuid() == 0 else ["sudo", "-n"]
    may_install = not sudo or (shutil.which("sudo") and subprocess.run([*sudo, "true"]).returncode == 0)
    require(may_install, f"packages are missing; run: sudo apt-get install {' '.join(missing)}")
    print(f"installing missing system packages: {', '.join(missing)}")
    apt = [*sudo, "env", "DEBIAN_FRONTEND=noninteractive", "apt-get"]
    run(*apt, "update")
    run(*apt, "install", "--yes", "--no-install-recommends", *missing)


def installers() -> list[str]:
    return list(filter(shutil.which, ["micromamba", "mamba", "conda"]))


def require_program(name: str) -> None:
    if not shutil.which(name):
        raise Unavailable(f"{name} is missing; install it or micromamba")


def install_conda(package: str, directory: Path) -> Path:
    prefix = directory / re.sub(r"[^\w.-]+", "-", package)
    if not (prefix / "installed").exists():
        require(installers(), f"{package} comes from conda-forge: install micromamba")
        shutil.rmtree(prefix, ignore_errors=True)
        run(installers()[0], "create", "-y", "--override-channels", "-c", "conda-forge", "-p", prefix, package)
        (prefix / "installed").touch()
    return prefix / "bin"
