"""The documented reasons for which a channel may stop, or `tidewater migrate` may refuse a source."""

import re
from dataclasses import dataclass

from .script import Script, Step


@dataclass(frozen=True)
class Limit:
    reason: str
    # Patterns that the statements and the error must contain.
    step: str
    error: str


UNMAPPED = r"x'(98|8740|8790)'"
TWIN_TABLE = r"CREATE TABLE IF NOT EXISTS (shop|crm)\.\S+( É`)? \(id INT, n INT\)"
OTHER_ROWS = "could leave other rows"
GENERATED_FROM_COUNTER = Limit("a column computed from AUTO_INCREMENT", r"AS \(n \* \(id", "refer to auto-increment")
# See docs/operations/replication.md, and docs/migrating-from-mariadb.md for the last three.
CHANNEL = [
    Limit("a change logged as a statement", r"STATEMENT\nUPDATE (shop|crm)\.", "a statement instead of rows"),
    Limit("a rename across the filter", r"RENAME TABLE other\..* TO shop\.", "both replicated and filtered"),
    Limit("names that differ only in case", TWIN_TABLE, "differ only in case"),
    Limit("bytes without a character", UNMAPPED, "Unicode cannot represent"),
    Limit("a foreign key on MyISAM", "FOREIGN KEY", "(?i)MyISAM ignores the foreign keys"),
    Limit("a foreign key that MyISAM never had", "DROP FOREIGN KEY", r"Can't DROP .* DROP FOREIGN KEY"),
    Limit("hashed partitions", "(TRUNCATE|EXCHANGE) PARTITION", OTHER_ROWS),
    Limit("the order of new AUTO_INCREMENT values", "ADD .* INT AUTO_INCREMENT", OTHER_ROWS),
    Limit("a conversion that may differ", "ALTER TABLE .* MODIFY ", OTHER_ROWS),
    Limit("a default that depends on lc_time_names", r"(?s)lc_time_names.*ALTER.*MONTHNAME", OTHER_ROWS),
    Limit("a statement that failed on MariaDB", "REVOKE ALL", "failed on the source with error 1269"),
    Limit("the collation of an unmoved database", r"(?s)USE other.*CREATE FUNCTION", "default database, which is not"),
    GENERATED_FROM_COUNTER,
    Limit("an account that GRANT creates", "GRANT .* TO ", "not allowed to create a user with GRANT"),
    Limit("duplicates that ALTER IGNORE removes", "ALTER IGNORE", "ALTER IGNORE"),
]
# See docs/migrating.md.
MIGRATE = [
    Limit("names that differ only in case", TWIN_TABLE, "differ only in case"),
    Limit("bytes without a character", UNMAPPED, "do not survive the conversion to Unicode"),
    GENERATED_FROM_COUNTER,
]


def may_stop(step: Step) -> bool:
    return any(re.search(limit.step, "\n".join(step)) for limit in CHANNEL)


def reason(limits: list[Limit], steps: Script, error: str) -> str | None:
    text = "\n".join(statement for step in steps for statement in step)
    matches = (limit for limit in limits if re.search(limit.step, text) and re.search(limit.error, error))
    return next((limit.reason for limit in matches), None)
