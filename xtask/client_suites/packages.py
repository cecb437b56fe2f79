"""Downloads and unpacks packages into one directory. Nothing is installed on the system."""

import platform
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cached_property
from pathlib import Path

# The list of known differences belongs to the versions of PHP, Sequel and Rails in this release.
DEBIAN_RELEASE = "bookworm"


class Packages:
    """Each method returns a directory, which it fills unless an earlier run has done so."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory

    def debian(self, name: str, *packages: str) -> Path:
        """Unpacks binary packages and their dependencies, except those that the system has."""
        target = self.directory / name
        if not target.exists():
            with _filling(target) as (downloads, partial):
                (downloads / "partial").mkdir()
                install = ["install", "--download-only", "--yes", "--no-install-recommends", *packages]
                _run(*self._apt, f"-oDir::Cache::Archives={downloads}", *install)
                for archive in downloads.glob("*.deb"):
                    _run("dpkg-deb", "--extract", archive, partial)
        return target

    def debian_source(self, package: str, *members: str) -> Path:
        """Unpacks the upstream archive of a source package, or only the given paths in it."""
        target = self.directory / f"{package}-source"
        if not target.exists():
            with _filling(target) as (downloads, partial):
                _run(*self._apt, "source", "--download-only", "--tar-only", "--only-source", package, cwd=downloads)
                [archive] = (path for path in downloads.glob("*.orig.tar.*") if path.suffix != ".asc")
                _extract(archive, partial, *members)
        return target

    def pypi(self, name: str, *requirements: str) -> Path:
        """Installs wheels into a directory for `PYTHONPATH`."""
        target = self.directory / name
        if not target.exists():
            with _filling(target) as (_, partial):
                _pip("install", "--only-binary=:all:", "--no-compile", f"--target={partial}", *requirements)
        return target

    def pypi_source(self, package: str, version: str) -> Path:
        """Unpacks a source distribution."""
        target = self.directory / f"{package}-{version}-source"
        if not target.exists():
            with _filling(target) as (downloads, partial):
                _pip("download", "--no-deps", f"--no-binary={package}", f"--dest={downloads}", f"{package}=={version}")
                [archive] = downloads.iterdir()
                _extract(archive, partial)
        return target

    def maven(self, name: str, project: Path, *properties: str) -> Path:
        """Copies the dependencies of a Maven project into a directory for the class path."""
        target = self.directory / name
        if not target.exists():
            with _filling(target) as (downloads, partial):
                # Maven writes into the directory of the project.
                shutil.copy(project, downloads / "pom.xml")
                goal = "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies"
                options = [f"-D{option}" for option in (f"outputDirectory={partial}", *properties)]
                _run("mvn", "--batch-mode", "--quiet", goal, *options, cwd=downloads)
        return target

    @cached_property
    def _apt(self) -> list[str]:
        """Returns an `apt-get` command with its own package lists, since a system usually lists no source packages."""
        if platform.freedesktop_os_release().get("VERSION_CODENAME") != DEBIAN_RELEASE:
            raise RuntimeError(f"this suite requires Debian {DEBIAN_RELEASE}")
        state = self.directory / "apt"
        (state / "lists/partial").mkdir(parents=True, exist_ok=True)
        query = ["apt-get", "indextargets", "--no-release-info", "--format", "$(REPO_URI) $(RELEASE) $(COMPONENT)"]
        sources = []
        for line in sorted(set(subprocess.check_output(query, text=True).splitlines())):
            if line.endswith((f" {DEBIAN_RELEASE}-updates main", f" {DEBIAN_RELEASE}-security main")):
                sources.append(f"deb {line}\n")
            elif line.endswith(f" {DEBIAN_RELEASE} main"):
                sources += [f"deb {line}\n", f"deb-src {line}\n"]
        (state / "sources.list").write_text("".join(sources))
        settings = [f"Dir::Etc::SourceList={state}/sources.list", "Dir::Etc::SourceParts=-", "Debug::NoLocking=1"]
        settings += [f"Dir::State::Lists={state}/lists", f"Dir::Cache={state}", "Dir::Cache::pkgcache=packages.bin"]
        apt = ["apt-get", "-qq", *(f"-o{setting}" for setting in settings)]
        _run(*apt, "update")
        return apt


def find(root: Path, pattern: str) -> list[Path]:
    """Returns the matching paths among packages unpacked into `root`, followed by those of the system."""
    return [path for base in (root, Path("/")) for path in sorted(base.glob(pattern))]


def library_path(root: Path) -> str:
    """Returns `LD_LIBRARY_PATH` for packages unpacked into `root`."""
    return ":".join(map(str, [*root.glob("usr/lib/*-linux-gnu"), *root.glob("lib/*-linux-gnu"), root / "usr/lib"]))


@contextmanager
def _filling(target: Path) -> Iterator[tuple[Path, Path]]:
    """Yields a directory for downloads, and one that becomes `target` only if the block succeeds."""
    print(f"downloading {target.name}", flush=True)
    work = target.with_name(f"{target.name}.partial")
    shutil.rmtree(work, ignore_errors=True)
    downloads, partial = work / "downloads", work / "files"
    downloads.mkdir(parents=True)
    partial.mkdir()
    yield downloads, partial
    partial.rename(target)
    shutil.rmtree(work)


def _extract(archive: Path, target: Path, *members: str) -> None:
    patterns = [f"*/{member}" for member in members]
    options = ["--strip-components=1", "--no-same-owner", "--wildcards", "--no-wildcards-match-slash"]
    _run("tar", "--extract", "--file", archive, "--directory", target, *options, *patterns)


def _pip(*arguments: str) -> None:
    _run(sys.executable, "-m", "pip", "--quiet", "--disable-pip-version-check", *arguments)


def _run(*command: str | Path, cwd: Path | None = None) -> None:
    subprocess.run(command, cwd=cwd, check=True)
