//! The time limit of steps whose duration depends on the size of a sandbox.

use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, ReadBuf};
use tokio::time::timeout;

use super::STEP_WITHIN;
use crate::sandboxes::SandboxError;

/// Waits for some work, and gives up after a period of 60 s in which a measure has not grown.
pub(super) async fn follow<T>(
    measure: impl Fn() -> u64,
    work: impl Future<Output = Result<T, SandboxError>>,
) -> Result<T, SandboxError> {
    let mut work = pin!(work);
    loop {
        let before = measure();
        match timeout(STEP_WITHIN, &mut work).await {
            Ok(result) => return result,
            Err(_) if measure() > before => {}
            Err(_) => return Err(stalled()),
        }
    }
}

pub(super) fn stalled() -> SandboxError {
    let seconds = STEP_WITHIN.as_secs();
    SandboxError::Failed(format!("the sandbox has made no progress for {seconds} s"))
}

/// A reader that adds up its bytes.
pub(super) struct Counted<'a, R>(pub(super) R, pub(super) &'a AtomicU64);

impl<R: AsyncRead + Unpin> AsyncRead for Counted<'_, R> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<std::io::Result<()>> {
        let before = buffer.filled().len();
        let polled = Pin::new(&mut self.0).poll_read(context, buffer);
        self.1.fetch_add((buffer.filled().len() - before) as u64, Ordering::Relaxed);
        polled
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_reader_may_take_an_hour_and_fails_soon_after_it_has_stopped() {
        let (bytes, began) = (AtomicU64::new(0), Instant::now());
        let reading = async {
            let mut reader = Counted(tokio::io::repeat(0), &bytes);
            for _ in 0..72 {
                sleep(STEP_WITHIN * 5 / 6).await;
                reader.read_u8().await?;
            }
            std::future::pending().await
        };
        let result = follow::<()>(|| bytes.load(Ordering::Relaxed), reading).await;
        assert_eq!((result, bytes.into_inner()), (Err(stalled()), 72));
        assert!(began.elapsed() <= STEP_WITHIN * 62);
    }
}
