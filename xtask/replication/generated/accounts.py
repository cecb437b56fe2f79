"""Account statements."""

from .model import MOVED, ROLES, UNMOVED_USERS, USERS, Context, quoted

PRIVILEGES = ["SELECT", "INSERT, UPDATE", "DELETE", "CREATE VIEW, SHOW VIEW", "TRIGGER"]


def create_account(c: Context) -> None:
    user = c.pick(*USERS)
    c.run(
        f"CREATE USER IF NOT EXISTS {user} IDENTIFIED BY 'secret{c.random.randrange(9)}'{c.maybe(f' {_option(c)}')}",
        f"CREATE ROLE IF NOT EXISTS {c.pick(*ROLES)}",
        f"GRANT {_privilege(c)} TO {user}",
    )


def change_account(c: Context) -> None:
    _change(c, c.pick(*USERS), c.pick(*USERS))


def change_unmoved_account(c: Context) -> None:
    user = c.pick(*UNMOVED_USERS)
    if c.chance(0.2):
        c.run(c.pick("ALTER USER root@localhost PASSWORD EXPIRE NEVER", "GRANT SELECT ON shop.* TO root@localhost"))
    elif c.chance(0.3):
        both = f"{c.pick(*USERS)}, {user}"
        c.run(c.pick(f"GRANT {_privilege(c)} TO {both}", f"DROP USER IF EXISTS {both}"))
    else:
        _change(c, user, None)


def _change(c: Context, user: str, new_name: str | None) -> None:
    role = c.pick(*ROLES)
    default_role = f"SET DEFAULT ROLE {role} {'FOR' if c.is_mariadb else 'TO'} {user}"
    privilege = _privilege(c)
    statements: list[tuple[str, ...]] = [
        (f"ALTER USER {user} IDENTIFIED BY 'changed{c.random.randrange(9)}'",),
        (f"ALTER USER {user} {_option(c)}",),
        (f"GRANT {privilege} TO {user}{c.maybe(' WITH GRANT OPTION')}",),
        (f"GRANT {privilege} TO {user}", f"REVOKE {privilege} FROM {user}"),
        # Without the role, MariaDB can create a user of that name, which would outlive the run.
        (*c.only(c.is_mariadb, f"CREATE ROLE IF NOT EXISTS {role}"), f"GRANT {privilege} TO {role}"),
        (f"GRANT {role} TO {user}", *c.only(c.chance(0.5), default_role)),
        (f"REVOKE {role} FROM {user}",),
        (f"REVOKE ALL PRIVILEGES, GRANT OPTION FROM {user}",),
        (f"DROP USER {user}",),
        (f"DROP ROLE {role}",),
    ]
    if new_name:
        statements.append((f"RENAME USER {user} TO {new_name}",))
    if not c.is_mariadb:
        statements.append((f"ALTER USER {user} IDENTIFIED BY 'second' RETAIN CURRENT PASSWORD",))
        statements.append((f"SET PASSWORD FOR {user} = 'other'",))
    else:
        statements.append((f"SET PASSWORD FOR {user} = PASSWORD('other')",))
        statements.append((f"ALTER USER {user} IDENTIFIED VIA mysql_native_password USING PASSWORD('via')",))
    c.run(*c.pick(*statements))


def _option(c: Context) -> str:
    return c.pick(
        "ACCOUNT LOCK",
        "ACCOUNT UNLOCK",
        "REQUIRE SSL",
        "WITH MAX_USER_CONNECTIONS 3 MAX_QUERIES_PER_HOUR 100",
        "PASSWORD EXPIRE INTERVAL 90 DAY",
        *c.only(not c.is_mariadb, "FAILED_LOGIN_ATTEMPTS 3 PASSWORD_LOCK_TIME 2", "PASSWORD HISTORY 2"),
    )


def _privilege(c: Context) -> str:
    table = c.table()
    name = f"{table.database}.{quoted(table.name)}"
    return c.pick(
        f"{c.pick(*PRIVILEGES, 'PROCESS', 'REPLICATION CLIENT')} ON *.*",
        f"{c.pick(*PRIVILEGES, 'EXECUTE')} ON {c.pick(*MOVED, '`sh_p%`')}.*",
        *c.only(table.database in MOVED, f"{c.pick(*PRIVILEGES)} ON {name}", f"SELECT (id), UPDATE (n, s) ON {name}"),
    )
