//! The processor time and the memory of this process.

/// Returns the processor time in milliseconds, and the resident memory in bytes.
#[cfg(target_os = "linux")]
pub(crate) fn read() -> Option<(u64, u64)> {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    let memory = std::fs::read_to_string("/proc/self/statm").ok()?;
    let pages: u64 = memory.split(' ').nth(1)?.parse().ok()?;
    Some((
        crate::observe::text::millis(time.try_into().ok()?),
        pages * rustix::param::page_size() as u64,
    ))
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn read() -> Option<(u64, u64)> {
    None
}

/// Returns the processor time of this thread in nanoseconds, or 0 if it is unknown.
pub(crate) fn thread_ns() -> u64 {
    #[cfg(target_os = "linux")]
    {
        let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
        time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64
    }
    #[cfg(not(target_os = "linux"))]
    0
}
