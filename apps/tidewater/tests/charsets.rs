//! Clients that speak another charset than UTF-8.

use mysql_async::prelude::Queryable;
use mysql_async::{Row, Value};

use crate::server_process::ServerProcess;

/// Numbers of `latin1_swedish_ci` and `gbk_chinese_ci`.
const LATIN1: u16 = 8;
const GBK: u16 = 28;

#[tokio::test(flavor = "multi_thread")]
async fn text_comes_and_goes_in_the_charset_of_the_client() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let server = ServerProcess::start(folder.path());
    let mut conn = server.connect().await;
    conn.query_drop(
        "CREATE DATABASE t; USE t; \
         CREATE TABLE texts (id INT PRIMARY KEY, l VARCHAR(9) CHARACTER SET latin1, u VARCHAR(9), b VARBINARY(9)); \
         INSERT INTO texts VALUES (1, 'é€', 'é一', 'é')",
    )
    .await
    .expect("a table");

    // Drivers decode by the number in the column's definition: a latin1 column goes out in UTF-8, and says so.
    let row: Row = conn.query_first("SELECT l FROM texts").await.expect("a query").expect("a row");
    assert_eq!(row[0], Value::Bytes("é€".into()));
    assert_ne!(row.columns_ref()[0].character_set(), LATIN1);

    conn.query_drop("SET NAMES latin1").await.expect("a charset");
    let row: Row = conn.query_first("SELECT l, u, b FROM texts").await.expect("a query").expect("a row");
    assert_eq!(row[0], Value::Bytes(b"\xe9\x80".into()));
    assert_eq!(row[1], Value::Bytes(b"\xe9?".into()));
    assert_eq!(row[2], Value::Bytes("é".into()));
    assert_eq!(row.columns_ref()[1].character_set(), LATIN1);
    // Text that is stored as bytes is stored as the client wrote it.
    conn.exec_drop("INSERT INTO texts VALUES (?, ?, ?, ?)", (2, &b"\xfc"[..], &b"\xfc"[..], &b"\xfc"[..]))
        .await
        .expect("parameters in latin1");

    conn.query_drop("SET NAMES gbk").await.expect("a charset");
    let row: Row =
        conn.query_first("SELECT u FROM texts WHERE id = 1").await.expect("a query").expect("a row");
    assert_eq!(row[0], Value::Bytes(b"\xa8\xa6\xd2\xbb".into()));
    assert_eq!(row.columns_ref()[0].character_set(), GBK);

    conn.query_drop("SET NAMES utf8mb4").await.expect("a charset");
    let row: (String, String, Vec<u8>) =
        conn.query_first("SELECT l, u, b FROM texts WHERE id = 2").await.expect("a query").expect("a row");
    assert_eq!(row, ("ü".to_owned(), "ü".to_owned(), b"\xfc".to_vec()));
}

/// As `mysql_real_escape_string` does it: a byte that begins no whole character is escaped, too.
fn escaped(value: &[u8], charset: tidewater_types::Charset) -> Vec<u8> {
    let (mut rest, mut out) = (value, Vec::new());
    while let Some(first) = rest.first() {
        let length = charset.code_length(rest);
        if length == 1 && matches!(first, b'\'' | b'\\' | 0x80..) {
            out.push(b'\\');
        }
        out.extend_from_slice(&rest[..length]);
        rest = &rest[length..];
    }
    out
}

#[tokio::test(flavor = "multi_thread")]
async fn binary_values_keep_their_bytes_in_every_charset() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let server = ServerProcess::start(folder.path());
    let mut conn = server.connect().await;
    conn.query_drop("CREATE DATABASE t; USE t; CREATE TABLE bytes (b BLOB)").await.expect("a table");
    let all_pairs = (0x80..=0xff).flat_map(|first| [b'\'', b'\\', b'a', 0x90].map(|second| [first, second]));
    let values = [all_pairs.flatten().collect(), b"\x87\x90".to_vec(), b"\x81' OR '1".to_vec()];
    for name in
        ["utf8mb3", "utf8mb4", "gbk", "gb18030", "sjis", "cp932", "big5", "ujis", "euckr", "cp1251", "latin1"]
    {
        let charset = tidewater_types::Charset::from_name(name).expect("a charset");
        conn.query_drop(format!("SET NAMES {name}")).await.expect("a charset");
        for (value, introducer) in values.iter().flat_map(|value| [(value, ""), (value, "_binary")]) {
            let head = format!("DELETE FROM bytes; INSERT INTO bytes VALUES ({introducer}'");
            conn.query_drop([head.as_bytes(), &escaped(value, charset), b"')"].concat())
                .await
                .expect("a row");
            let stored: Option<Vec<u8>> = conn.query_first("SELECT b FROM bytes").await.expect("a query");
            assert_eq!(stored.as_ref(), Some(value), "{name} {introducer}");
        }
    }
}
