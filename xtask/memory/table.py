"""The table of the bulk and mixed scenarios: rows of 110 bytes, with an index in random order."""

import random
from pathlib import Path

from replication.servers import Server

COLUMNS = "(id INT PRIMARY KEY, k INT NOT NULL, c VARCHAR(120) NOT NULL, KEY (k))"


def write_file(path: Path, rows: int, seed: int) -> None:
    generator = random.Random(seed)
    with path.open("w") as file:
        for number in range(rows):
            file.write(f"{number},{generator.randrange(rows)},x{generator.randbytes(50).hex()}\n")


def load(server: Server, path: Path) -> None:
    """Replaces the table `memory.big` with the rows of a file."""
    server.sql("DROP DATABASE IF EXISTS memory", "CREATE DATABASE memory", f"CREATE TABLE memory.big {COLUMNS}")
    with server.connect(local_infile=True) as connection:
        connection.query(f"LOAD DATA LOCAL INFILE '{path}' INTO TABLE memory.big FIELDS TERMINATED BY ','")
    server.sql("ANALYZE TABLE memory.big")
