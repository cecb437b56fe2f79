"""Tests `tidewater shell` against a running server: shell.py PROGRAM PORT [ROUNDS].

The comparisons need the client of MySQL 8: `mysql` on the path, or the program that MYSQL_CLIENT names.
"""

import csv
import fcntl
import io
import json
import os
import pty
import random
import re
import select
import shutil
import struct
import subprocess
import sys
import tempfile
import termios
import unittest
from decimal import Decimal
from pathlib import Path
from typing import Any

PROGRAM, PORT = os.path.abspath(sys.argv[1]), sys.argv[2]
ROUNDS = int(sys.argv[3]) if len(sys.argv) > 3 else 10
SHELL = [PROGRAM, "shell"]
LOGIN = ["--no-defaults", "-h127.0.0.1", f"-P{PORT}", "-uroot", "-Dtest"]
PIECES = [
    "a",
    "Z",
    " ",
    "\t",
    "\n",
    "\r",
    "\0",
    "\\",
    "'",
    '"',
    ",",
    ";",
    "#",
    "é",
    "潮",
    "🌊",
    "\x1b[2J",
    "NULL",
    "\\x",
]
ESCAPES = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]")


def find_mysql() -> list[str]:
    path = shutil.which(os.environ.get("MYSQL_CLIENT", "mysql"))
    return [path] if path and b"Ver 8." in subprocess.check_output([path, "--no-defaults", "--version"]) else []


MYSQL = find_mysql()


class Case(unittest.TestCase):
    def setUp(self) -> None:
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.home = Path(folder.name)
        self.environment = {"PATH": os.environ["PATH"], "HOME": folder.name, "LANG": "C.UTF-8", "TERM": "xterm"}

    def call(self, command: list[str], script: bytes = b"", **variables: str) -> subprocess.CompletedProcess[bytes]:
        environment = self.environment | variables
        return subprocess.run(command, input=script, capture_output=True, env=environment, cwd=self.home, timeout=90)

    def output(self, command: list[str], script: bytes = b"", **variables: str) -> bytes:
        done = self.call(command, script, **variables)
        self.assertEqual(done.returncode, 0, (command, done.stderr))
        return done.stdout

    def sql(self, script: str, *options: str) -> str:
        return self.output([*SHELL, *LOGIN, *options], script.encode()).decode()

    def fill(self, rng: random.Random) -> list[dict[str, Any]]:
        """Fills the table `sample` and returns its rows."""
        rows: list[dict[str, Any]] = []
        script = "DROP TABLE IF EXISTS sample; CREATE TABLE sample (id INT PRIMARY KEY, n BIGINT UNSIGNED, "
        script += "d DECIMAL(50, 20), t TEXT, b BLOB, j JSON, bits BIT(12), day DATE) CHARSET utf8mb4;"
        for number in range(20 + ROUNDS):
            text = "".join(rng.choices(PIECES, k=rng.randrange(5)))
            data, document = rng.randbytes(rng.randrange(4)), {"k": [text, None]}
            decimal, big = Decimal(f"{rng.randrange(-(10**49), 10**49)}e-20"), rng.randrange(2**64)
            values = {
                "n": (big, str(big)),
                "d": (decimal, f"{decimal:f}"),
                "t": (text, f"_utf8mb4 x'{text.encode().hex()}'"),
                "b": ("\\x" + data.hex(), f"x'{data.hex()}'"),
                "j": (document, f"_utf8mb4 x'{json.dumps(document).encode().hex()}'"),
                "bits": (big % 4096, str(big % 4096)),
                "day": ("2024-02-29", "'2024-02-29'"),
            }
            kept = {name: pair if rng.random() < 0.8 else (None, "NULL") for name, pair in values.items()}
            rows.append({"id": number} | {name: pair[0] for name, pair in kept.items()})
            script += f"INSERT INTO sample VALUES ({number}, {', '.join(pair[1] for pair in kept.values())});"
        self.sql(script)
        return rows


