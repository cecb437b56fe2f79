"""Runs release 0.1.1 and a new binary mixed, rolled back and finalized, under a checked load."""

import argparse
import itertools
from pathlib import Path

import pymysql

from .load import Load
from .nodes import Lab, Node, wait_until

KINDS = ("store", "pd", "sql")
# How release 0.1.1 refuses newer system tables, stores and placement records.
NEWER_FORMAT = ("but this release supports up to", "this release understands up to", "this program reads up to")


def active_version(node: Node) -> str:
    return str(node.sql("ADMIN SHOW CLUSTER VERSION")[0][0])


def try_finalize(node: Node) -> str:
    """Returns the reason for a refusal, or an empty string."""
    try:
        node.sql("ADMIN FINALIZE UPGRADE")
    except pymysql.MySQLError as error:
        assert "Cannot finalize the upgrade" in str(error), error
        return str(error)
    return ""


def replace(nodes: list[Node], program: Path, load: Load) -> None:
    for node in nodes:
        node.restart(program)
        load.await_progress()


def standalone(lab: Lab, options: argparse.Namespace) -> None:
    server = lab.add_server()
    server.restart(options.old)
    with Load([server]) as load:
        load.await_progress()
        replace([server], options.new, load)
        server.kill()
        replace([server], options.old, load)
        if options.rollback_only:
            return
        replace([server], options.new, load)
        assert active_version(server) == "0.1.1"
        assert not try_finalize(server)
        server.kill()
        server.expect_refusal(options.old, *NEWER_FORMAT)
        replace([server], options.new, load)
        assert active_version(server) == "0.2"


def new_database(lab: Lab, options: argparse.Namespace) -> None:
    server = lab.add_server()
    server.restart(options.new)
    assert active_version(server) == "0.2"
    server.stop()
    server.expect_refusal(options.old, *NEWER_FORMAT)
    lab.start_cluster(options.new)
    assert active_version(lab.of_kind("sql")[0]) == "0.2"


def cluster(lab: Lab, options: argparse.Namespace, order: tuple[str, ...]) -> None:
    lab.start_cluster(options.old)
    nodes = [node for kind in order for node in lab.of_kind(kind)]
    sql = lab.of_kind("sql")[0]
    unreplicated = (
        "SELECT region_id FROM information_schema.tikv_region_peers GROUP BY 1 HAVING SUM(is_learner = 0) < 3"
    )
    wait_until("three replicas of each region", lambda: not sql.sql(unreplicated))
    with Load(lab.of_kind("sql")) as load:
        load.await_progress()
        replace(nodes, options.new, load)
        replace(nodes[::-1], options.old, load)
        if options.rollback_only:
            return
        replace(nodes[:-1], options.new, load)
        refusal = try_finalize(sql)
        expected = {"store": "store", "pd": "PD member", "sql": "SQL node"}[order[-1]]
        assert expected in refusal and "supports cluster version 0.1.1," in refusal, refusal
        replace(nodes[-1:], options.new, load)
        finalize(lab, options, load)
        exclude_old_nodes(lab, options, load)


def finalize(lab: Lab, options: argparse.Namespace, load: Load) -> None:
    sql, member = lab.of_kind("sql")[0], lab.of_kind("pd")[-1]
    member.kill()
    load.await_progress()
    refusal = try_finalize(sql)
    assert f"PD member {member.name} is down" in refusal, refusal
    assert active_version(sql) == "0.1.1"
    replace([member], options.new, load)
    # A new PD leader counts a store as down until its next heartbeat.
    wait_until("finalization", lambda: not try_finalize(sql))
    assert all(active_version(node) == "0.2" for node in lab.of_kind("sql"))
    load.await_progress()


def exclude_old_nodes(lab: Lab, options: argparse.Namespace, load: Load) -> None:
    for kind in KINDS:
        node = lab.of_kind(kind)[0]
        node.stop()
        # PD refuses a store that has not raised its own format yet.
        node.expect_refusal(options.old, *NEWER_FORMAT, "but not 0.2")
        replace([node], options.new, load)
    lab.add_store().expect_refusal(options.old, "but not 0.2")
    members = lab.of_kind("pd")
    newcomer = lab.add_pd(f"--join=http://{lab.pd_addresses[0]}")
    newcomer.spawn(options.old)
    wait_until("the removal", lambda: any("removing a new PD member" in pd.log.read_text() for pd in members))
    sql = lab.of_kind("sql")[0]
    wait_until("the member list", lambda: newcomer.name not in str(sql.sql("ADMIN SHOW CLUSTER VERSION")))
    newcomer.kill()
    load.await_progress()


def main() -> None:
    parser = argparse.ArgumentParser(prog="cargo xtask upgrade", description=__doc__)
    parser.add_argument("--old", type=Path, required=True, help="the tidewater program of release 0.1.1")
    parser.add_argument("--new", type=Path, required=True, help="the program to upgrade to")
    parser.add_argument("--short", action="store_true", help="upgrade the cluster in one order instead of all six")
    parser.add_argument("--rollback-only", action="store_true", help="stop each scenario before finalization")
    parser.add_argument("--first-port", type=int, default=0, help="use 24 ports from this one instead of free ports")
    options = parser.parse_args()
    for scenario in (standalone,) if options.rollback_only else (standalone, new_database):
        print(scenario.__name__.replace("_", " "), flush=True)
        with Lab(options.first_port) as lab:
            scenario(lab, options)
    for order in [KINDS] if options.short else itertools.permutations(KINDS):
        print(f"cluster, in the order {', '.join(order)}", flush=True)
        with Lab(options.first_port) as lab:
            cluster(lab, options, order)
    print("passed")


if __name__ == "__main__":
    main()
