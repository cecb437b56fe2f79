"""The program that the artifacts contain, and the files that accompany it."""

import re
import shutil
from pathlib import Path

from . import notices
from .inputs import Inputs
from .tools import require, run

APT = ["binutils"]

SIZE_MAX = 80 << 20
# The versions in Ubuntu 22.04, the oldest supported system.
SYMBOL_VERSIONS_MAX = {"GLIBC": (2, 35), "GLIBCXX": (3, 4, 30), "CXXABI": (1, 3, 13)}
LIBRARIES = re.compile(r"(libc|libm|libmvec|libgcc_s|libstdc\+\+|ld-linux-[\w-]+)\.so\.\d+")


def strip(source: Path, target: Path) -> None:
    run("strip", "--strip-all", "--remove-section=.comment", "-o", target, source)
    target.chmod(0o755)


def check(inputs: Inputs) -> None:
    """Checks the size of the program, and what it requires of a system."""
    headers = run("readelf", "--dynamic", "--version-info", "--wide", inputs.program, env={"LC_ALL": "C"})
    needed = re.findall(r"Shared library: \[(.*)\]", headers)
    require(needed and all(map(LIBRARIES.fullmatch, needed)), f"the program requires unusual libraries: {needed}")
    if inputs.short:
        return
    for library, limit in SYMBOL_VERSIONS_MAX.items():
        versions = re.findall(rf"Name: {library}_([\d.]+)", headers)
        newest = max(tuple(map(int, version.split("."))) for version in versions)
        name = f"{library}_{'.'.join(map(str, newest))}"
        require(newest <= limit, f"the program requires {name}, which Ubuntu 22.04 lacks; build it on Debian 12")
        print(f"  requires {name}")
    size = inputs.program.stat().st_size
    print(f"  {size / 2**20:.1f} MiB")
    require(size <= SIZE_MAX, f"the stripped program is larger than {SIZE_MAX >> 20} MiB")


def install(inputs: Inputs, prefix: Path) -> None:
    """Installs the program, its manual, completions and third-party licenses below a prefix such as `/usr`."""
    copy(inputs.program, prefix / "bin/tidewater", 0o755)
    run(inputs.program, "manuals", prefix / "share")
    # clap_complete does not quote the option -?, which fish 3 expands as a wildcard.
    fish = prefix / "share/fish/vendor_completions.d/tidewater.fish"
    fish.write_text(fish.read_text().replace(" -s ? ", " -s '?' "))
    documentation = prefix / "share/doc/tidewater"
    for page in [inputs.root / "README.md", *(inputs.root / "docs").rglob("*")]:
        if page.is_file():
            copy(page, documentation / page.relative_to(inputs.root))
    notices.write(inputs, documentation / "THIRD-PARTY-LICENSES")


def copy(source: Path, target: Path, mode: int = 0o644) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    shutil.copyfile(source, target)
    target.chmod(mode)


def check_manuals(prefix: Path) -> None:
    """Checks that each command of the installed program has a manual page, and that Bash completes it."""
    usage = run(prefix / "bin/tidewater", "--help").split("Commands:\n")[1].split("\n\n")[0]
    commands = set(re.findall(r"^  (\S+)", usage, re.M))
    for command in commands - {"help"}:
        require(list(prefix.glob(f"share/man/man1/tidewater-{command}.1*")), f"{command} has no manual page")

    def complete(*words: str) -> set[str]:
        script = """source "$0"; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1))
            _tidewater "$1" "${COMP_WORDS[-1]}" "${COMP_WORDS[-2]}"; echo "${COMPREPLY[@]}" """
        return set(run("bash", "-c", script, prefix / "share/bash-completion/completions/tidewater", *words).split())

    offered = {word for word in complete("tidewater", "") if not word.startswith("-")}
    require(offered == commands, f"Bash and --help disagree about the commands {offered ^ commands}")
    require(complete("tidewater", "serve", "--mysql") == {"--mysql-defaults"}, "Bash does not complete options")
