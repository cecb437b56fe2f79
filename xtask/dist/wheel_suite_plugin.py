"""A pytest plugin that adapts the places where SQLAlchemy's suite depends on the name of the driver."""

import pytest


@pytest.hookimpl(tryfirst=True)
def pytest_collection() -> None:
    # SQLAlchemy's test modules can be imported only after its own plugin has started.
    from sqlalchemy.dialects.mysql.base import MySQLDialect
    from sqlalchemy.testing.exclusions import SpecPredicate

    # The suite looks for the hooks that create and empty tables only in the package of the dialect under test.
    MySQLDialect.load_provisioning()

    initialize = SpecPredicate.__init__

    def expect_the_same_as_of_pymysql(self: SpecPredicate, db: str, *arguments: object, **options: object) -> None:
        initialize(self, db.replace("+pymysql", "+tidewater"), *arguments, **options)

    SpecPredicate.__init__ = expect_the_same_as_of_pymysql

    from sqlalchemy.testing.suite import ServerSideCursorsTest
    from tidewater_db.cursors import SSCursor

    ServerSideCursorsTest._is_server_side = lambda _, cursor: isinstance(cursor, SSCursor)
