"""A generated film database and queries on it: skewed references, columns that go together, links many to many."""

import itertools
import random

FILMS, PEOPLE, COMPANIES, KEYWORDS = 60_000, 80_000, 5_000, 10_000
COUNTRIES = ["us", "gb", "fr", "de", "in", "jp", "it", "es", "ca", "kr"] + [f"c{n}" for n in range(50)]

# The first column is the primary key; columns that end in `_id` have an index.
TABLES = {
    "kind": "id INT, label VARCHAR(20)",
    "role": "id INT, label VARCHAR(20)",
    "film": "id INT, kind_id INT, made INT, votes INT, minutes INT, country VARCHAR(8), lang INT, title VARCHAR(40)",
    "person": "id INT, born INT, country VARCHAR(8), city INT, name VARCHAR(40)",
    "company": "id INT, country VARCHAR(8), founded INT, name VARCHAR(40)",
    "keyword": "id INT, topic INT, word VARCHAR(20)",
    "credit": "id INT, film_id INT, person_id INT, role_id INT, billing INT",
    "production": "id INT, film_id INT, company_id INT, stake INT",
    "tag": "id INT, film_id INT, keyword_id INT",
    "review": "id INT, film_id INT, stars INT, written INT",
}
# How a table is joined: its column, and the table whose key that is.
REFERENCES = [
    ("film", "kind_id", "kind"),
    ("credit", "film_id", "film"),
    ("credit", "person_id", "person"),
    ("credit", "role_id", "role"),
    ("production", "film_id", "film"),
    ("production", "company_id", "company"),
    ("tag", "film_id", "film"),
    ("tag", "keyword_id", "keyword"),
    ("review", "film_id", "film"),
]


def rows():
    """The rows of each table."""
    dice = random.Random(1)

    def skewed(count, skew):
        """Draws numbers below `count` by Zipf's law; which ones are frequent has nothing to do with their order."""
        values = dice.sample(range(count), count)
        weights = list(itertools.accumulate((rank + 1) ** -skew for rank in range(count)))
        return lambda: dice.choices(values, cum_weights=weights)[0]

    def country():
        return min(int(dice.paretovariate(0.9)) - 1, len(COUNTRIES) - 1)

    def text(words):
        return " ".join(dice.choice("abcdefghiklmnoprstuw") + f"{dice.getrandbits(20):x}" for _ in range(words))

    films = []
    for number in range(FILMS):
        kind, land = min(int(dice.expovariate(0.7)), 6), country()
        made = 2025 - min(int(dice.expovariate(1 / (24 - 3 * kind))), 120)
        lang = land % 25 if dice.random() < 0.9 else dice.randrange(25)
        minutes = max(1, int(dice.gauss(105 - 14 * kind, 12)))
        films.append((number, kind, made, int(dice.lognormvariate(3, 2)), minutes, COUNTRIES[land], lang, text(3)))
    # Films with more votes have more of everything.
    weights = list(itertools.accumulate((film[3] + 5) ** 0.6 for film in films))

    def of_films(count):
        return enumerate(dice.choices(films, cum_weights=weights, k=count))

    people = []
    for number in range(PEOPLE):
        land = country()
        born = None if dice.random() < 0.3 else 2005 - int(dice.gammavariate(3, 12))
        people.append((number, born, COUNTRIES[land], land * 20 + min(int(dice.expovariate(0.3)), 19), text(2)))
    person, company, keyword = skewed(PEOPLE, 0.6), skewed(COMPANIES, 1.0), skewed(KEYWORDS, 1.0)
    credits = []
    for number, film in of_films(400_000):
        role = min(int(dice.expovariate(0.5)), 11)
        credits.append((number, film[0], person(), role, 1 + int(dice.expovariate(1 / (2 + 3 * role)))))
    return {
        "kind": [(number, f"kind{number}") for number in range(7)],
        "role": [(number, f"role{number}") for number in range(12)],
        "film": films,
        "person": people,
        "company": [(n, COUNTRIES[country()], 2020 - int(dice.expovariate(0.04)), text(2)) for n in range(COMPANIES)],
        "keyword": [(number, int(dice.expovariate(0.02)), f"word{number}") for number in range(KEYWORDS)],
        "credit": credits,
        "production": [(n, film[0], company(), dice.randrange(100)) for n, film in of_films(100_000)],
        "tag": [(number, film[0], keyword()) for number, film in of_films(200_000)],
        "review": [
            (number, film[0], min(10, max(1, int(dice.gauss(6.5, 2)))), min(2025, film[2] + int(dice.expovariate(0.3))))
            for number, film in of_films(150_000)
        ],
    }


