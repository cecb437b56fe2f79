"""Creates a database in memory, runs a transaction, handles an error and reads rows."""

import tidewater_db

with tidewater_db.connect() as connection, connection.cursor(tidewater_db.DictCursor) as cursor:
    cursor.execute("CREATE TABLE item (name VARCHAR(40) PRIMARY KEY, stock INT NOT NULL)")
    cursor.executemany("INSERT INTO item VALUES (%s, %s)", [("anchor", 2), ("buoy", 10)])
    connection.commit()

    try:
        cursor.execute("INSERT INTO item VALUES (%(name)s, 1)", {"name": "buoy"})
    except tidewater_db.IntegrityError as error:
        print(error.args[1])
        connection.rollback()

    cursor.execute("SELECT name, stock FROM item ORDER BY name")
    for row in cursor:
        print(f"{row['name']}: {row['stock']}")
