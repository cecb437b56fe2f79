from typing import Any

from django.db import migrations, models


def fill(apps: Any, _editor: object) -> None:
    for author in apps.get_model("django_project", "Author").objects.all():
        author.slug = author.name.lower()
        author.save()
        author.book_set.create(title="Untitled")


class Migration(migrations.Migration):
    dependencies = [("django_project", "first")]
    operations = [
        migrations.AddField("Author", "slug", models.CharField(max_length=20, null=True)),
        migrations.CreateModel(
            "Book",
            [
                ("id", models.AutoField(primary_key=True)),
                ("title", models.CharField(max_length=20, db_index=True)),
                ("author", models.ForeignKey("django_project.Author", models.CASCADE)),
            ],
            {"db_table": "book"},
        ),
        migrations.RunPython(fill),
        migrations.AlterField("Author", "slug", models.CharField(max_length=20, unique=True)),
    ]
