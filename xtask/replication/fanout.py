"""MySQL, MariaDB and Tidewater follow one Tidewater through the statements of `fanout.sql`."""

from argparse import Namespace
from pathlib import Path

from .servers import Lab, Server
from .workload import assert_equal


def run(lab: Lab, _options: Namespace) -> None:
    source = lab.tidewater("tidewater", "--log-bin")
    replicas = [lab.mysql("mysql-replica"), lab.mariadb(), lab.tidewater("tidewater-replica")]
    for replica in replicas:
        replica.follow(source)
    write(source, lab.root)
    for replica in replicas:
        replica.catch_up(source)
        assert_equal(source, replica)
        assert replica.sql("SELECT HEX(v) FROM other.vectors") == (("0000803F00002040",),)


def write(source: Server, directory: Path) -> None:
    file = directory / "rows.csv"
    file.write_text("".join(f"{number},{'x' * number**3}\n" for number in range(50)))
    script = Path(__file__).with_suffix(".sql").read_text().replace("$file", str(file))
    source.sql(*script.split(";\n")[:-1])
