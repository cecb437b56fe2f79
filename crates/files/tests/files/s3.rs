//! Files in a mock of S3 that has one bucket and does not verify signatures.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};

use crate::{Fixture, two_threads};

#[test]
fn files_are_written_to_and_read_from_a_bucket() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let keys = format!("endpoint=http://{}&access-key=a&secret-access-key=b", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        let mut objects = BTreeMap::from([("d/".to_owned(), Vec::new())]);
        listener.incoming().flatten().for_each(|socket| _ = serve(socket, &mut objects));
    });
    let compute = two_threads();
    let mut fixture = Fixture::computing_on(&compute);
    let rows = "WITH RECURSIVE n (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM n WHERE n < 900) \
                SELECT n, MD5(n) AS hash FROM n, (SELECT 1 UNION SELECT 2) twice";
    let export =
        |name: &str, format: &str| format!("{rows} INTO OUTFILE 's3://b/d/{name}?{keys}' FORMAT {format}");
    fixture.run(&[export("a.parquet", "PARQUET"), export("b.csv", "CSV")].join(";"));
    fixture.fails(&export("b.csv", "CSV"), "File 's3://b/d/b.csv' already exists");
    let sum = "SELECT CONCAT(COUNT(DISTINCT hash), ' ', SUM(n)) FROM";
    assert_eq!(fixture.value(&format!("{sum} 's3://b/d/*?{keys}'")), "900 1621800");
    assert_eq!(fixture.value(&format!("{sum} 's3://b/d/b.csv?header=true&{keys}'")), "900 810900");
    fixture.fails(&format!("{sum} 's3://b/c.csv?{keys}'"), "Can't find file 's3://b/c.csv'");
}

/// Responds to one request.
fn serve(socket: TcpStream, objects: &mut BTreeMap<String, Vec<u8>>) -> Option<()> {
    let (mut socket, mut head) = (BufReader::new(socket), String::new());
    while !head.ends_with("\r\n\r\n") {
        socket.read_line(&mut head).ok().filter(|count| *count > 0)?;
    }
    let header = |name: &str| head.lines().find_map(|line| line.strip_prefix(name));
    let mut body = vec![0; header("content-length: ").map_or(0, |length| length.parse().unwrap())];
    socket.read_exact(&mut body).ok()?;
    let words: Vec<&str> = head.split(' ').collect();
    let (key, mut range) = (words[1].trim_start_matches("/b/"), String::new());
    let (status, body) = match (words[0], objects.get(key), header("range: bytes=")) {
        ("PUT", ..) => (200, objects.insert(key.to_owned(), body).unwrap_or_default()),
        _ if key.contains("list-type") => {
            let entries = String::from_iter(objects.iter().map(|(key, content)| {
                let (size, time) = (content.len(), "<LastModified>2030-01-01T00:00:00Z</LastModified>");
                format!("<Contents><Key>{key}</Key><Size>{size}</Size>{time}</Contents>")
            }));
            (200, format!("<ListBucketResult>{entries}</ListBucketResult>").into())
        }
        (_, None, _) => (404, Vec::new()),
        (_, Some(content), None) => (200, content.clone()),
        (_, Some(content), Some(bytes)) => {
            let (first, last) = bytes.split_once('-')?;
            range = format!("content-range: bytes {bytes}/{}\r\n", content.len());
            (206, content[first.parse().ok()?..=last.parse().ok()?].to_vec())
        }
    };
    let fixed = "connection: close\r\netag: \"1\"\r\nlast-modified: Tue, 01 Jan 2030 00:00:00 GMT";
    let response = format!("HTTP/1.1 {status} X\r\ncontent-length: {}\r\n{range}{fixed}\r\n\r\n", body.len());
    let body = if words[0] == "HEAD" { &[] } else { &body[..] };
    socket.get_mut().write_all(&[response.as_bytes(), body].concat()).ok()
}
