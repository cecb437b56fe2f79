//! Turns the bytes of a connection into payloads, and back.
//!
//! A payload is sent in frames of up to 16 MiB, each with its length and a sequence number. With compression, those
//! bytes are cut into blocks, which have a header and a sequence of their own. Decoding holds neither a whole frame nor
//! a whole block, so the caller decides where a large payload goes.

use std::io;

use bytes::{Buf, BytesMut};
use flate2::{Compression, Decompress, FlushDecompress};
use mysql_common::constants::MAX_PAYLOAD_LEN;
use mysql_common::proto::codec::compress;

use super::PacketError;

const FRAME_HEADER_BYTES: usize = 4;
const BLOCK_HEADER_BYTES: usize = 7;
/// A block is expanded in steps of this size.
const INFLATE_BYTES: usize = 16 * 1024;
/// Room for the header of a block and for what small payloads grow by.
const COMPRESSED_EXTRA_BYTES: usize = 256;

pub(super) struct Framing {
    /// The longest payload that is accepted.
    pub(super) limit: usize,
    frames: Frames,
    blocks: Option<Box<Blocks>>,
}

#[derive(Default)]
struct Frames {
    sequence: u8,
    current: Option<Frame>,
    /// The length of the payload up to the end of the current frame.
    announced: usize,
}

struct Frame {
    sequence: u8,
    left: usize,
    is_last: bool,
}

#[derive(Default)]
struct Blocks {
    sequence: u8,
    /// The bytes of the current block that are still to be received, and to be produced.
    wire_left: usize,
    plain_left: usize,
    /// `None` if the block is not compressed.
    inflater: Option<Decompress>,
    plain: BytesMut,
}

impl Framing {
    pub(super) fn new(limit: usize) -> Self {
        Self { limit, frames: Frames::default(), blocks: None }
    }

    pub(super) fn compress(&mut self) {
        self.blocks.get_or_insert_default();
    }

    pub(super) fn reset_sequence(&mut self) {
        self.frames.sequence = 0;
        if let Some(blocks) = &mut self.blocks {
            blocks.sequence = 0;
        }
    }

    /// Moves payload from `input` to `payload`, and returns whether it is complete. Otherwise either more input is
    /// needed, or `payload` has reached `bytes_max`.
    pub(super) fn decode(
        &mut self,
        input: &mut BytesMut,
        payload: &mut Vec<u8>,
        bytes_max: usize,
    ) -> Result<bool, PacketError> {
        let Some(blocks) = &mut self.blocks else {
            return self.frames.decode(input, payload, self.limit, None);
        };
        loop {
            // A payload is not complete before the checksum of its block has arrived.
            if blocks.plain_left > 0 || blocks.wire_left == 0 {
                let block = Some(blocks.sequence.wrapping_sub(1));
                if self.frames.decode(&mut blocks.plain, payload, self.limit, block)? {
                    return Ok(true);
                }
            }
            if payload.len() >= bytes_max || !blocks.advance(input, self.limit)? {
                return Ok(false);
            }
        }
    }

    /// The limit applies only to what clients send.
    pub(super) fn encode(&mut self, payload: &[u8], output: &mut BytesMut) -> Result<(), PacketError> {
        let Some(blocks) = &mut self.blocks else {
            self.frames.encode(payload, output);
            return Ok(());
        };
        // Bytes that cannot be compressed grow a little; `compress` cuts them off when there is no room behind them.
        output.reserve(payload.len() + payload.len() / 512 + COMPRESSED_EXTRA_BYTES);
        let mut frames = BytesMut::new();
        self.frames.encode(payload, &mut frames);
        blocks.sequence = compress(blocks.sequence, Compression::default(), usize::MAX, &mut frames, output)
            .map_err(|error| io::Error::other(error.to_string()))?;
        // As in MySQL, frames continue with the number of the blocks.
        self.frames.sequence = blocks.sequence;
        Ok(())
    }
}

