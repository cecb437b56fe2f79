"""The tarball: a tree that can be used in place or unpacked into `/usr/local`."""

from pathlib import Path

import pymysql

from . import program, service
from .inputs import Inputs
from .tools import require, run, write_tar_gz

APT_FULL = ["fish", "zsh"]


def name(inputs: Inputs) -> str:
    return f"tidewater-{inputs.version}-linux-{inputs.architecture}"


def build(inputs: Inputs) -> list[Path]:
    prefix = inputs.work / name(inputs)
    program.install(inputs, prefix)
    # Zsh searches vendor-completions only below /usr.
    (prefix / "share/zsh/vendor-completions").rename(prefix / "share/zsh/site-functions")
    documentation, systemd = prefix / "share/doc/tidewater", inputs.root / "packaging/systemd"
    for source in [*inputs.root.glob("LICENSE-*"), systemd / "tidewater.toml"]:
        program.copy(source, documentation / source.name)
    unit = (systemd / "tidewater.service").read_text().replace("=/usr/bin/", "=/usr/local/bin/")
    (documentation / "tidewater.service").write_text(unit)
    archive = inputs.output / f"{name(inputs)}.tar.gz"
    write_tar_gz(inputs, inputs.work, archive)
    return [archive]


def check(inputs: Inputs) -> None:
    prefix = inputs.work
    run("tar", "--extract", "--strip-components=1", "--file", inputs.output / f"{name(inputs)}.tar.gz", cwd=prefix)
    program.check_manuals(prefix)
    if not inputs.short:
        run("zsh", "--no-exec", prefix / "share/zsh/site-functions/_tidewater")
        script = "source $argv[1] 2>&1; complete --do-complete 'tidewater serve --mysql'"
        offered = run("fish", "--no-config", "-c", script, prefix / "share/fish/vendor_completions.d/tidewater.fish")
        require(offered.startswith("--mysql-defaults"), f"fish offers {offered!r}")
    options = ["--port=0", "--status-port=0", f"--data={prefix}/data", f"--socket={prefix}/mysql.sock"]
    with service.started([prefix / "bin/tidewater", "serve", *options], prefix / "notify"):
        with pymysql.connect(unix_socket=f"{prefix}/mysql.sock", user="root") as connection:
            cursor = connection.cursor()
            cursor.execute("SELECT 6 * 7")
            require(cursor.fetchone() == (42,), "the first query returned a wrong result")
