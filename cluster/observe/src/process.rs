//! The processor time and the memory of this process.

/// Returns the processor time in milliseconds, and the resident memory in bytes.
#[cfg(target_os = "linux")]
pub(crate) fn read() -> Option<(u64, u64)> {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    let memory = std::fs::read_to_string("/proc/self/statm").ok()?;
    let pages: u64 = memory.split(' ').nth(1)?.parse().ok()?;
    Some((crate::text::millis(time.try_into().ok()?), pages * rustix::param::page_size() as u64))
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn read() -> Option<(u64, u64)> {
    None
}