impl Frames {
    /// Runs for each row of a result.
    #[inline]
    fn encode(&mut self, mut payload: &[u8], output: &mut BytesMut) {
        loop {
            let frame;
            (frame, payload) = payload.split_at(payload.len().min(MAX_PAYLOAD_LEN));
            output.reserve(FRAME_HEADER_BYTES + frame.len());
            output.extend_from_slice(&(frame.len() as u32 | u32::from(self.sequence) << 24).to_le_bytes());
            output.extend_from_slice(frame);
            self.sequence = self.sequence.wrapping_add(1);
            if frame.len() < MAX_PAYLOAD_LEN {
                return;
            }
        }
    }

    /// Some clients give a frame the number of its `block`.
    fn decode(
        &mut self,
        input: &mut BytesMut,
        payload: &mut Vec<u8>,
        limit: usize,
        block: Option<u8>,
    ) -> Result<bool, PacketError> {
        loop {
            let frame = match &mut self.current {
                Some(frame) => frame,
                None if input.len() < FRAME_HEADER_BYTES => return Ok(false),
                none => {
                    let (left, sequence) = (input.get_uint_le(3) as usize, input.get_u8());
                    self.announced += left;
                    if self.announced > limit {
                        return Err(PacketError::TooLarge { limit });
                    }
                    none.insert(Frame { sequence, left, is_last: left < MAX_PAYLOAD_LEN })
                }
            };
            let bytes = frame.left.min(input.len());
            payload.extend_from_slice(&input[..bytes]);
            input.advance(bytes);
            frame.left -= bytes;
            let Some(frame) = self.current.take_if(|frame| frame.left == 0) else { return Ok(false) };
            if frame.sequence != self.sequence && Some(frame.sequence) != block {
                return Err(out_of_order());
            }
            self.sequence = frame.sequence.wrapping_add(1);
            if frame.is_last {
                self.announced = 0;
                return Ok(true);
            }
        }
    }
}

impl Blocks {
    /// Takes one step, and returns whether there was input for it.
    fn advance(&mut self, input: &mut BytesMut, limit: usize) -> Result<bool, PacketError> {
        if self.wire_left == 0 && self.plain_left == 0 {
            return self.begin(input, limit);
        }
        let (wire, before) = (&input[..self.wire_left.min(input.len())], self.plain.len());
        let (read, written) = match &mut self.inflater {
            _ if self.plain_left == 0 => (wire.len(), 0),
            None => {
                self.plain.extend_from_slice(wire);
                (wire.len(), wire.len())
            }
            Some(inflater) => {
                let (total_in, total_out) = (inflater.total_in(), inflater.total_out());
                self.plain.resize(before + self.plain_left.min(INFLATE_BYTES), 0);
                let status = inflater.decompress(wire, &mut self.plain[before..], FlushDecompress::None);
                status.map_err(io::Error::other)?;
                ((inflater.total_in() - total_in) as usize, (inflater.total_out() - total_out) as usize)
            }
        };
        let has_progressed = read > 0 || written > 0;
        if !has_progressed && (self.wire_left == 0 || !wire.is_empty()) {
            return Err(io::Error::other("a compressed packet is shorter than its header says").into());
        }
        self.plain.truncate(before + written);
        input.advance(read);
        (self.wire_left, self.plain_left) = (self.wire_left - read, self.plain_left - written);
        if self.plain_left == 0 {
            self.inflater = None;
        }
        Ok(has_progressed)
    }

    fn begin(&mut self, input: &mut BytesMut, limit: usize) -> Result<bool, PacketError> {
        if input.len() < BLOCK_HEADER_BYTES {
            return Ok(false);
        }
        let (wire, sequence, plain) =
            (input.get_uint_le(3) as usize, input.get_u8(), input.get_uint_le(3) as usize);
        if wire.max(plain) > limit {
            return Err(PacketError::TooLarge { limit });
        }
        if sequence != self.sequence {
            return Err(out_of_order());
        }
        if wire == 0 && plain > 0 {
            return Err(PacketError::Malformed("a compressed packet is empty".to_owned()));
        }
        self.sequence = sequence.wrapping_add(1);
        (self.wire_left, self.plain_left) = (wire, if plain == 0 { wire } else { plain });
        self.inflater = (plain > 0).then(|| Decompress::new(true));
        Ok(true)
    }
}

