from os import environ

from alembic import context
from sqlalchemy import create_engine

engine = create_engine(
    f"mysql+pymysql://root@{environ['DB_HOST']}:{environ['DB_PORT']}/{environ['DB_NAME']}",
    connect_args={"init_command": f"SET tidewater_transactional_ddl = {environ['DB_TRANSACTIONAL']}"},
)
with engine.connect() as connection:
    context.configure(connection=connection, transactional_ddl=True)
    with context.begin_transaction():
        context.run_migrations()
