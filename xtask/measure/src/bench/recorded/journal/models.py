from django.contrib.auth.models import User
from django.db import models


class Named(models.Model):
    name = models.CharField(max_length=200)
    slug = models.SlugField(unique=True)

    class Meta:
        abstract = True

    def __str__(self) -> str:
        return str(self.name)


class Category(Named):
    pass


class Tag(Named):
    pass


class Article(Named):
    body = models.TextField()
    published = models.DateTimeField(db_index=True)
    is_public = models.BooleanField(default=True)
    author = models.ForeignKey(User, models.PROTECT)
    category = models.ForeignKey(Category, models.PROTECT)
    tags = models.ManyToManyField(Tag)


class Comment(models.Model):
    article = models.ForeignKey(Article, models.CASCADE)
    author = models.ForeignKey(User, models.CASCADE)
    text = models.TextField()
    created = models.DateTimeField(auto_now_add=True)

    def __str__(self) -> str:
        return f"{self.author}: {self.text}"
