//! A source that serves one recorded log file.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};

const OK: &[u8] = b"\0\0\0\x02\0\0\0";
const EOF: &[u8] = b"\xfe\0\0\x02\0";
const GREETING: &[u8] = b"\x0a8.4.0\0\x01\0\0\0nonce---\0\x01\x82\x2d\x02\0\x08\0\x15\0\0\0\0\0\0\0\0\0\0\
                          ------------\0mysql_native_password\0";

/// The one row with which the source answers a query that contains a text.
pub type Answer = (&'static str, Vec<String>);

/// Returns the port. Connection `n` is closed after the first `n * events_per_connection` events of the file.
pub fn serve(log: Vec<u8>, events_per_connection: usize, answers: Vec<Answer>) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for (socket, number) in listener.incoming().zip(1..) {
            let (mut peer, log, answers) =
                (Peer { socket: socket.unwrap(), sequence: 0 }, log.clone(), answers.clone());
            std::thread::spawn(move || peer.run(&log, number * events_per_connection, &answers));
        }
    });
    port
}

struct Peer {
    socket: TcpStream,
    sequence: u8,
}

impl Peer {
    fn run(&mut self, log: &[u8], limit: usize, answers: &[Answer]) -> io::Result<()> {
        self.socket.set_nodelay(true)?;
        self.send(GREETING)?;
        loop {
            match &self.receive()?[..] {
                [3, sql @ ..] if !sql.starts_with(b"SET") => {
                    self.answer(&String::from_utf8_lossy(sql), answers)?
                }
                [0x12, request @ ..] if matches!(&request[10..], b"" | b"log.1") => {
                    self.dump(log, number(request), limit)?
                }
                [0x12, ..] => self.send(b"\xff\xd4\x04#HY000Could not find first log file name")?,
                _ => self.send(OK)?,
            }
        }
    }

    fn answer(&mut self, sql: &str, answers: &[Answer]) -> io::Result<()> {
        // A list of offsets describes the system time zone, which is two hours east of UTC.
        let row =
            match (answers.iter().find(|(part, _)| sql.contains(part)), sql.matches("FROM_UNIXTIME").count())
            {
                (Some((_, row)), _) => row.clone(),
                (None, 0) => vec!["NONE".to_owned()],
                (None, instants) => vec![vec!["7200"; instants].join(",")],
            };
        if row.is_empty() {
            return self.send(OK);
        }
        self.send(&[row.len() as u8])?;
        row.iter().try_for_each(|_| self.send(b"\0\0\0\0\x01v\0\x0c\x2d\0\0\0\0\0\xfd\0\0\0\0\0"))?;
        let counted =
            |value: &String| [&[0xfc], &(value.len() as u16).to_le_bytes()[..], value.as_bytes()].concat();
        [EOF, &row.iter().flat_map(counted).collect::<Vec<_>>()[..], EOF]
            .into_iter()
            .try_for_each(|packet| self.send(packet))
    }

    fn dump(&mut self, log: &[u8], start: usize, limit: usize) -> io::Result<()> {
        let rotate = b"\0\0\0\0\0\x04\x01\0\0\0\x20\0\0\0\0\0\0\0\x20\0";
        self.send(&[&rotate[..], &(start as u64).to_le_bytes(), b"log.1"].concat())?;
        let mut offset = 4;
        for _ in 0..limit {
            let Some(size) = log.get(offset + 9..).map(number) else { return Ok(()) };
            if offset == 4 || offset >= start {
                self.send(&[&[0], &log[offset..offset + size]].concat())?;
            }
            offset += size;
        }
        Err(io::ErrorKind::ConnectionAborted.into())
    }

    fn send(&mut self, packet: &[u8]) -> io::Result<()> {
        let header = packet.len() as u32 | (u32::from(self.sequence) << 24);
        self.sequence = self.sequence.wrapping_add(1);
        self.socket.write_all(&[&header.to_le_bytes(), packet].concat())
    }

    fn receive(&mut self) -> io::Result<Vec<u8>> {
        let mut header = [0; 4];
        self.socket.read_exact(&mut header)?;
        self.sequence = header[3] + 1;
        let mut packet = vec![0; number(&header) & 0xff_ffff];
        self.socket.read_exact(&mut packet).map(|()| packet)
    }
}

fn number(bytes: &[u8]) -> usize {
    u32::from_le_bytes(*bytes.first_chunk().unwrap()) as usize
}
