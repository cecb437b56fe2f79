"""The fixtures of the plugin, which pytest finds through the entry point of the installed package."""

import pymysql
import pytest
import sqlalchemy as sa


@pytest.mark.parametrize("repetition", [1, 2])
def test_nothing_remains_of_an_earlier_test(tidewater_connection, repetition):
    cursor = tidewater_connection.cursor()
    cursor.execute("CREATE TABLE t (n INT)")
    cursor.execute("CREATE USER someone")
    cursor.execute("SELECT @@GLOBAL.time_zone")
    assert cursor.fetchone() == ("SYSTEM",)
    cursor.execute("SET GLOBAL time_zone = '+05:00'")
    # The open transaction must not delay the end of the test.
    cursor.execute("INSERT INTO t VALUES (1)")


def test_all_fixtures_share_one_database(tidewater_connection, tidewater_engine, tidewater_url, tidewater_socket):
    cursor = tidewater_connection.cursor()
    cursor.execute("CREATE TABLE t (n INT)")
    for number, engine in enumerate([tidewater_engine, sa.create_engine(tidewater_url)]):
        with engine.begin() as connection:
            connection.execute(sa.text("INSERT INTO t VALUES (:n)"), {"n": number})
    with pymysql.connect(unix_socket=tidewater_socket, user="root", database="test", autocommit=True) as client:
        client.query("INSERT INTO t VALUES (2)")
    cursor.execute("SELECT n FROM t ORDER BY n")
    assert cursor.fetchall() == ((0,), (1,), (2,))


@pytest.fixture(scope="module")
def shop(tidewater_template, tidewater_template_url):
    tidewater_template.cursor().execute("CREATE TABLE item (id INT PRIMARY KEY AUTO_INCREMENT, name TEXT)")
    engine = sa.create_engine(tidewater_template_url)
    with engine.begin() as connection:
        connection.execute(sa.text("INSERT INTO item (name) VALUES ('first'), ('second')"))
    engine.dispose()
    # The connections that tests forget to close.
    return []


@pytest.mark.parametrize("repetition", [1, 2, 3])
def test_each_test_gets_a_branch_of_the_template(
    shop, tidewater_database, tidewater_connection, tidewater_socket, repetition
):
    cursor = tidewater_connection.cursor()
    cursor.execute("CREATE TABLE own (n INT)")
    cursor.execute("INSERT INTO item (name) VALUES ('third')")
    cursor.execute("SELECT id FROM item ORDER BY id")
    assert cursor.fetchall() == ((1,), (2,), (3,))
    tidewater_connection.commit()
    shop.append(tidewater_database.connect())
    shop[-1].cursor().execute("DELETE FROM item WHERE id = 1")
    shop.append(pymysql.connect(unix_socket=tidewater_socket, user="root", database="test"))
    shop[-1].query("DELETE FROM item WHERE id = 2")


def test_a_project_loads_only_what_it_uses(run_python, tmp_path):
    (tmp_path / "test_project.py").write_text(
        """
import os, sys

def test_without_fixtures():
    assert "tidewater_db.pytest_plugin" in sys.modules
    assert "tidewater_db._native" not in sys.modules

def test_with_fixtures(tidewater_database, tidewater_socket):
    global database, socket
    database, socket = tidewater_database, tidewater_socket
    assert os.path.exists(socket) and "sqlalchemy" not in sys.modules

def test_afterward():
    assert database.closed and not os.path.exists(socket)
"""
    )
    assert "3 passed" in run_python(["-m", "pytest", "test_project.py"])
