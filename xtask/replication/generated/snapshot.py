"""Reads definitions, accounts and rows as facts that are spelled alike on all servers.

`tidewater migrate` compares checksums and the text of `SHOW CREATE`. This reads `information_schema` and whole rows,
and runs views and routines.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator
from contextlib import closing
from dataclasses import dataclass
from typing import Any

import pymysql

from ..servers import Server
from .model import quoted

# The key is the kind of a fact, the name of its object, and further names.
Snapshot = dict[tuple[str, ...], Any]
Row = dict[str, Any]

ERROR = "an error"
TEXTS = ("char", "varchar", "tinytext", "text", "mediumtext", "longtext")
BINARIES = ("binary", "varbinary", "tinyblob", "blob", "mediumblob", "longblob", "bit", "geometry")
# Tidewater stores these types of MariaDB as text, with a constraint whose name has this part.
TEXT_TYPES = {"uuid": "char(36)", "inet4": "varchar(15)", "inet6": "varchar(39)"}
TYPE_CONSTRAINT = "$type$"
SYNONYMS = {"now": "current_timestamp", "ucase": "upper", "lcase": "lower", "!=": "<>", "mod": "%"}
# Modes that only one kind of server has.
PRIVATE_MODES = {"NO_AUTO_CREATE_USER", "TIME_ROUND_FRACTIONAL", "TIME_TRUNCATE_FRACTIONAL", ""}
PRIVILEGE_NAMES = {"BINLOG MONITOR": "REPLICATION CLIENT"}


@dataclass(frozen=True)
class Difference:
    # Shrinking keeps the kind.
    kind: str
    # The name of a table or other object, if one is known.
    hint: str
    text: str


def compare(expected: Snapshot, found: Snapshot, where: str) -> Difference | None:
    for key in sorted(expected.keys() | found.keys(), key=lambda key: (key[0] in ("rows", "result"), len(key), key)):
        ours, theirs = expected.get(key), found.get(key)
        if ours == theirs:
            continue
        if isinstance(ours, Counter) and isinstance(theirs, Counter):
            ours, theirs = (dict(next(iter(rows), ())) for rows in (ours - theirs, theirs - ours))
        if isinstance(ours, dict) and isinstance(theirs, dict) and ours and theirs:
            names = [name for name in ours | theirs if ours.get(name) != theirs.get(name) or name == "id"]
            ours, theirs = ({name: values.get(name) for name in names} for values in (ours, theirs))
        text = f"{' '.join(key)}: expected {ours!r:.400}, but {where} has {theirs!r:.400}"
        return Difference(f"{where} {key[0]}", re.findall(r"\w+", key[1].split("@")[0].split(".")[-1])[0], text)
    return None


def take(server: Server, databases: Collection[str], users: Collection[str] = ()) -> Snapshot:
    """`users` are names without hosts."""
    with closing(Reader(server, databases)) as reader:
        facts = dict([*reader.tables(), *reader.constraints(), *reader.programs(), *reader.accounts(users)])
    # A grant outlives its table, but no statement can create such a grant on another server.
    tables = {key[1].replace("`", "") for key in facts if key[0] == "table"}
    return {key: fact for key, fact in facts.items() if key[0] != "grant" or key[2] in tables or key[2][-1:] in "*"}


def words(expression: str | None) -> str | None:
    """Servers print an expression with their own quotes, parentheses and introducers."""
    if not expression:
        return None
    text = expression.replace("\\'", "'")
    text = re.sub(r"_latin1 x'(\w*)'", lambda found: f"'{bytes.fromhex(found[1]).decode('latin1')}'", text)
    text = re.sub(r"_(utf8mb[34]|latin1)\s?(?=')", "", text, flags=re.IGNORECASE)
    tokens = re.findall(r"'[^']*'|\w+|[^\s\w`\"(),']+", text)
    return " ".join(_literal(token) if "'" in token else SYNONYMS.get(token.lower(), token.lower()) for token in tokens)


def _literal(text: str) -> str:
    """MySQL's `information_schema` shows the bytes of a string in an expression as if they were Latin-1."""
    try:
        return _literal(text.encode("latin1").decode()) if not text.isascii() else text
    except UnicodeError:
        return text


