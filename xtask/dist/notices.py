"""The licenses of the third-party software in a program."""

import json
import os
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any

from .inputs import Inputs
from .tools import require, run

LICENSE_FILE = re.compile(r"(licen[sc]e|copying|copyright|notice|unlicense)(?!.*\.(rs|py|c|h|toml|yml)$)", re.I)
NOT_LINKED = {"benches", "contrib", "examples", "programs", "tests"}
# RocksDB and Zstandard also offer the GPL. They are used under their other licenses.
GPL = re.compile(r"\s*GNU (AFFERO )?GENERAL PUBLIC LICENSE")
PERMISSIVE = {
    *("0BSD", "Apache-2.0", "BSD-2-Clause", "BSD-3-Clause", "BSL-1.0", "CC0-1.0", "CDLA-Permissive-2.0", "ISC"),
    *("LLVM-exception", "MIT", "MIT-0", "Unicode-3.0", "Unlicense", "Zlib", "bzip2-1.0.6"),
}
INCLUDED_FILES = {
    "Unicode collation data": "crates/types/src/collation/data/LICENSE-UNICODE",
    "The dashboard's JavaScript libraries": "crates/dashboard/assets/licenses.txt",
}
HEADER = """\
Third-party software in Tidewater

Tidewater includes the Rust standard library (MIT OR Apache-2.0) and the packages below. Their license texts follow the
list. A package that has no license file is listed with its authors, and the standard text of its license applies.
"""


def write(inputs: Inputs, path: Path, package: str = "tidewater") -> None:
    """Writes the notices for everything that the Cargo package `package` links."""
    path.write_text(notices(inputs.root, package), encoding="utf-8")


@cache
def notices(root: Path, package: str) -> str:
    listed = [HEADER]
    users = {(root / path).read_text(encoding="utf-8").strip(): [name] for name, path in INCLUDED_FILES.items()}
    for crate in linked_crates(root, package):
        name, expression = f"{crate['name']} {crate['version']}", crate["license"] or "none"
        licenses = set(re.findall(r"[\w.-]+", expression)) - {"AND", "OR", "WITH"}
        is_permissive = licenses <= PERMISSIVE or ("AND" not in expression and licenses & PERMISSIVE)
        require(is_permissive, f"review the license of {name} before distributing it: {expression}")
        texts = dict.fromkeys(license_texts(Path(crate["manifest_path"]).parent))
        authors = f" ({', '.join(crate['authors'])})" if crate["authors"] and not texts else ""
        listed.append(f"{name}: {expression}{authors}")
        for text in texts:
            users.setdefault(text, []).append(name)
    sections = [f"\n{'=' * 80}\n" + "\n".join(names) + f"\n\n{text}" for text, names in users.items()]
    return "\n".join(listed + sections) + "\n"


def linked_crates(root: Path, package: str) -> list[dict[str, Any]]:
    # Unlike `cargo metadata`, `cargo tree` resolves the features of one package.
    options = ["--locked", "--edges=normal,no-proc-macro", "--prefix=none", f"--package={package}"]
    features = ["--features=manuals"] if package == "tidewater" else []
    linked = {tuple(line.split()[:2]) for line in run("cargo", "tree", *options, *features, cwd=root).splitlines()}
    crates = [crate for crate in all_crates(root) if (crate["name"], f"v{crate['version']}") in linked]
    require(len(crates) == len(linked), "cargo metadata lacks a package that cargo tree lists")
    return sorted((crate for crate in crates if crate["source"]), key=lambda crate: (crate["name"], crate["version"]))


@cache
def all_crates(root: Path) -> list[dict[str, Any]]:
    host = run("rustc", "--print=host-tuple", cwd=root).strip()
    options = ["--locked", "--format-version=1", "--all-features", f"--filter-platform={host}"]
    return json.loads(run("cargo", "metadata", *options, cwd=root))["packages"]


def license_texts(crate: Path) -> Iterator[str]:
    """Includes the licenses of bundled C and C++ libraries."""
    for directory, subdirectories, names in os.walk(crate):
        subdirectories[:] = sorted(set(subdirectories) - NOT_LINKED)
        for name in sorted(filter(LICENSE_FILE.match, names)):
            text = Path(directory, name).read_text(encoding="utf-8", errors="replace").strip()
            if not GPL.match(text):
                yield text
