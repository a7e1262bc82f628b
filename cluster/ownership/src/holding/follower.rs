//! The task that keeps a node's copy of the table up to date.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval};

use crate::grants::Changed;
use crate::holding::shared::Shared;
use crate::table::encoding::{decode_command, decode_snapshot};
use crate::table::packet::{Packet, Request, Update};
use crate::table::replicated;

/// Time after which a copy that is behind and makes no progress asks the leader again.
const STALL: Duration = Duration::from_millis(500);

const UPDATES_MAX: usize = 1024;

/// Maximum length of a snapshot. A table within its bounds is smaller.
const SNAPSHOT_BYTES_MAX: usize = 1 << 30;

/// The part of a snapshot that has arrived.
#[derive(Default)]
struct Download {
    index: u64,
    bytes: Vec<u8>,
}

/// Applies the updates of the current leader, for ever.
pub(crate) async fn run(shared: &Arc<Shared>) {
    let links = &shared.links;
    let (sender, mut updates) = mpsc::channel(UPDATES_MAX);
    links.receivers.write().follower = Some(sender);
    let mut leaders = links.leader.subscribe();
    leaders.mark_changed();
    let mut checks = interval(STALL);
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut download, mut checked) = (Download::default(), None);
    loop {
        tokio::select! {
            biased;
            _ = leaders.changed() => subscribe(shared),
            _ = checks.tick() => {
                let index = shared.index();
                links.update(|status| status.index = index);
                let progress = Some((index, download.bytes.len()));
                let is_behind = links.status_of_leader().is_some_and(|it| it.index > index);
                if is_behind && progress == checked {
                    subscribe(shared);
                }
                checked = progress;
            }
            Some((group, update)) = updates.recv() => {
                if links.own().group == Some(group) {
                    apply(shared, update, &mut download);
                }
            }
        }
    }
}

fn subscribe(shared: &Shared) {
    let Some((leader, leader_epoch)) = shared.links.leader.borrow().clone() else { return };
    shared.links.update(|status| status.group = status.group.or(Some(leader_epoch.group)));
    let (id, request) = (shared.links.requests.next_id(), Request::Follow(shared.index()));
    let _ = shared.links.send(&leader, Packet::Request { group: leader_epoch.group, id, request });
}

/// Applies the part of an update that continues the copy.
fn apply(shared: &Arc<Shared>, update: Update, download: &mut Download) {
    match update {
        Update::Commands { after, commands } => {
            let Some(known) = shared.index().checked_sub(after) else { return };
            for command in commands.iter().skip(known as usize) {
                shared.update(|state| {
                    let index = state.table.index().saturating_add(1);
                    replicated::apply(&mut state.table, index, command).unwrap_or(Changed::NoRow)
                });
                if let Some(probe) = &shared.probe {
                    probe.applied(&shared.state.lock().table, decode_command(command));
                }
            }
            shared.probe_voter();
        }
        Update::Snapshot { index, offset, part, is_last } => {
            if offset == 0 {
                *download = Download { index, bytes: Vec::new() };
            }
            let length = download.bytes.len();
            if (index, offset) != (download.index, length as u64) || length > SNAPSHOT_BYTES_MAX {
                return;
            }
            download.bytes.extend(part);
            if is_last
                && let Ok(table) = decode_snapshot(&std::mem::take(download).bytes)
                && table.index() > shared.index()
            {
                shared.update(|state| {
                    state.table = table;
                    Changed::AnyRow
                });
            }
        }
    }
}
