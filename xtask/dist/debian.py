"""The Debian package, from the files in `packaging/debian` and `packaging/systemd`."""

import getpass
import gzip
import hashlib
import os
import subprocess
import sys
from email.utils import formatdate
from pathlib import Path
from string import Template

import pymysql

from . import program, service
from .inputs import Inputs
from .tools import require, run, source_date

APT = ["dpkg-dev", "systemd"]
APT_FULL = ["debian-archive-keyring", "iproute2", "lintian", "mmdebstrap", "systemd-container"]

UNIT = "lib/systemd/system/tidewater.service"
FILES = {
    "systemd/tidewater.service": UNIT,
    "systemd/tidewater.toml": "etc/tidewater/tidewater.toml",
    "debian/client.cnf": "etc/tidewater/client.cnf",
    "debian/lintian-overrides": "usr/share/lintian/overrides/tidewater",
}
# On the scale of `systemd-analyze security --threshold`, where 100 is a service without any protection.
EXPOSURE_MAX = 20


def package(inputs: Inputs) -> Path:
    return inputs.output / f"tidewater_{version(inputs)}_{inputs.debian_architecture}.deb"


def version(inputs: Inputs) -> str:
    """A tilde sorts a prerelease before its release."""
    return inputs.version.replace("-", "~")


def maintainer() -> str:
    return f"The Tidewater developers <{os.environ.get('DEBEMAIL') or 'maintainers@tidewater.invalid'}>"


def build(inputs: Inputs) -> list[Path]:
    tree = inputs.work / "debian/tidewater"
    program.install(inputs, tree / "usr")
    for source, target in FILES.items():
        program.copy(inputs.root / "packaging" / source, tree / target)
    write_documentation(inputs, tree)
    write_control(inputs, tree)
    archive(inputs, tree, package(inputs), "none" if inputs.short else "xz")
    return [package(inputs)]


def write_documentation(inputs: Inputs, tree: Path) -> None:
    directory = tree / "usr/share/doc/tidewater"
    parts = [inputs.root / "packaging/debian/copyright", inputs.root / "LICENSE-MIT"]
    (directory / "copyright").write_text("".join(part.read_text() for part in parts))
    (directory / "changelog").write_text(
        f"tidewater ({version(inputs)}) stable; urgency=medium\n\n"
        "  * The release notes are in /usr/share/doc/tidewater/docs/releases.\n\n"
        f" -- {maintainer()}  {formatdate(source_date(inputs)).replace('-0000', '+0000')}\n"
    )
    for path in [directory / "changelog", *(tree / "usr/share/man/man1").iterdir()]:
        path.with_name(f"{path.name}.gz").write_bytes(gzip.compress(path.read_bytes(), mtime=0))
        path.unlink()


def write_control(inputs: Inputs, tree: Path) -> None:
    sources, control = inputs.root / "packaging/debian", tree / "DEBIAN"
    files = sorted(path.relative_to(tree) for path in tree.rglob("*") if path.is_file())
    for script in ["postinst", "prerm", "postrm"]:
        program.copy(sources / script, control / script, 0o755)
    (control / "conffiles").write_text("".join(f"/{path}\n" for path in files if path.parts[0] == "etc"))
    with (control / "md5sums").open("w") as sums:
        for path in (path for path in files if path.parts[0] != "etc"):
            sums.write(f"{hashlib.md5((tree / path).read_bytes()).hexdigest()}  {path}\n")
    # dpkg-shlibdeps runs only in a source package.
    (inputs.work / "debian/control").touch()
    libraries = run("dpkg-shlibdeps", "-O", tree / "usr/bin/tidewater", cwd=inputs.work)
    fields = Template((sources / "control").read_text()).substitute(
        version=version(inputs),
        architecture=inputs.debian_architecture,
        maintainer=maintainer(),
        size=sum((tree / path).stat().st_size // 1024 + 1 for path in files),
        libraries=libraries.strip().removeprefix("shlibs:Depends="),
    )
    (control / "control").write_text(fields)


def archive(inputs: Inputs, tree: Path, target: Path, compression: str) -> None:
    date = source_date(inputs)
    for path in [tree, *tree.rglob("*")]:
        os.utime(path, (date, date))
    level = ["-z3"] if compression == "xz" else []
    options = ["--root-owner-group", f"-Z{compression}", *level]
    run("dpkg-deb", *options, "--build", tree, target, env={"SOURCE_DATE_EPOCH": str(date)})


def check(inputs: Inputs) -> None:
    tree = inputs.work / "package"
    run("dpkg-deb", "--raw-extract", package(inputs), tree)
    program.check_manuals(tree / "usr")
    check_unit(tree, inputs.work)
    check_first_query(tree, inputs.work)
    if not inputs.short:
        run("lintian", "--fail-on=error,warning", package(inputs))
        check_installation(inputs, tree)


def check_unit(tree: Path, work: Path) -> None:
    # `verify` looks for the program, and exits with 0 after a misspelled key.
    unit = work / "tidewater.service"
    unit.write_text((tree / UNIT).read_text().replace("ExecStart=", f"ExecStart={tree}"))
    command = ["systemd-analyze", "verify", "--man=no", "--recursive-errors=no", str(unit)]
    verified = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    require(verified.returncode == 0 and not verified.stdout, f"the unit is invalid:\n{verified.stdout}")
    run("systemd-analyze", "security", "--offline=true", f"--threshold={EXPOSURE_MAX}", unit)


def check_first_query(tree: Path, state: Path) -> None:
    with service.started(service.unpacked_command(tree, state, getpass.getuser()), state / "notify"):
        with pymysql.connect(unix_socket=f"{state}/mysql.sock", user="root") as connection:
            cursor = connection.cursor()
            cursor.execute("SELECT @@global.collation_server, plugin FROM mysql.user")
            rows = cursor.fetchall()
            require(rows == (("utf8mb4_0900_ai_ci", "auth_socket"),), f"unexpected defaults or accounts: {rows}")


def check_installation(inputs: Inputs, tree: Path) -> None:
    """Runs `debian_root` on a new Debian system with its own network, with the package and a later version of it."""
    require(os.geteuid() == 0, "installing the Debian package in a new system requires root")
    control, later = tree / "DEBIAN/control", inputs.work / "later.deb"
    control.write_text(control.read_text().replace("\nArchitecture:", "+1\nArchitecture:"))
    archive(inputs, tree, later, "none")
    root, packages = inputs.work / "system", "adduser,init-system-helpers,libstdc++6,systemd,tzdata"
    run("mmdebstrap", "--variant=essential", f"--include={packages}", "bookworm", root)
    run("unshare", "--mount", "--net", sys.executable, "-B", "-m", "dist.debian_root", package(inputs), later, root)
