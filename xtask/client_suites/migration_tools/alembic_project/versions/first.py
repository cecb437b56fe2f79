from alembic import op
from sqlalchemy import Column, Integer, String

revision, down_revision = "first", None


def upgrade() -> None:
    op.create_table("author", Column("id", Integer, primary_key=True), Column("name", String(20), nullable=False))
