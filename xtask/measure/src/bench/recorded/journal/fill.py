"""Stores the content that arrives as JSON on the standard input."""

import json
import sys

import django

django.setup()

from django.contrib.auth.models import User  # noqa: E402

from .models import Article, Category, Comment, Tag  # noqa: E402

content = json.load(sys.stdin)
for name in content["users"]:
    User.objects.create_superuser(name, password="secret")
for model, names in [(Category, content["categories"]), (Tag, content["tags"])]:
    model.objects.bulk_create(model(name=name, slug=name) for name in names)
users = User.objects.in_bulk(field_name="username")
categories, tags = (model.objects.in_bulk(field_name="slug") for model in [Category, Tag])
for post in content["posts"]:
    article = Article.objects.create(
        name=post["title"],
        slug=post["slug"],
        body=post["body"],
        published=post["date"] + "Z",
        author=users[post["author"]],
        category=categories[post["category"]],
    )
    article.tags.add(*(tags[name] for name in post["tags"]))
    Comment.objects.bulk_create(
        Comment(article=article, author=users[author], text=text) for author, text in post["comments"]
    )