def condition(table, data, dice):
    """A condition on a table, with the values of one of its rows."""
    row = dice.choice(data[table])
    return dice.choice(
        {
            "kind": lambda: [f"kind.label = '{row[1]}'"],
            "role": lambda: [f"role.label = '{row[1]}'"],
            "film": lambda: [
                f"film.made = {row[2]}",
                f"film.made BETWEEN {row[2] - 5} AND {row[2]}",
                f"film.votes > {row[3] * 20}",
                f"film.votes = {row[3]}",
                f"film.minutes < {row[4]}",
                f"film.country = '{row[5]}'",
                f"film.title LIKE '{row[7][:2]}%'",
            ],
            "person": lambda: [
                f"person.born = {row[1]}" if row[1] else "person.born IS NULL",
                f"person.city = {row[3]}",
                f"person.name LIKE '{row[4][:3]}%'",
            ],
            "company": lambda: [f"company.country = '{row[1]}'", f"company.founded < {row[2]}"],
            "keyword": lambda: [f"keyword.topic = {row[1]}", f"keyword.word = '{row[2]}'"],
            "credit": lambda: [f"credit.billing = {row[4]}", f"credit.billing > {row[4]}"],
            "production": lambda: [f"production.stake > {row[3]}"],
            "tag": lambda: [f"tag.id < {row[0]}"],
            "review": lambda: [f"review.stars = {row[2]}", f"review.written = {row[3]}"],
        }[table]()
    )


def pair(data, dice):
    """A table, and conditions on two of its columns that go together."""
    film, person, credit = (dice.choice(data[table]) for table in ("film", "person", "credit"))
    return dice.choice(
        [
            ("film", f"film.country = '{film[5]}' AND film.lang = {film[6]}"),
            ("film", f"film.kind_id = {film[1]} AND film.minutes BETWEEN {film[4] - 5} AND {film[4] + 5}"),
            ("film", f"film.made < {film[2]} AND film.minutes > {film[4]}"),
            ("person", f"person.country = '{person[2]}' AND person.city = {person[3]}"),
            ("credit", f"credit.role_id = {credit[3]} AND credit.billing > {credit[4]}"),
        ]
    )


class Join:
    """Some connected tables, with conditions on about half of them."""

    def __init__(self, size, data, dice):
        self.tables = [dice.choice(["film", "credit", "tag"])]
        while len(self.tables) < size:
            self.tables.append(dice.choice([table for table in TABLES if self.links(table, self.tables)]))
        restricted = dice.sample(self.tables, (size + 1) // 2)
        self.conditions = {table: condition(table, data, dice) for table in restricted}

    @staticmethod
    def links(table, others):
        """The equalities by which a table can be joined to others; none if it is one of them."""
        found = [
            f"{own}.{column} = {key}.id"
            for own, column, key in REFERENCES
            if (own == table and key in others) or (key == table and own in others)
        ]
        of_film = [own for own, _, key in REFERENCES if key == "film"]
        if table in of_film:
            found += [f"{table}.film_id = {other}.film_id" for other in others if other in of_film]
        return [] if table in others else found[:1]

    def text(self, items, order=None, keyword="JOIN"):
        order = order or self.tables
        joins = "".join(
            f" {keyword} {table} ON {self.links(table, order[:at])[0]}" for at, table in enumerate(order) if at
        )
        where = " AND ".join(self.conditions[table] for table in order if table in self.conditions)
        return f"SELECT {items} FROM {order[0]}{joins}" + (f" WHERE {where}" if where else "")

    def count_text(self, tables=None):
        """A query for the rows that the join of these connected tables has. It multiplies counts film by film."""
        tables = sorted(tables or self.tables)
        keys = {"film": "id"} | {own: column for own, column, key in REFERENCES if key == "film"}
        parts = []
        for table in (table for table in tables if table in keys):
            own = [table] + [other for other in tables if other not in keys and self.links(other, [table])]
            parts.append(f"({self.text(f'{table}.{keys[table]} AS film, COUNT(*) AS n', own)} GROUP BY 1) {table}")
        if not parts:
            return self.text("COUNT(*)", tables)
        product = " * ".join(f"{table}.n" for table in tables if table in keys)
        return f"SELECT COALESCE(SUM({product}), 0) FROM {parts[0]}" + "".join(
            f" JOIN {part} USING (film)" for part in parts[1:]
        )
