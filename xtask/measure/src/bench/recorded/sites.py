"""Installs the applications, fills them with content, and records the statements of their page views."""

import datetime
import json
import random
import re
import shutil
import subprocess
import sys
import urllib.parse
import urllib.request
from abc import ABC, abstractmethod
from pathlib import Path
from typing import Any, NamedTuple

from servers import Client, Process

HERE = Path(__file__).resolve().parent
POSTS, FIRST_ID, PAGES = 2000, 101, 500
USERS = [f"user{number}" for number in range(20)]
CATEGORIES = [f"category{number}" for number in range(20)]
TAGS = [f"tag{number}" for number in range(200)]
SYLLABLES = [consonant + vowel for consonant in "bdklmnrst" for vowel in "aeiou"]
WORDS = [f"{first}{second}n" for first in SYLLABLES for second in SYLLABLES]
# `replay.lua` replaces it with a new value in each page view, so that writes neither collide nor change nothing.
UNIQUE = "UNIQUEVALUE"

Post = dict[str, Any]


class Page(NamedTuple):
    kind: str
    statements: list[str]


def generate(number: int) -> Post:
    dice = random.Random(number)

    def words(least: int, most: int) -> str:
        return " ".join(dice.choices(WORDS, k=dice.randint(least, most)))

    return {
        "id": FIRST_ID + number,
        "slug": f"post-{number}",
        "title": words(3, 8),
        "body": "\n\n".join(words(40, 120) for _ in range(dice.randint(2, 10))),
        "date": str(datetime.datetime(2020, 1, 1) + datetime.timedelta(hours=20 * number)),
        "author": dice.choice(USERS),
        "category": dice.choice(CATEGORIES),
        "tags": dice.sample(TAGS, dice.randint(1, 5)),
        "comments": [(dice.choice(USERS), words(5, 60)) for _ in range(dice.randint(0, 10))],
    }


class Browser:
    """Keeps cookies, follows redirections, and raises an exception for an error page."""

    def __init__(self, port: int) -> None:
        self.port = port
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor())

    def open(self, path: str, **form: object) -> str:
        data = urllib.parse.urlencode(form, doseq=True).encode() or None
        with self.opener.open(f"http://127.0.0.1:{self.port}{path}", data) as response:
            return str(response.read().decode())

    def submit(self, path: str, expected: str, **form: object) -> None:
        """Sends a form of Django, which has a token."""
        token = re.findall(r'name="csrfmiddlewaretoken" value="(\w+)"', self.open(path))[0]
        if expected not in self.open(path, csrfmiddlewaretoken=token, **form):
            raise RuntimeError(f"{path} refused the form")


class Site(ABC):
    # Also the name of its database.
    name: str
    # The percentage of each kind of page.
    mix: dict[str, int]
    # Patterns and their replacements, for writes that would fail or change nothing when they are repeated.
    rewrites: list[tuple[str, str]]
    # Removes the rows that a replay has added.
    cleanup: list[str]

    @abstractmethod
    def install(self, folder: Path, environment: list[str], content: bytes) -> list[object]:
        """Returns the command of the web server."""

    @abstractmethod
    def log_in(self, browser: Browser, user: str) -> None: ...

    @abstractmethod
    def visit(self, kind: str, post: Post, dice: random.Random, visitor: Browser, editor: Browser) -> None: ...


class WordPress(Site):
    name = "wordpress"
    mix = {"front": 20, "post": 40, "category": 10, "tag": 5, "archive": 5, "search": 5, "feed": 5, "admin": 5}
    mix["comment"] = 5
    rewrites = [(r"SET `comment_count` = '?\d+'?", "SET `comment_count` = `comment_count` + 1")]
    cleanup = ["DELETE FROM wp_comments WHERE comment_author LIKE 'replayed%'"]

    def install(self, folder: Path, environment: list[str], content: bytes) -> list[object]:
        if not shutil.which("php"):
            sys.exit("WordPress needs the packages php-cli and php-mysql")
        subprocess.run(
            ["apt-get", "-qq", "download", "wordpress", "wordpress-theme-twentytwenty*"], cwd=folder, check=True
        )
        for package in folder.glob("*.deb"):
            subprocess.run(["dpkg", "--extract", package, folder], check=True)
        root = folder / "usr/share/wordpress"
        # It may be a link out of the folder.
        (root / "wp-config.php").unlink(missing_ok=True)
        shutil.copy(HERE / "wp-config.php", root)
        subprocess.run([*environment, "php", HERE / "fill.php"], cwd=root, input=content, check=True)
        return [*environment, "php", "-d", "opcache.enable_cli=1", "-S", "127.0.0.1:{port}", "-t", root]

    def log_in(self, browser: Browser, user: str) -> None:
        browser.open("/wp-login.php", log=user, pwd="secret", redirect_to="/wp-admin/edit.php")

    def visit(self, kind: str, post: Post, dice: random.Random, visitor: Browser, editor: Browser) -> None:
        if kind == "admin":
            if post["category"] not in editor.open(f"/wp-admin/edit.php?paged={dice.randint(1, 5)}"):
                raise RuntimeError("the editor is not logged in")
        elif kind == "comment":
            form = {"author": UNIQUE, "email": f"{UNIQUE}@example.org", "comment": post["title"] + str(dice.random())}
            visitor.open("/wp-comments-post.php", comment_post_ID=post["id"], **form)
        else:
            paths = {
                "front": dice.choice(["/", "/", f"/page/{dice.randint(2, 20)}/"]),
                "post": f"/{post['slug']}/",
                "category": f"/category/{post['category']}/",
                "tag": f"/tag/{post['tags'][0]}/",
                "archive": f"/{post['date'][:4]}/{post['date'][5:7]}/",
                "search": f"/?s={dice.choice(WORDS)}",
                "feed": "/feed/",
            }
            visitor.open(paths[kind])