@unittest.skipUnless(MYSQL, "the client of MySQL 8 is not installed")
class AgainstMysql(Case):
    def test_batch_output(self) -> None:
        self.fill(random.Random(1))
        options = "-N -s -ss -B -r -v -A -c -q -U -C --binary-as-hex --show-warnings --column-names --skip-comments"
        options += " --default-character-set=latin1 --init-command=SET@a=5 --select_limit=3 --raw=0 --loose-x=1"
        statements = [
            "SELECT * FROM sample ORDER BY id;",
            "SELECT id FROM sample WHERE id < 0;",
            "SELECT 1 / 0 AS q, @a;",
            "SELECT /*+ MAX_EXECUTION_TIME(90000) */ 'a;\\'' AS `;`\\g",
            "SELECT 2\n  AS two, NULL AS longer\\G",
            "SELECT 3\\c",
            "DELIMITER //\nSELECT 4 AS four//\nDELIMITER ;",
            "\\W",
            "nowarning",
            "use test",
        ]
        for seed in range(ROUNDS):
            rng = random.Random(seed)
            arguments = [*LOGIN, *rng.sample(options.split(), rng.randrange(5))]
            chosen = rng.choices(statements, k=5)
            # mysql does not echo USE.
            if "-v" in arguments:
                chosen = [statement for statement in chosen if statement != "use test"]
            script = ("\n".join(chosen) + "\n").encode()
            with self.subTest(seed=seed, arguments=arguments, script=script):
                expected = re.sub(rb"Show warnings (en|dis)abled.\n", b"", self.output(MYSQL + arguments, script))
                self.assertEqual(self.output(SHELL + arguments, script), expected)

    def test_option_files(self) -> None:
        pieces = ["a", "é", " ", "\t", "#", ";", "=", "'", '"', "\\", "\\s", "\\t", "\\\\", "\\q", "[", "!"]
        groups = ["[client]", "[mysql]", "[MySQL ] # c", "[ client]", "[mysqld]", "[client_x]", "[mysql_y]"]
        for seed in range(ROUNDS):
            rng = random.Random(seed)
            for name, includes in [("a.cnf", ["!include b.cnf", "!includedir d"]), ("b.cnf", []), ("d/c.cnf", [])]:
                lines = [rng.choice(groups)]
                for _ in range(12):
                    value, quote = "".join(rng.choices(pieces, k=rng.randrange(6))), rng.choice(["", "'", '"'])
                    option = f"{rng.choice(['user', ' prompt ', 'database'])}={quote}{value}{quote}"
                    lines.append(rng.choice([option] * 8 + [rng.choice(groups), "; c", "", "force # c", *includes]))
                path = self.home / name
                path.parent.mkdir(exist_ok=True)
                path.write_bytes(rng.choice(["\n", "\r\n"]).join(lines).encode() + b"\n")
                path.chmod(0o600)
            arguments = ["--defaults-file=a.cnf", *rng.choice([[], ["--defaults-group-suffix=_x"]]), "--print-defaults"]
            with self.subTest(seed=seed):
                expected = self.output(MYSQL + arguments).split(b"\n", 1)[1].removesuffix(b"\n")
                self.assertEqual(self.output(SHELL + arguments).replace(b"\n", b" "), expected)


