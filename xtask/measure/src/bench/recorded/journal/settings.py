import os

import pymysql

pymysql.install_as_MySQLdb()

from django.db.backends.mysql.base import DatabaseWrapper  # noqa: E402

# All servers understand the dialect of MySQL. For MariaDB, Django would write INSERT ... RETURNING.
DatabaseWrapper.mysql_is_mariadb = False

SERVER = {"HOST": "127.0.0.1", "PORT": os.environ["DATABASE_PORT"], "USER": "root", "NAME": "django"}
DATABASES = {"default": {"ENGINE": "django.db.backends.mysql", **SERVER}}
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
SECRET_KEY, ALLOWED_HOSTS, ROOT_URLCONF, STATIC_URL, TIME_ZONE = "secret", ["127.0.0.1"], "journal.urls", "/s/", "UTC"
PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]
INSTALLED_APPS = [f"django.contrib.{app}" for app in ["admin", "auth", "contenttypes", "sessions", "messages"]]
INSTALLED_APPS.append("journal")
MIDDLEWARE = [
    "django.contrib.sessions.middleware.SessionMiddleware",
    "django.contrib.auth.middleware.AuthenticationMiddleware",
    "django.contrib.messages.middleware.MessageMiddleware",
]

PAGES = {
    "journal/article_list.html": """{{ user }} {{ paginator.num_pages }} {% for article in object_list %}
        {{ article }} {{ article.author }} {{ article.category }} {{ article.tags.all|join:"," }} {% endfor %}
        {% for category in view.categories %} {{ category }} {{ category.articles }} {% endfor %}""",
    "journal/article_detail.html": """{{ user }} {{ article.body }} {{ article.author }} {{ article.category }}
        {{ article.tags.all|join:"," }} {{ article.get_previous_by_published }} {{ article.get_next_by_published }}
        {{ view.comments|join:"," }} {{ view.related|join:"," }}""",
}
TEMPLATES = [
    {
        "BACKEND": "django.template.backends.django.DjangoTemplates",
        "OPTIONS": {
            "loaders": [
                ("django.template.loaders.locmem.Loader", PAGES),
                "django.template.loaders.app_directories.Loader",
            ],
            "context_processors": [
                "django.template.context_processors.request",
                "django.contrib.auth.context_processors.auth",
                "django.contrib.messages.context_processors.messages",
            ],
        },
    }
]
