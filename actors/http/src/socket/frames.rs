//! The boundaries between the frames of a WebSocket (RFC 6455, section 5.2).

/// The position in a sequence of frames.
#[derive(Default)]
pub(super) struct Frames {
    /// The part of a frame's header that has arrived, of at most 14 bytes.
    header: Vec<u8>,
    /// Number of bytes that the current frame's payload still has.
    payload_bytes: u64,
}

impl Frames {
    pub(super) fn is_at_boundary(&self) -> bool {
        self.header.is_empty() && self.payload_bytes == 0
    }

    /// Moves the position behind `bytes`.
    pub(super) fn advance(&mut self, mut bytes: &[u8]) {
        loop {
            let skipped = self.payload_bytes.min(bytes.len() as u64);
            self.payload_bytes -= skipped;
            let Some((byte, rest)) = bytes[skipped as usize..].split_first() else { return };
            bytes = rest;
            self.header.push(*byte);
            if let Some(length) = payload_length(&self.header) {
                self.payload_bytes = length;
                self.header.clear();
            }
        }
    }
}

/// Returns the length that a header announces, or `None` if the header is incomplete.
fn payload_length(header: &[u8]) -> Option<u64> {
    let [_, second, rest @ ..] = header else { return None };
    let mask_bytes = if second & 0x80 == 0 { 0 } else { 4 };
    let extended = &rest[..rest.len().checked_sub(mask_bytes)?];
    match second & 0x7f {
        126 => Some(u16::from_be_bytes(extended.try_into().ok()?).into()),
        127 => Some(u64::from_be_bytes(extended.try_into().ok()?)),
        length => Some(length.into()),
    }
}
