//! The lines that a trial and its nodes exchange.

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};

/// Maximum length of a line. A longer one is returned in several parts.
const LINE_BYTES_MAX: usize = 4 << 20;

/// A reader of the lines of a process.
pub struct Lines<R>(BufReader<R>);

impl<R: AsyncRead + Unpin> Lines<R> {
    pub(crate) fn new(pipe: R) -> Self {
        Self(BufReader::new(pipe))
    }

    /// Returns the next event or the reason why its line is none. Returns `None` at the end of the pipe.
    pub async fn event<E: DeserializeOwned>(&mut self) -> Option<Result<E, String>> {
        let line = self.read().await?;
        match serde_json::from_slice(&line) {
            Ok(event) => Some(Ok(event)),
            // The process was killed while it wrote this line.
            Err(_) if !line.ends_with(b"\n") && line.len() < LINE_BYTES_MAX => None,
            Err(why) => Some(Err(format!("`{:.200}`: {why}", text(&line)))),
        }
    }

    /// Returns the next line without its end, or `None` at the end of the pipe.
    pub async fn text(&mut self) -> Option<String> {
        Some(text(&self.read().await?))
    }

    async fn read(&mut self) -> Option<Vec<u8>> {
        let mut line = Vec::new();
        let read = (&mut self.0).take(LINE_BYTES_MAX as u64).read_until(b'\n', &mut line).await;
        read.is_ok_and(|count| count > 0).then_some(line)
    }
}

/// Returns the line of an order or an event, with its end.
pub fn json_line(value: &impl Serialize) -> Vec<u8> {
    let mut line = serde_json::to_vec(value).expect("orders and events have a JSON form");
    line.push(b'\n');
    line
}

fn text(line: &[u8]) -> String {
    String::from_utf8_lossy(line).trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_endless_line_is_returned_in_parts_of_limited_length() {
        let endless = vec![b'x'; LINE_BYTES_MAX + 5];
        let mut lines = Lines::new(endless.as_slice());
        assert_eq!(lines.text().await.map(|line| line.len()), Some(LINE_BYTES_MAX));
        assert_eq!(lines.text().await.as_deref(), Some("xxxxx"));
        assert_eq!(lines.text().await, None);
    }

    #[tokio::test]
    async fn a_malformed_event_is_reported_unless_the_end_of_the_pipe_cuts_it_off() {
        let mut lines = Lines::new(b"[1]\nhello\n[2".as_slice());
        assert_eq!(lines.event().await, Some(Ok([1])));
        assert!(lines.event::<[u8; 1]>().await.unwrap().unwrap_err().starts_with("`hello`: "));
        assert_eq!(lines.event::<[u8; 1]>().await, None);
    }
}
