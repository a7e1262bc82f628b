//! The bugs that are planted in the leader and on the disks of voters.

use umbel_actors::storage::{Journal, JournalOptions};
use umbel_ownership::grants::{Command, Grants};
use umbel_sims::Host;

use super::application::{COUNTERS, Checked, SINGLETON};
use crate::mutant::{HasMutant, Mutant};

/// Changes the commands that a leader has planned.
pub(super) fn mislead(mutant: Mutant, table: &Grants, commands: &mut Vec<Command>) {
    let grants = || table.rows().iter().filter_map(|(key, row)| Some((key.clone(), row.grant?)));
    let running = |name| {
        grants().find(|(key, _)| key.name.as_str() == name).filter(|(_, it)| it.actor.is_some())
    };
    match mutant {
        Mutant::EarlyExpiry => {
            let held = running(SINGLETON).filter(|_| table.index().is_multiple_of(8));
            commands.extend(
                held.map(|(_, it)| Command::Expire { session: it.session, reign: table.reign() }),
            );
        }
        Mutant::PingPong | Mutant::EagerShard => {
            if let Some((key, grant)) = running(COUNTERS)
                && grant.moving.is_none()
                && table.index() > grant.epoch + 3
                && let Some((to, _)) = table
                    .sessions()
                    .iter()
                    .rfind(|(id, it)| **id != grant.session && !it.kinds.is_empty())
            {
                let epoch = grant.epoch;
                commands.push(Command::Move { key: key.clone(), epoch, to: *to });
                commands.extend(
                    (mutant == Mutant::EagerShard).then_some(Command::Yield { key, epoch }),
                );
            }
        }
        Mutant::ForgottenGrant => commands.retain(|command| {
            let Command::Assign { key, .. } = command else { return true };
            key.name.as_str() != SINGLETON || table.index() < table.rows()[key].created + 30
        }),
        Mutant::Hoard => commands.retain(|command| {
            let Command::Expire { session, .. } = command else { return true };
            grants().any(|(_, grant)| grant.session == *session)
        }),
        _ => {}
    }
}

/// Removes the last records from the file of a voter, if that is the planted bug.
pub(super) async fn damage_log(host: &Host) -> Checked<()> {
    let Some(mutant @ (Mutant::VoterForgets | Mutant::ReturningVoter)) = host.mutant() else {
        return Ok(());
    };
    let (storage, path, mut records) = (host.storage(), "ownership.journal".parse()?, Vec::new());
    Journal::open(&*storage, &path, JournalOptions::default(), |it| records.push(it.to_vec()))
        .await?;
    records.truncate(if mutant == Mutant::VoterForgets { records.len() / 2 } else { 1 });
    storage.remove(&path).await?;
    let mut journal = Journal::open(&*storage, &path, JournalOptions::default(), |_| {}).await?;
    Ok(journal.append_all(&records).await?)
}