fn out_of_order() -> PacketError {
    PacketError::Malformed("packets out of order".to_owned())
}

#[cfg(test)]
mod tests {
    use mysql_common::proto::codec::{PacketCodec, packet_to_chunks};
    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn payloads_are_cut_into_frames_as_a_driver_cuts_them() {
        let (mut frames, mut sequence) = (Frames { sequence: 252, ..Frames::default() }, 252);
        for len in [0, 1, 70_000, MAX_PAYLOAD_LEN - 1, MAX_PAYLOAD_LEN, MAX_PAYLOAD_LEN + 1] {
            let (payload, mut ours, mut theirs) = (vec![7; len], BytesMut::new(), BytesMut::new());
            frames.encode(&payload, &mut ours);
            sequence = packet_to_chunks(sequence, &mut &payload[..], &mut theirs);
            assert!(ours == theirs && frames.sequence == sequence, "{len}");
        }
    }

    /// The codec of the `mysql` driver is the client.
    #[test]
    fn a_driver_is_understood_wherever_its_bytes_are_cut() {
        const PIECE_BYTES: usize = 20_000;
        for seed in 0..40 {
            let mut random = SmallRng::seed_from_u64(seed);
            let (mut client, mut server) = (PacketCodec::default(), Framing::new(usize::MAX));
            client.max_allowed_packet = usize::MAX;
            if seed % 2 == 1 {
                client.compress(Compression::fast());
                server.compress();
            }
            let lengths = [0, random.random_range(1..60), random.random_range(60..100_000)];
            for length in lengths.into_iter().chain((seed == 0).then_some(MAX_PAYLOAD_LEN)) {
                let mut sent = vec![7; length];
                let noise = random.random_range(0..=length.min(10_000));
                sent[..noise].fill_with(|| random.random_range(0..4));
                let (mut wire, mut input) = (BytesMut::new(), BytesMut::new());
                client.encode(&mut &sent[..], &mut wire).unwrap();
                let (mut received, mut piece) = (Vec::new(), Vec::new());
                while !server.decode(&mut input, &mut piece, PIECE_BYTES).unwrap() {
                    assert!(piece.len() < PIECE_BYTES + 2 * INFLATE_BYTES);
                    if piece.len() >= PIECE_BYTES {
                        received.append(&mut piece);
                    } else {
                        assert!(!wire.is_empty(), "seed {seed}: the payload is incomplete");
                        let bytes_max = if wire.len() < 20 { 3 } else { 5_000.min(wire.len() - 10) };
                        input.extend_from_slice(
                            &wire.split_to(random.random_range(1..=bytes_max).min(wire.len())),
                        );
                    }
                }
                received.append(&mut piece);
                assert!(received == sent && wire.is_empty() && input.is_empty(), "seed {seed}");

                let mut answer = Vec::new();
                server.encode(&sent[..noise], &mut wire).unwrap();
                assert!(
                    client.decode(&mut wire, &mut answer).unwrap() && answer == sent[..noise],
                    "seed {seed}"
                );
                client.reset_seq_id();
                server.reset_sequence();
            }
        }
    }

    #[test]
    fn a_block_that_ends_early_is_an_error() {
        let (mut client, mut server, mut wire) = (Framing::new(1000), Framing::new(1000), BytesMut::new());
        client.compress();
        server.compress();
        client.encode(&[1; 100], &mut wire).unwrap();
        wire[4] += 1;
        let decoded = server
            .decode(&mut wire, &mut Vec::new(), 1000)
            .and_then(|_| server.decode(&mut wire, &mut Vec::new(), 1000));
        assert!(matches!(decoded, Err(PacketError::Io(_))));
    }
}
