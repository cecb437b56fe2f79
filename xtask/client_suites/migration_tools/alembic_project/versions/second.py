from alembic import op
from sqlalchemy import Column, ForeignKey, Integer, String

revision, down_revision = "second", "first"


def upgrade() -> None:
    op.add_column("author", Column("slug", String(20)))
    op.create_table(
        "book",
        Column("id", Integer, primary_key=True),
        Column("title", String(20), index=True),
        Column("author_id", Integer, ForeignKey("author.id")),
    )
    op.execute("UPDATE author SET slug = LOWER(name)")
    op.execute("INSERT INTO book (title, author_id) SELECT 'Untitled', id FROM author")
    op.alter_column("author", "slug", existing_type=String(20), nullable=False)
    op.create_unique_constraint("by_slug", "author", ["slug"])
