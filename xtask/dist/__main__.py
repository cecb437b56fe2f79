"""Runs the modules of the artifacts. Each has `build(inputs) -> list[Path]` and `check(inputs)`."""

import argparse
import hashlib
import importlib
import os
import platform
import sys
import tempfile
import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

from . import program, requirements
from .inputs import DEBIAN_ARCHITECTURES, Inputs
from .tools import Failure, Unavailable, require, run

ARTIFACTS = ["tarball", "debian", "image", "helm", "compose", "wheel"]
BENCHMARKS = {"debian": "debian_bench", "wheel": "wheel_bench"}
SUMS = "SHA256SUMS"


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m dist", description=__doc__)
    parser.add_argument("actions", nargs="+", choices=["build", "check", "bench"])
    parser.add_argument("--only", nargs="+", choices=[*ARTIFACTS, "program", "workflow"])
    parser.add_argument("--program", type=Path, required=True, help="built with the feature `manuals`")
    parser.add_argument("--output", type=Path, required=True, help="the directory of the artifacts")
    parser.add_argument("--tools", type=Path, required=True, help="where to install programs from conda-forge")
    parser.add_argument("--short", action="store_true", help="compress little and skip slow checks")
    parser.add_argument("--wheel-bench", action="append", default=[], help="an argument of the wheel's benchmark")
    return parser.parse_args()


def call(module: str, function: str, inputs: Inputs, *arguments: object) -> Any:
    """Calls a module's function with an empty work directory."""
    step: Callable[..., Any] = getattr(importlib.import_module(f"dist.{module}"), function)
    print(f"{module}: {function}", flush=True)
    start = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="", dir=inputs.work) as work:
        os.chmod(work, 0o755)
        result = step(replace(inputs, work=Path(work)), *arguments)
    print(f"  done in {time.monotonic() - start:.1f} s", flush=True)
    return result


def build(artifacts: list[str], inputs: Inputs) -> None:
    """Keeps the checksums of other artifacts, so that they can be built one at a time."""
    listing = inputs.output / SUMS
    lines = listing.read_text().splitlines() if listing.exists() else []
    sums = {name: digest for digest, name in (line.split("  ", 1) for line in lines)}
    is_partial = artifacts != ARTIFACTS
    sums = {name: digest for name, digest in sums.items() if is_partial and (inputs.output / name).exists()}
    for artifact in artifacts:
        for path in call(artifact, "build", inputs):
            with path.open("rb") as file:
                sums[str(path.relative_to(inputs.output))] = hashlib.file_digest(file, "sha256").hexdigest()
            print(f"  {path} ({path.stat().st_size / 2**20:.1f} MiB)")
        listing.write_text("".join(f"{sums[name]}  {name}\n" for name in sorted(sums)))


def check(modules: list[str], inputs: Inputs) -> None:
    """Runs every check, even after one has failed."""
    # A short run packages no wheel, so the list may be empty.
    if set(modules) & set(ARTIFACTS) and (inputs.output / SUMS).read_text():
        run("sha256sum", "--check", "--strict", SUMS, cwd=inputs.output)
    failed = []
    for module in modules:
        try:
            call(module, "check", inputs)
        except Failure as failure:
            if inputs.short and isinstance(failure, Unavailable):
                print(f"  SKIPPED: {failure}", flush=True)
                continue
            print(failure, file=sys.stderr)
            failed.append(module)
    require(not failed, f"checks failed: {', '.join(failed)}")


def main() -> None:
    arguments = parse_arguments()
    actions, architecture = set(arguments.actions), platform.machine()
    require(sys.platform == "linux" and architecture in DEBIAN_ARCHITECTURES, "requires Linux on x86-64 or AArch64")
    checked = [name for name in ["program", "workflow", *ARTIFACTS] if name in (arguments.only or [name])]
    built = [name for name in checked if name in ARTIFACTS]
    measured = [BENCHMARKS[name] for name in built if name in BENCHMARKS] if "bench" in actions else []
    require(measured or "bench" not in actions, f"only these have a benchmark: {', '.join(BENCHMARKS)}")
    require("wheel_bench" in measured or not arguments.wheel_bench, "only the wheel's benchmark takes options")
    modules = {"build": built, "check": checked, "bench": measured}
    needed = [module for action in actions for module in modules[action]]
    requirements.install(["program", *needed], arguments.tools.absolute(), short=arguments.short)

    # The modes of packaged files must not depend on the user.
    os.umask(0o022)
    output = arguments.output.absolute()
    output.mkdir(parents=True, exist_ok=True)
    require("build" in actions or (output / SUMS).exists() or not built, "there are no artifacts; build them first")
    with tempfile.TemporaryDirectory(prefix="dist-") as directory:
        work = Path(directory)
        work.chmod(0o755)
        stripped = work / "tidewater"
        program.strip(arguments.program, stripped)
        version = run(stripped, "--version").split()[1]
        inputs = Inputs(Path(__file__).parents[2], stripped, version, architecture, output, work, arguments.short)
        if "build" in actions:
            build(built, inputs)
        if "check" in actions:
            check(checked, inputs)
        if "debian_bench" in measured:
            call("debian_bench", "compare", inputs)
        if "wheel_bench" in measured:
            call("wheel_bench", "run", inputs, arguments.wheel_bench)


if __name__ == "__main__":
    try:
        main()
    except Failure as failure:
        sys.exit(f"dist: {failure}")
