//! The memory limit of a container.
//!
//! gVisor kills no process for lack of memory, and the host's kernel can kill only gVisor as a whole,
//! with the sandbox's files. So the init process kills the largest process before that happens.

use std::fs;
use std::rc::Rc;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tokio::task::spawn_local;

use super::Init;

/// The fastest growth of memory for which the next look comes in time.
const BYTES_PER_SECOND: f64 = 2e9;
/// The growth after a kill that causes another one. Less may be the command that removes files.
const GROWTH_BYTES: u64 = 16 << 20;

impl Init {
    /// Watches the memory for as long as the current runtime runs, if no kernel does that.
    pub(super) fn watch_memory(self: &Rc<Self>) {
        let setup = self.setup.borrow();
        let Some(limit_bytes) = setup.memory_bytes.filter(|_| setup.is_on_gvisor) else { return };
        let (init, mut watch) = (self.clone(), Watch { limit_bytes, lowest_bytes: 0 });
        spawn_local(async move {
            loop {
                let used_bytes = used_bytes().unwrap_or(0);
                if watch.must_kill(used_bytes) && kill_largest().is_some() {
                    init.killed_for_memory.update(|count| count + 1);
                }
                tokio::time::sleep(watch.pause(used_bytes)).await;
            }
        });
    }
}

struct Watch {
    limit_bytes: u64,
    /// The lowest use since the last kill. Memory is freed slowly, and files are not freed at all.
    lowest_bytes: u64,
}

impl Watch {
    fn must_kill(&mut self, used_bytes: u64) -> bool {
        let must = used_bytes > self.limit_bytes.max(self.lowest_bytes + GROWTH_BYTES);
        self.lowest_bytes = if must { used_bytes } else { self.lowest_bytes.min(used_bytes) };
        must
    }

    fn pause(&self, used_bytes: u64) -> Duration {
        let seconds = self.limit_bytes.saturating_sub(used_bytes) as f64 / BYTES_PER_SECOND;
        Duration::from_secs_f64(seconds.max(0.02))
    }
}

/// Returns the memory of all processes and files. gVisor counts both as anonymous pages.
fn used_bytes() -> Option<u64> {
    let text = fs::read_to_string("/proc/meminfo").ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix("AnonPages:"))?;
    Some(line.split_whitespace().next()?.parse::<u64>().ok()? << 10)
}

fn kill_largest() -> Option<()> {
    let sizes = fs::read_dir("/proc").ok()?.flatten().filter_map(|entry| {
        let pid = entry.file_name().to_str()?.parse().ok().filter(|pid| *pid != 1)?;
        let sizes = fs::read_to_string(entry.path().join("statm")).ok()?;
        Some((sizes.split(' ').nth(1)?.parse::<u64>().ok()?, pid))
    });
    kill_process(Pid::from_raw(sizes.max()?.1)?, Signal::KILL).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn above_the_limit_only_further_growth_causes_another_kill() {
        let mut watch = Watch { limit_bytes: 100 << 20, lowest_bytes: 0 };
        let kills = [100, 110, 110, 120, 130, 20, 101].map(|mib| watch.must_kill(mib << 20));
        assert_eq!(kills, [false, true, false, false, true, false, true]);
    }
}
