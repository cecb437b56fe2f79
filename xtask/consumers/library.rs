//! Embeds the database, and checks that only committed rows are there after it is opened again.

use tidewater::blocking::Database;

fn main() -> Result<(), tidewater::Error> {
    let database = Database::open("database")?;
    let mut connection = database.connect()?;
    connection
        .execute("CREATE TABLE test.ship (id INT PRIMARY KEY, name VARCHAR(20), tons DECIMAL(6, 1))", ())?;
    connection.execute("INSERT INTO test.ship VALUES (1, ?, 100.5), (2, ?, 20.2)", ("Pelican", "Heron"))?;
    assert!(connection.execute("INSERT INTO test.ship VALUES (1, 'Twin', 0)", ()).is_err());
    connection.execute("BEGIN", ())?;
    connection.execute("DELETE FROM test.ship", ())?;
    drop(connection);
    database.close();

    let database = Database::open("database")?;
    let sql = "SELECT GROUP_CONCAT(name ORDER BY name), CAST(SUM(tons) AS CHAR) FROM test.ship";
    let (names, tons): (String, String) = database.connect()?.query_one(sql, ())?;
    assert_eq!((names.as_str(), tons.as_str()), ("Heron,Pelican", "120.7"));
    Ok(())
}
