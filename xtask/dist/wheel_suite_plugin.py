"""A pytest plugin that adapts the two places where SQLAlchemy's suite depends on the name of the driver."""

import pytest


@pytest.hookimpl(tryfirst=True)
def pytest_collection() -> None:
    # SQLAlchemy's test modules can be imported only after its own plugin has started.
    from sqlalchemy.testing.exclusions import SpecPredicate

    initialize = SpecPredicate.__init__

    def expect_the_same_as_of_pymysql(self: SpecPredicate, db: str, *arguments: object, **options: object) -> None:
        initialize(self, db.replace("+pymysql", "+tidewater"), *arguments, **options)

    SpecPredicate.__init__ = expect_the_same_as_of_pymysql

    from sqlalchemy.testing.suite import ServerSideCursorsTest
    from tidewater_db.cursors import SSCursor

    ServerSideCursorsTest._is_server_side = lambda _, cursor: isinstance(cursor, SSCursor)