class Django(Site):
    name = "django"
    mix = {"list": 20, "detail": 40, "category": 10, "tag": 5, "search": 5, "login": 5, "admin": 10, "save": 5}
    rewrites = [(r"SET `last_login` = '[^']+'", "SET `last_login` = NOW(6)")]
    cleanup = [
        "DELETE FROM django_session WHERE session_key LIKE 'replayed%'",
        "DELETE FROM django_admin_log WHERE object_repr LIKE 'replayed%'",
    ]

    def install(self, folder: Path, environment: list[str], content: bytes) -> list[object]:
        subprocess.run([sys.executable, "-m", "venv", folder], check=True)
        python = [*environment, f"PYTHONPATH={HERE}", "DJANGO_SETTINGS_MODULE=journal.settings"]
        python += [str(folder / "bin/python"), "-Bm"]
        subprocess.run(
            [*python, "pip", "install", "-q", "--disable-pip-version-check", "django==5.2.*", "pymysql"], check=True
        )
        # The tables of the site have no migrations, and refer to those of `auth`.
        for argument in ["auth", "--run-syncdb"]:
            subprocess.run([*python, "django", "migrate", "-v0", argument], check=True)
        subprocess.run([*python, "journal.fill"], input=content, check=True)
        return [*python, "django", "runserver", "--noreload", "--nothreading", "127.0.0.1:{port}"]

    def log_in(self, browser: Browser, user: str) -> None:
        browser.submit("/admin/login/?next=/admin/", "Log out", username=user, password="secret")

    def visit(self, kind: str, post: Post, dice: random.Random, visitor: Browser, editor: Browser) -> None:
        if kind == "login":
            self.log_in(visitor, post["author"])
        elif kind == "admin":
            query = dice.choice(
                [f"p={dice.randint(1, 5)}", f"q={dice.choice(WORDS)}", f"category__id__exact={dice.randint(1, 20)}"]
            )
            editor.open(f"/admin/journal/article/?{query}")
        elif kind == "save":
            date, time = post["date"].split()
            editor.submit(
                f"/admin/journal/article/{post['id'] - FIRST_ID + 1}/change/",
                "was changed successfully",
                name=UNIQUE,
                slug=post["slug"],
                body=post["body"],
                published_0=date,
                published_1=time,
                is_public="on",
                author=USERS.index(post["author"]) + 1,
                category=CATEGORIES.index(post["category"]) + 1,
                tags=[TAGS.index(tag) + 1 for tag in post["tags"]],
            )
        else:
            paths = {
                "list": f"/?page={dice.choice([1, 1, dice.randint(2, 20)])}",
                "detail": f"/article/{post['slug']}/",
                "category": f"/category/{post['category']}/",
                "tag": f"/tag/{post['tags'][0]}/",
                "search": f"/?q={dice.choice(WORDS)}",
            }
            dice.choice([visitor, visitor, editor]).open(paths[kind])


def record(site: Site, folder: Path, port: int) -> list[Page]:
    """Sets up the site on the MariaDB of this port. A form, its submission and the page after it count as one page."""
    database, dice = Client(port), random.Random(0)
    database.run(f"CREATE DATABASE {site.name} COLLATE utf8mb4_general_ci")
    posts = [generate(number) for number in range(POSTS)]
    content = json.dumps({"users": USERS, "categories": CATEGORIES, "tags": TAGS, "posts": posts})
    command = site.install(folder, ["env", f"DATABASE_PORT={port}"], content.encode())
    kinds = [kind for kind, percent in site.mix.items() for _ in range(PAGES * percent // 100)]
    dice.shuffle(kinds)
    with Process(folder / "web.log", *command) as web:
        editor = Browser(web.port)
        site.log_in(editor, USERS[0])
        # The first view of a page stores options and caches.
        for kind in site.mix:
            site.visit(kind, dice.choice(posts), dice, Browser(web.port), editor)
        database.run("TRUNCATE mysql.general_log")
        database.run("SET GLOBAL log_output = 'TABLE', general_log = ON")
        for kind in kinds:
            database.run(f"DO '{kind}'")
            site.visit(kind, dice.choice(posts), dice, Browser(web.port), editor)
    database.run("SET GLOBAL general_log = OFF")

    # Each request has its own connection, which may outlast the response.
    views: list[Page] = []
    owners: dict[str, Page] = {}
    for thread, command_type, sql in database.run("SELECT thread_id, command_type, argument FROM mysql.general_log"):
        if sql.startswith("DO '"):
            views.append(Page(sql.split("'")[1], []))
        elif command_type == "Connect":
            owners[thread] = views[-1]
        elif command_type == "Query" and thread in owners:
            owners[thread].statements.append(sql)
    return [repeatable(site, page) for page in views]


def repeatable(site: Site, page: Page) -> Page:
    keys = re.findall(r"INSERT INTO `django_session` .*? VALUES \('(\w+)'", "\n".join(page.statements))
    statements = page.statements
    for pattern, replacement in site.rewrites + [(key, f"{UNIQUE}-{number}") for number, key in enumerate(keys)]:
        statements = [re.sub(pattern, replacement, sql) for sql in statements]
    return Page(page.kind, statements)
