"""The Python wheel `tidewater-db`: builds it with maturin, installs it and runs the tests of the package."""

import os
import re
import shutil
import subprocess
import sys
import tomllib
import zipfile
from pathlib import Path

from . import notices, wheel_suite
from .inputs import Inputs
from .tools import require, run

PACKAGE = "apps/tidewater-python"
SIZE_MAX = 40 << 20

# What the tests of the package import.
PIP = ["dbapi-compliance", "django", "mypy", "pandas", "polars", "pyarrow", "pymysql", "pytest", "sqlalchemy"]
PIP_FULL = ["auditwheel", "cryptography", "maturin>=1.17,<2"]

FIRST_QUERY = """
import tidewater_db
with tidewater_db.connect() as connection, connection.cursor() as cursor:
    cursor.execute("SELECT 6 * 7")
    print(*cursor.fetchone())
"""


def build(inputs: Inputs) -> list[Path]:
    """Builds the wheel, except in a short run. Only PyO3 and the module are compiled if the program has been built."""
    if inputs.short:
        return []
    # Build scripts watch these variables, so all shared crates would be compiled again if they were set.
    environment = {key: value for key, value in os.environ.items() if not re.match("CARGO_(PKG|MANIFEST)_", key)}
    command = ["maturin", "build", "--profile=dist", "--features=share-build", "--strip", "--locked"]
    command += ["--auditwheel=check", f"--manifest-path={PACKAGE}/Cargo.toml", f"--out={inputs.work}"]
    # maturin takes license files only from the directory of the package.
    licenses = inputs.root / PACKAGE / "LICENSE-THIRD-PARTY"
    try:
        notices.write(inputs, licenses, package="tidewater-python")
        require(subprocess.run(command, cwd=inputs.root, env=environment).returncode == 0, "maturin failed")
    finally:
        licenses.unlink(missing_ok=True)
    [built] = inputs.work.glob("*.whl")
    for outdated in inputs.output.glob(_pattern(inputs)):
        outdated.unlink()
    return [Path(shutil.move(built, inputs.output))]


def check(inputs: Inputs) -> None:
    """Tests the wheel or, in a short run, the package with the debug library."""
    if inputs.short:
        _run_tests(inputs, Path(sys.executable), {"PYTHONPATH": str(debug_installation(inputs))})
        return
    wheel = find(inputs)
    _check_contents(wheel, inputs.work)
    python = install(inputs)
    require(run(python, "-I", "-c", FIRST_QUERY) == "42\n", "the first query returned a wrong result")
    run(python.with_name("tidewater-db"), "--help", env={"PYTHONPATH": ""})
    pip_install(python, *PIP, *wheel_suite.REQUIREMENTS)
    _run_tests(inputs, python, {"PYTHONPATH": ""})
    wheel_suite.compare(inputs, python, _target_directory(inputs) / "suites")
    size = wheel.stat().st_size
    require(size <= SIZE_MAX, f"{wheel.name} has {size / 2**20:.1f} MiB; the limit is {SIZE_MAX >> 20} MiB")


def find(inputs: Inputs) -> Path:
    """Returns the wheel that `build` wrote."""
    wheels = list(inputs.output.glob(_pattern(inputs)))
    require(len(wheels) == 1, f"expected one {_pattern(inputs)} in {inputs.output}, found {len(wheels)}")
    return wheels[0]


def install(inputs: Inputs) -> Path:
    """Creates a virtual environment that contains only the wheel, and returns its interpreter."""
    run(sys.executable, "-m", "venv", "--without-pip", inputs.work / "venv")
    python = inputs.work / "venv/bin/python"
    pip_install(python, "--no-index", find(inputs))
    return python


def pip_install(python: Path, *arguments: str | Path) -> None:
    run(sys.executable, "-m", "pip", "--python", python, "install", "--quiet", *arguments, env={"PYTHONPATH": ""})


def _target_directory(inputs: Inputs) -> Path:
    return inputs.root / os.environ.get("CARGO_TARGET_DIR", "target")


def debug_installation(inputs: Inputs) -> Path:
    """Returns a directory for `PYTHONPATH` with the package, its entry points and the debug library."""
    library = _target_directory(inputs) / "debug/libtidewater_native.so"
    require(library.exists(), f"{library} is missing; run `cargo build --package tidewater-python`")
    site = inputs.work / "site"
    shutil.copytree(inputs.root / PACKAGE / "python", site, ignore=shutil.ignore_patterns("*.so", "__pycache__"))
    (site / "tidewater_db/_native.abi3.so").symlink_to(library)

    project = tomllib.loads((inputs.root / PACKAGE / "pyproject.toml").read_text())["project"]
    version = tomllib.loads((inputs.root / PACKAGE / "Cargo.toml").read_text())["package"]["version"]
    metadata = site / f"tidewater_db-{version}.dist-info"
    metadata.mkdir()
    (metadata / "METADATA").write_text(f"Metadata-Version: 2.1\nName: {project['name']}\nVersion: {version}\n")
    lines = []
    for group, entries in project["entry-points"].items():
        lines += [f"[{group}]\n", *(f"{name} = {target}\n" for name, target in entries.items())]
    (metadata / "entry_points.txt").write_text("".join(lines))
    return site


def _pattern(inputs: Inputs) -> str:
    return f"tidewater_db-*_{inputs.architecture}.whl"


def _check_contents(wheel: Path, work: Path) -> None:
    *_, abi, platforms = wheel.stem.split("-")
    require(abi == "abi3", f"{wheel.name} does not use the stable ABI")
    report = " ".join(run("auditwheel", "show", wheel).split())
    audited = re.search(r'is consistent with the following platform tag: "(manylinux\w+)"', report)
    require(audited and audited[1] in platforms.split("."), f"{wheel.name} has a wrong platform tag: {report}")

    with zipfile.ZipFile(wheel) as archive:
        names = {Path(name).name for name in archive.namelist()}
        missing = {"py.typed", "_native.pyi", "LICENSE-APACHE", "LICENSE-MIT", "LICENSE-THIRD-PARTY"} - names
        require(not missing, f"{wheel.name} lacks {', '.join(sorted(missing))}")
        library = archive.extract("tidewater_db/_native.abi3.so", work / "unpacked")
    # The allocator of the program would conflict with those of the interpreter and of Arrow.
    exported = run("nm", "--dynamic", "--defined-only", "--format=just-symbols", library).split()
    require("malloc" not in exported, "the native module replaces malloc")


def _run_tests(inputs: Inputs, python: Path, environment: dict[str, str]) -> None:
    tests = inputs.root / PACKAGE / "tests"
    options = ["--quiet", "-p", "no:cacheprovider", f"--basetemp={inputs.work / 'tmp'}"]
    if inputs.short:
        options += ["-m", "not slow"]
    print(run(python, "-B", "-m", "pytest", *options, tests, cwd=inputs.work, env=environment).splitlines()[-1])