class Scripts(Case):
    def test_csv_and_json_are_read_back(self) -> None:
        rows, query = self.fill(random.Random(2)), "SELECT * FROM sample ORDER BY id"
        self.assertEqual(json.loads(self.sql(query, "--format=json", "-vv"), parse_float=Decimal), rows)
        lines = self.sql(query, "--format=jsonl").split("\n")[:-1]
        self.assertEqual([json.loads(line, parse_float=Decimal) for line in lines], rows)
        records = csv.DictReader(io.StringIO(self.sql(query, "--format=csv"), newline=""))
        for record, row in zip(records, rows, strict=True):
            self.assertEqual(json.loads(record.pop("j") or "null"), row.pop("j"))
            self.assertEqual(record, {name: "" if value is None else str(value) for name, value in row.items()})
        self.assertEqual(self.sql("DO 1; SELECT 1 FROM sample WHERE 0", "--format=json"), "[]\n")
        self.assertEqual(self.sql("SELECT '', NULL, 1", "--format=csv", "-N"), '"",,1\n')
        self.assertEqual(self.sql("format jsonl\nSELECT CAST('null' AS JSON) j"), '{"j":null}\n')
        self.assertIn(b"alias", self.call([*SHELL, *LOGIN, "--format=json", "-e", "SELECT 1 a, 2 a"]).stderr)

    def test_warnings_are_counted_without_disturbing_the_script(self) -> None:
        script = b"CREATE TEMPORARY TABLE w (c CHAR(1));\nINSERT IGNORE INTO w VALUES ('ab');\nSELECT ROW_COUNT()"
        done = self.call([*SHELL, *LOGIN, "-N"], script)
        self.assertEqual((done.stdout, b"1 warning at line 2" in done.stderr), (b"1\n", True))
        self.assertIn("Warning (Code 1265)", self.sql(script.decode(), "--show-warnings"))

    def test_scripts_run_no_programs(self) -> None:
        for line in ["\\! touch x", "system touch x", "tee x", "pager touch x", "SELECT 1;\\! touch x", "SELECT 1\\e"]:
            done = self.call([*SHELL, *LOGIN, "--force"], f"{line}\nSELECT 2;".encode(), EDITOR="touch x")
            self.assertEqual((done.returncode, list(self.home.iterdir())), (1, []), line)
        self.assertEqual(self.sql("SELECT 1;\n\\! echo 2\nSELECT 3", "-N", "--system-command"), "1\n2\n3\n")

    def test_ways_to_log_in(self) -> None:
        self.sql("CREATE USER IF NOT EXISTS ada IDENTIFIED BY 'h#@ 1'; GRANT ALL ON test.* TO ada")
        file, url = self.home / "ada.cnf", f"mysql://ada:h%23%40%201@127.0.0.1:{PORT}/test"
        file.write_text(f"[client]\nhost=127.0.0.1\nport={PORT}\nuser=ada\npassword='h#@ 1'\n[mysql]\nforce\n")
        file.chmod(0o600)
        query = ["-Ne", "SELECT CURRENT_USER()"]
        for arguments in [[*LOGIN, "-uada", "-ph#@ 1"], ["--no-defaults", url], ["--defaults-file", str(file)]]:
            self.assertEqual(self.output(SHELL + arguments + query), b"ada@%\n")
        self.assertEqual(self.output([*SHELL, *LOGIN, "-uada", *query], MYSQL_PWD="h#@ 1"), b"ada@%\n")
        self.assertEqual(self.output(SHELL + LOGIN + query, MYSQL_PWD="for another server"), b"root@%\n")
        (self.home / "mysql").symlink_to(PROGRAM)
        as_mysql = ["./mysql", "--no-defaults", "-h127.0.0.1", *query]
        self.assertEqual(self.output(as_mysql, MYSQL_TCP_PORT=PORT), b"root@%\n")
        collation = self.output([*SHELL, *LOGIN, "--mysql-defaults", "-N"], b"SELECT @@collation_connection")
        self.assertEqual(collation, self.sql("SET NAMES utf8mb4; SELECT @@collation_connection", "-N").encode())
        self.output([PROGRAM, "import", "--no-defaults", "--url", url, "--create", "loaded", "-"], b"n\n7\n")
        self.assertEqual(self.output([PROGRAM, "export", f"--defaults-file={file}", "test.loaded", "-"]), b'"n"\n7\n')


