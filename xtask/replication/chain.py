"""MySQL -> Tidewater -> MySQL, or MariaDB -> Tidewater -> Tidewater, while each process is killed in turn."""

from .servers import wait_until
from .workload import SCHEMA, Workload, assert_equal, check_indexes

COMMITS_BETWEEN_KILLS = 40


def run(lab, options):
    first = lab.source(options.source)
    middle = lab.cluster("--log-bin") if options.cluster else lab.tidewater("tidewater", "--log-bin")
    last = lab.tidewater("tidewater-replica") if options.source == "mariadb" else lab.mysql("mysql-replica")
    middle.follow(first, gtids=not options.positions)
    last.follow(middle)
    first.sql(*SCHEMA)
    with Workload(first, options.seed, ddl_share=0.1) as workload:
        for victim in lab.servers * options.rounds:
            goal = workload.commits + COMMITS_BETWEEN_KILLS
            wait_until("the workload", lambda goal=goal: workload.commits >= goal or workload.errors)
            print(f"killing {victim.name} after {workload.commits} transactions", flush=True)
            victim.kill()
            victim.start()
    for source, replica in [(first, middle), (middle, last)]:
        replica.catch_up(source)
        assert_equal(first, replica)
    check_indexes(middle)
