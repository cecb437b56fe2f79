"""`tidewater migrate` under load: the report, an interruption, a planted difference, the switch and the way back."""

import re
import subprocess

import pymysql

from .servers import HOST, PASSWORD, wait_until
from .workload import SCHEMA, Workload, assert_equal, check_indexes

OBJECTS = [
    "CREATE TABLE wide (id INT AUTO_INCREMENT PRIMARY KEY, t TEXT)",
    "INSERT INTO wide (t) SELECT REPEAT(a.name, 400) FROM swapped a, swapped b, swapped c",
    "ANALYZE TABLE wide",
    "CREATE FUNCTION twice (n INT) RETURNS INT DETERMINISTIC RETURN 2 * n",
    "CREATE VIEW inner_view AS SELECT twice(COUNT(*)) AS n FROM swapped",
    "CREATE VIEW a_view AS SELECT n FROM inner_view",
    "CREATE PROCEDURE report () BEGIN SELECT n FROM a_view; END",
    "CREATE EVENT nightly ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01' DO DELETE FROM journal",
    "CREATE ROLE reader",
    "GRANT SELECT, EXECUTE ON chain.* TO reader",
    f"CREATE USER app IDENTIFIED BY '{PASSWORD}'",
    "GRANT reader TO app",
    f"CREATE USER mover IDENTIFIED BY '{PASSWORD}'",
    "GRANT SELECT, SHOW VIEW, TRIGGER, EVENT, RELOAD, LOCK TABLES, REPLICATION SLAVE, REPLICATION CLIENT "
    "ON *.* TO mover",
]
EVENT_STATUS = "SELECT status FROM information_schema.events"


def run(lab, options):
    source, target = lab.source(options.source), lab.tidewater("tidewater", "--log-bin")
    urls = [f"--from=mysql://mover:{PASSWORD}@{HOST}:{source.port}", f"--to=mysql://root@{HOST}:{target.port}"]
    command = [lab.program, "migrate", *urls]

    def migrate(expected, *arguments):
        output = subprocess.run([*command, *arguments], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        print(output.stdout, flush=True)
        assert expected in output.stdout and PASSWORD not in output.stdout
        return output.stdout

    source.sql(*SCHEMA, *OBJECTS, "CREATE TABLE TWIN (n INT)", "SET GLOBAL event_scheduler = ON")
    migrate("incompatibilities found: 1")
    assert not target.sql("SHOW DATABASES LIKE 'chain'")
    source.sql("DROP TABLE chain.TWIN")
    with Workload(source, options.seed, ddl_share=0) as workload:
        wait_until("the workload", lambda: workload.commits >= 100 or workload.errors)
        with subprocess.Popen([*command, "--threads=1"], stdout=subprocess.PIPE, text=True) as interrupted:
            # This leaves children that are copied and a parent that is not.
            assert any("`history`: " in line for line in interrupted.stdout or [])
            interrupted.kill()
        assert "Resuming" in migrate("safe to switch")
        migrate("still accepts writes", "--switch")

    target.sql("UPDATE chain.wide SET t = UPPER(t) WHERE id = 7")
    migrate("tables that differ from the source: 1")
    target.sql("UPDATE chain.wide SET t = LOWER(t) WHERE id = 7")
    migrate("safe to switch")
    assert target.sql(EVENT_STATUS) == (("DISABLED",),)
    source.sql("SET GLOBAL read_only = ON")
    way_back = re.findall(r"CHANGE [^;]*", migrate("migration is complete", "--switch"))[0]
    assert target.sql(EVENT_STATUS) == (("ENABLED",),)
    assert_equal(source, target)
    check_indexes(target)
    with pymysql.connect(host=HOST, port=target.port, user="app", password=PASSWORD) as app, app.cursor() as cursor:
        cursor.execute("SET ROLE reader")
        cursor.execute("CALL chain.report()")
        assert cursor.fetchall() == ((40,),)

    source.sql(way_back.replace("...", "mover", 1).replace("...", PASSWORD), "START REPLICA")
    target.sql("UPDATE chain.swapped SET u = u + 100")
    wait_until("the way back", lambda: source.sql("SELECT 1 FROM chain.swapped WHERE u = 100"), seconds=30)
    assert_equal(target, source)