class Terminal(Case):
    def start(self, **variables: str) -> None:
        self.child, self.terminal = pty.fork()
        if self.child == 0:
            fcntl.ioctl(0, termios.TIOCSWINSZ, struct.pack("HHHH", 24, 80, 0, 0))
            os.chdir(self.home)
            os.execve(PROGRAM, SHELL + LOGIN, self.environment | variables)
        # Closing the terminal ends the shell.
        self.addCleanup(os.waitpid, self.child, 0)
        self.addCleanup(os.close, self.terminal)
        self.type("", "test> ")

    def type(self, keys: str, *texts: str) -> str:
        """Waits for the texts in their order, and returns all that was printed."""
        os.write(self.terminal, keys.encode())
        seen, pattern = b"", re.compile(".*".join(map(re.escape, texts)), re.DOTALL)
        while not pattern.search(ESCAPES.sub("", seen.decode(errors="replace"))):
            self.assertTrue(select.select([self.terminal], [], [], 60)[0], (texts, seen[-2000:]))
            seen += os.read(self.terminal, 1 << 16)
        return seen.decode(errors="replace")

    def enter(self, line: str, *texts: str, prompt: str = "test> ") -> str:
        # The editor prints this mark once before each prompt.
        return self.type(line + "\r", *texts, "⏎", prompt)

    def test_results_fit_the_terminal(self) -> None:
        self.start(PAGER="sed s/^/paged:/")
        self.enter("SELECT REPEAT('a', 50) one, REPEAT('b', 50) two;", "1. row", "one: aaa")
        long = "WITH RECURSIVE r (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r WHERE n < 50) SELECT n FROM r;"
        self.enter(long, "paged:| 50 |", "\n50 rows")
        self.assertNotIn("paged:", self.enter("SELECT x'00ff';", "| 0x00FF"))
        self.enter("pager tr 0-9 a-j", "Pager")
        self.enter("SELECT 6 * 7;", "ec |")
        self.enter("nopager", "off")
        for layout in ["auto", "table", "vertical", "tsv", "csv", "json", "jsonl"]:
            self.enter(f"format {layout}", f"is {layout}")
            shown = self.enter("SELECT _utf8mb4 x'1b5d303b07c29b' t, JSON_ARRAY(_utf8mb4 x'c29b') j;", "1 row")
            self.assertFalse({"\x07", "\x9b"} & set(shown) or "\x1b]" in shown, layout)

    def test_commands_and_completion(self) -> None:
        self.sql("CREATE TABLE IF NOT EXISTS quays (depth INT); CREATE TABLE IF NOT EXISTS piers (deck INT)")
        self.start(EDITOR="sed -i s/41/42/")
        self.enter("status", "Current user:", "root@%", "TLS cipher:")
        self.enter("help select;", "GROUP BY")
        self.enter("\\z", "unknown command")
        self.enter("SELECT date_f\t('2024-02-29', '%M'), @@autocomm\t;", "February")
        self.enter("SELECT  FROM piers p, quays q;\x01" + "\x1b[C" * 7 + "q.de\t", "q.depth", "Empty set")
        self.assertIn("\x1b[36mSELECT", self.enter("SELECT 41 + 100;", "141 |"))
        self.enter("\\e", prompt="test> SELECT 42 + 100")
        self.enter(";", "142 |")
        self.enter("\x12date_f", "February")
        self.enter("tee log", "Logging")
        self.enter("CREATE USER IF NOT EXISTS bo IDENTIFIED BY 'secret'; SELECT 5 * 5;", "25 |")
        self.enter("notee", "off")
        log = (self.home / "log").read_text()
        self.assertTrue("SELECT 5 * 5" in log and "25 |" in log, log)
        self.assertNotIn("secret", log + (self.home / ".tidewater_history").read_text())
        (self.home / "dump.sql").write_text("\\! touch x\n")
        self.enter("source dump.sql", "--system-command")
        self.type("\\! echo $((6 * 7)); exec sleep 600\r", "42")
        self.type("\x03", "⏎", "test> ")
        self.assertNotIn("Canceling", self.enter("SELECT 7 * 7;", "49 |"))

    def test_a_lost_transaction_is_reported(self) -> None:
        self.sql("CREATE TABLE IF NOT EXISTS ledger (n INT)")
        self.start()
        self.enter("BEGIN; INSERT INTO ledger VALUES (1);", "1 row", prompt="test*> ")
        self.enter("nonsense;", "ERROR 1064", prompt="test*> ")
        shown = self.enter("\\s", "Transaction:", "open", prompt="test*> ")
        self.sql("KILL " + re.findall(r"Connection id: +(\d+)", shown)[0])
        pasted = "\x1b[200~INSERT INTO ledger VALUES (2);\rINSERT INTO ledger VALUES (3);\x1b[201~"
        self.enter(pasted, "with it the open transaction", "Reconnected")
        self.enter("SELECT * FROM ledger;", "Empty set")


if __name__ == "__main__":
    unittest.main(argv=sys.argv[:1] + sys.argv[4:])