def _modes(modes: str) -> list[str]:
    return sorted(set(modes.split(",")) - PRIVATE_MODES)


def _type(name: str) -> str:
    """Display widths matter only with ZEROFILL."""
    name = TEXT_TYPES.get(name, name)
    return name if "zerofill" in name else re.sub(r"(?<=int)\(\d+\)|(?<=year)\(4\)", "", name)


def _pick(row: Row, names: str) -> Row:
    """`utf8` is another name of `utf8mb3`, and MySQL shows the strings in a program without their escapes."""
    values = {name: row[name] and re.sub("^utf8_", "utf8mb3_", row[name]) for name in names.split()}
    return {name: value and value.replace("\\\\", "\\") for name, value in values.items()}


class Reader:
    def __init__(self, server: Server, databases: Collection[str]) -> None:
        self.is_mariadb, self.databases = server.name == "mariadb", databases
        # Without decoders, each value arrives as the server's text.
        self.connection = server.connect(conv=pymysql.converters.encoders, use_unicode=False)
        self.query("SET time_zone = '+00:00', sql_mode = '', NAMES utf8mb4 COLLATE utf8mb4_general_ci")

    def close(self) -> None:
        self.connection.close()

    def query(self, sql: str) -> list[Row]:
        with self.connection.cursor() as cursor:
            cursor.execute(sql)
            names = [column[0].lower() for column in cursor.description or ()]
            texts = ((v if v is None else v.decode(errors="backslashreplace") for v in row) for row in cursor)
            return [dict(zip(names, row, strict=True)) for row in texts]

    def catalog(self, view: str, schema: str, name: str) -> Iterator[tuple[str, Row]]:
        """Yields each row with the quoted name of its object. Some servers ignore case in the condition."""
        names = ", ".join(f"'{database}'" for database in self.databases)
        for row in self.query(f"SELECT * FROM information_schema.{view} WHERE {schema} IN ({names})"):
            if row[schema] in self.databases:
                yield f"{row[schema]}.{quoted(row[name])}", row

    def result(self, *statements: str) -> Counter[tuple[Any, ...]] | str:
        try:
            return Counter(tuple(row.items()) for sql in statements for row in self.query(sql))
        except pymysql.Error:
            self.connection.ping(reconnect=False)
            return ERROR

    def tables(self) -> Iterator[tuple[tuple[str, ...], Any]]:
        for _, row in self.catalog("schemata", "schema_name", "schema_name"):
            yield ("database", row["schema_name"]), row["default_collation_name"]
        columns = defaultdict(list)
        for table, row in self.catalog("columns", "table_schema", "table_name"):
            columns[table].append(row)
        for table, row in self.catalog("tables", "table_schema", "table_name"):
            if row["table_type"] != "BASE TABLE":
                continue
            ordered = sorted(columns[table], key=lambda column: int(column["ordinal_position"]))
            names = [column["column_name"] for column in ordered]
            yield ("table", table), {"columns": names, **_pick(row, "table_collation table_comment")}
            for column in ordered:
                yield ("column", table, column["column_name"]), self._column(column)
            yield ("rows", table), self.result(f"SELECT {', '.join(map(self._exact, ordered))} FROM {table}")
        for table, row in self.catalog("partitions", "table_schema", "table_name"):
            if name := row["partition_name"]:
                # LINEAR is documented as ignored.
                method = row["partition_method"].removeprefix("LINEAR ")
                bounds = words(row["partition_expression"]), words(row["partition_description"])
                yield ("partition", table, name), (method, *bounds)

    def constraints(self) -> Iterator[tuple[tuple[str, ...], Any]]:
        for table, row in self.catalog("statistics", "table_schema", "table_name"):
            is_visible = row.get("is_visible", "YES") == "YES" and row.get("ignored", "NO") == "NO"
            part: Row = {"visible": is_visible, "expression": words(row.get("expression"))}
            key = ("index", table, row["index_name"], row["seq_in_index"])
            # MariaDB's long unique key becomes an index on a hash.
            is_hash = self.is_mariadb and row["index_type"] == "HASH" or "sha2" in (part["expression"] or "")
            yield key, "a unique hash" if is_hash else part | _pick(row, "non_unique column_name sub_part")
        rules = {
            (table, row["constraint_name"]): [
                row[rule].replace("NO ACTION", "RESTRICT") for rule in ("update_rule", "delete_rule")
            ]
            for table, row in self.catalog("referential_constraints", "constraint_schema", "table_name")
        }
        for table, row in self.catalog("key_column_usage", "table_schema", "table_name"):
            if row["referenced_table_name"]:
                parent = _pick(row, "column_name referenced_table_schema referenced_table_name referenced_column_name")
                name = row["constraint_name"]
                yield ("foreign key", table, name), parent | {"rules": rules.get((table, name))}
        yield from self._checks()

    def programs(self) -> Iterator[tuple[tuple[str, ...], Any]]:
        for view, row in self.catalog("views", "table_schema", "table_name"):
            yield ("view", view), _pick(row, "check_option security_type definer")
            yield ("result", view), self.result(f"SELECT * FROM {view}")
        for name, row in self.catalog("routines", "routine_schema", "routine_name"):
            traits = "routine_definition is_deterministic sql_data_access security_type routine_comment definer"
            yield (row["routine_type"].lower(), name), _pick(row, traits) | {"modes": _modes(row["sql_mode"])}
            if row["routine_type"] == "FUNCTION":
                yield ("result", name), self.result(f"SELECT {name}('a', 'A') AS result")
            else:
                yield ("result", name), self.result(f"CALL {name}(1.5, @total)", "SELECT @total AS result")
        for name, row in self.catalog("parameters", "specific_schema", "specific_name"):
            parameter = _pick(row, "parameter_mode parameter_name data_type character_maximum_length collation_name")
            yield ("parameter", name, row["ordinal_position"]), parameter
        for name, row in self.catalog("triggers", "trigger_schema", "trigger_name"):
            traits = "event_manipulation event_object_table action_order action_timing action_statement definer"
            yield ("trigger", name), _pick(row, traits) | {"modes": _modes(row["sql_mode"])}
        for name, row in self.catalog("events", "event_schema", "event_name"):
            traits = "event_definition execute_at interval_value interval_field starts on_completion time_zone definer"
            yield ("event", name), _pick(row, traits) | {"modes": _modes(row["sql_mode"])}

    def accounts(self, users: Collection[str]) -> Iterator[tuple[tuple[str, ...], Any]]:
        for row in self.query("SELECT * FROM mysql.user") if users else ():
            if row["user"] not in users:
                continue
            # MariaDB's roles have no host.
            is_role = row.get("is_role") == "Y"
            name = f"{row['user']}@{row['host'] or '%'}"
            account = quoted(row["user"]) if is_role else f"{quoted(row['user'])}@'{row['host']}'"
            yield ("account", name), self._account(account, row, is_role)
            for line in self.query(f"SHOW GRANTS FOR {account}"):
                [text] = line.values()
                yield from ((("grant", name, *grant), True) for grant in _grants(text, row["user"]))

    def _account(self, account: str, row: Row, is_role: bool) -> Row | str:
        if is_role or not row["authentication_string"] and row.get("account_locked") == "Y":
            return "role"
        [text] = self.query(f"SHOW CREATE USER {account}")[0].values()
        options = r"ACCOUNT LOCK|REQUIRE SSL|MAX_\w+ \d+|INTERVAL \d+ DAY|PASSWORD HISTORY \d+|(?:ATTEMPTS|_TIME) \d+"
        if self.is_mariadb:
            roles = [row["default_role"]] if row["default_role"] else []
        else:
            condition = f"user = {self.connection.escape(row['user'])} AND host = '{row['host']}'"
            default_roles = self.query(f"SELECT * FROM mysql.default_roles WHERE {condition}")
            roles = sorted(role["default_role_user"] for role in default_roles if role["user"] == row["user"])
        settings = {"options": sorted(re.findall(options, text)), "default roles": roles}
        return settings | _pick(row, "plugin authentication_string")

    def _checks(self) -> Iterator[tuple[tuple[str, ...], Any]]:
        """Names are not compared, because those of MariaDB are unique only within a table."""
        checks = defaultdict(list)
        if self.is_mariadb:
            for table, row in self.catalog("check_constraints", "constraint_schema", "table_name"):
                checks[table].append(words(row["check_clause"]))
        else:
            clauses = dict(self.catalog("check_constraints", "constraint_schema", "constraint_name"))
            for table, row in self.catalog("table_constraints", "table_schema", "table_name"):
                if row["constraint_type"] == "CHECK" and TYPE_CONSTRAINT not in row["constraint_name"]:
                    clause = words(clauses[f"{row['table_schema']}.{quoted(row['constraint_name'])}"]["check_clause"])
                    checks[table].append(clause if row["enforced"] == "YES" else f"{clause} not enforced")
        for table, conditions in checks.items():
            yield ("checks", table), sorted(map(str, conditions))

    def _column(self, row: Row) -> Row:
        extra = row["extra"].lower()
        if row["data_type"] in TEXT_TYPES or row["character_set_name"] == "ascii":
            row = row | {"collation_name": "ascii"}
        flags = re.findall(r"auto_increment|on update|virtual|stored|invisible", extra)
        return {
            "type": _type(row["column_type"]),
            "default": self._default(row),
            "flags": sorted(flags),
            "expression": words(row["generation_expression"]),
            **_pick(row, "is_nullable collation_name column_comment"),
        }

    def _default(self, row: Row) -> str | None:
        """MariaDB quotes constants, and MySQL marks expressions."""
        default = row["column_default"]
        if default is None or self.is_mariadb and default == "NULL":
            return None
        if row["data_type"] == "timestamp" and default[0].isdigit():
            # MySQL's `information_schema` keeps the text from the time zone of the last ALTER TABLE.
            [shown] = self.query(f"SHOW CREATE TABLE {row['table_schema']}.{quoted(row['table_name'])}")
            name = re.escape(row["column_name"].replace("`", "``"))
            return str(re.findall(rf"`{name}` timestamp.*? DEFAULT '(.*?)'", shown["create table"])[0])
        if self.is_mariadb and default.startswith("'"):
            return str(default[1:-1].replace("''", "'").replace("\\\\", "\\"))
        if hexadecimal := re.fullmatch(r"0x(\w+)", default):
            return bytes.fromhex(hexadecimal[1]).decode("latin1")
        is_constant = re.fullmatch(r"[-\d.]+|b'[01]*'", default)
        if is_constant or not self.is_mariadb and "DEFAULT_GENERATED" not in row["extra"]:
            return str(default)
        return words(default)

    def _exact(self, column: Row) -> str:
        name, kind = quoted(column["column_name"]), column["data_type"]
        if kind == "float":
            return f"{name} * 1e0 AS {name}"
        if kind in BINARIES:
            return f"HEX({name}) AS {name}"
        if kind in TEXTS and column["character_set_name"] not in ("utf8mb4", "ascii"):
            return f"{name}, HEX({name}) AS {quoted('bytes of ' + column['column_name'])}"
        return name


def _grants(line: str, user: str) -> Iterator[tuple[str, ...]]:
    """Splits a line of `SHOW GRANTS` into single privileges and roles."""
    match = re.match(r"GRANT (.+?)(?: ON (.+?))? TO [`'](.+?)[`'](?:@| |$)", line)
    # MariaDB also lists the default role, and the privileges of a role's roles.
    if not match or match[3].replace("''", "'") != user:
        return
    granted, target = match[1], (match[2] or "").replace("`", "")
    for privilege, columns in re.findall(r"([^,(]+)(?:\(([^)]*)\))?", granted):
        privilege = privilege.strip(" ").replace("`", "").replace("'", "").removesuffix("@%")
        for column in columns.replace("`", "").split(", ") if privilege not in ("USAGE", "") else ():
            yield target, PRIVILEGE_NAMES.get(privilege, privilege), column
    if "GRANT OPTION" in line:
        yield target, "GRANT OPTION"
