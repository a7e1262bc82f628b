//! The steps of the trial of the stop.

use std::collections::BTreeMap;

use umbel::database::Database;

use super::hold::Hold;
use super::mail::{self, Group};
use super::require;
use super::site::{Build, Deployment, STRANGER, Site};
use super::tables::{Tables, Wallet};
use crate::Result;
use crate::post::Order;
use crate::post::inbox::Action;

/// The last migration of durable actors in release 0.1.2.
const OLD_VERSION: i64 = 2;
const WALLETS: usize = 12;
/// Maximum number of the crashes until one has left its mark.
const CRASHES_MAX: usize = 3;

/// The parts of the refusals that name the remedy.
const NEW_IS_REFUSED: &str = "stop all old nodes, and then start the new ones";
const OLD_IS_REFUSED: &str = "need Umbel 0.2.0 or later, and this program has 0.1.2; upgrade Umbel";
const OLD_VOTER_IS_REFUSED: &str = "use the release that wrote it";

pub(super) async fn carry_out(site: &mut Site) -> Result<()> {
    site.start_all(Build::Old).await?;
    let tables = &Tables(Database::open(&site.url).await?);
    // The restarts that follow make this pause known to each holder.
    site.order(Group::Reminded.orders(|| Action::Pause)).await?;
    crash_during_a_turn(site, tables).await?;
    refuse_a_new_node(site, tables).await?;
    store_work(site, tables).await?;

    site.stop_all().await?;
    let (old_mail, old_wallets) = (tables.mail().await?, tables.wallets().await?);
    mail::check_waiting(&old_mail)?;
    mail::check_marked(&old_mail)?;
    println!("  the old nodes have stopped, with {} rows of mail", old_mail.len());

    kill_during_the_migration(site, tables).await?;
    let resting = [Group::Parked, Group::Crashed, Group::Dead, Group::Reminded];
    mail::check_migrated(&old_mail, &tables.mail().await?, &resting)?;
    site.spawn(STRANGER, Build::Old)?;
    site.until_refused(STRANGER, OLD_IS_REFUSED).await?;
    continue_work(site, tables, mail::crashes(&old_mail)).await?;

    // Nothing runs from here on, so these counts are final.
    site.stop_all().await?;
    let inboxes = tables.inboxes().await?;
    mail::check_delivered(&inboxes)?;
    mail::check_clocks(&inboxes, Build::New)?;
    let new_mail = tables.mail().await?;
    mail::check_migrated(&old_mail, &new_mail, &[Group::Parked])?;
    mail::check_left(&new_mail)?;
    check_wallets(&old_wallets, &tables.wallets().await?)?;
    println!("  all mail, ticks and deposits have run once, and the postponed mail still waits");
    refuse_an_old_node(site, tables).await
}

/// Checks that each tool has run once, and that the agent turn has gone from one release to the other.
pub(super) fn check_effects(effects: &[String]) -> Result<()> {
    let (old, new) = (Build::Old.release(), Build::New.release());
    let expected = [
        format!("{old}: paid order 7"),
        format!("{new}: shipped order 7"),
        format!("{new}: Answered with `shipped order 7`"),
    ];
    require(effects == expected, &format!("the agent has done {effects:?}, and not {expected:?}"))
}

/// Kills all old nodes while a turn hangs, until its letter has a count of crashes. Leaves that inbox paused.
async fn crash_during_a_turn(site: &mut Site, tables: &Tables) -> Result<()> {
    let letters = Group::Crashed.letters();
    site.order(Group::Crashed.orders(|| Action::Tell(letters[0].clone()))).await?;
    // Only a later holder counts the turn.
    site.crash_all().await?;
    for _ in 0..CRASHES_MAX {
        site.until(async || {
            require(mail::crashes(&tables.mail().await?) > 0, "no turn is counted")
        })
        .await?;
        site.order(Group::Crashed.orders(|| Action::Pause)).await?;
        site.crash_all().await?;
        if mail::crashes(&tables.mail().await?) > 0 {
            println!("  the old nodes have crashed during a turn");
            return Ok(());
        }
        // A move of the shard has taken the count back just before the kill.
        site.order(Group::Crashed.orders(|| Action::Resume)).await?;
    }
    Err("no crash has left its mark, so the trial proves nothing".into())
}

/// Starts a new node beside idle old ones, which are the hardest to notice.
async fn refuse_a_new_node(site: &mut Site, tables: &Tables) -> Result<()> {
    // The answers show that all shards have their holders again.
    deposit(site).await?;
    for letter in Group::Reminded.letters() {
        site.order(Group::Reminded.orders(|| Action::Remind(letter.clone()))).await?;
    }
    site.spawn(STRANGER, Build::New)?;
    site.until_refused(STRANGER, NEW_IS_REFUSED).await?;
    require(tables.version().await? == OLD_VERSION, "a refused node has migrated the tables")
}

/// Gives the old nodes all other work, which also shows that they have survived the refused node.
async fn store_work(site: &mut Site, tables: &Tables) -> Result<()> {
    site.order(Group::Clock.orders(|| Action::StartClock)).await?;
    for group in [Group::Repeated, Group::Parked, Group::Crashed, Group::Dead] {
        // The first letter of the crashed inbox is stored already.
        for letter in group.letters().into_iter().skip(usize::from(group == Group::Crashed)) {
            site.order(group.orders(|| Action::Tell(letter.clone()))).await?;
        }
    }
    deposit(site).await?;
    site.order([Order::Prompt]).await?;
    site.until_reported("the agent does not wait for its tool", |it| it.is_agent_waiting).await?;
    site.until(async || mail::check_waiting(&tables.mail().await?)).await?;
    site.until(async || mail::check_clocks(&tables.inboxes().await?, Build::Old)).await
}

/// Starts the new nodes. One is killed in the last statement of its migration, while the others wait for it.
async fn kill_during_the_migration(site: &mut Site, tables: &Tables) -> Result<()> {
    let (&first, others) = site.hosts().split_first().expect("a site has a host");
    let dump = tables.dump().await?;
    let hold = Hold::place(tables).await?;
    site.spawn(first, Build::New)?;
    site.until(async || require(hold.is_reached(tables).await?, "no migration is held")).await?;
    for &host in others {
        site.spawn(host, Build::New)?;
    }
    for &host in others {
        site.until_node(host, "wait", |it| it.waits_for_database.then_some(())).await?;
    }
    // The others must not begin their own migration before the trial has seen the result of the kill.
    for &host in others {
        site.pause(host).await?;
    }
    site.kill(first).await?;
    hold.release(tables).await?;
    // On PostgreSQL, this read waits for the end of the killed node's session.
    tables.mail().await?;
    require(tables.version().await? == OLD_VERSION, "the kill has come after the migration")?;
    require(tables.dump().await? == dump, "the killed migration has changed the database")?;
    println!("  {first} was killed during its migration, which has changed nothing");
    for &host in others {
        site.resume(host)?;
    }
    site.spawn(first, Build::New)?;
    site.until_ready(Build::New).await?;
    require(tables.version().await? > OLD_VERSION, "the new nodes have not migrated the tables")
}

/// Removes all obstacles, and waits until the new nodes have done the work.
async fn continue_work(site: &mut Site, tables: &Tables, old_crashes: u64) -> Result<()> {
    // A running turn counts as one more crash, so this shows that its holder has read the old count.
    site.order(Group::Crashed.orders(|| Action::Resume)).await?;
    site.until(async || {
        let crashes = mail::crashes(&tables.mail().await?);
        require(crashes > old_crashes, "the count of crashes does not continue")
    })
    .await?;
    site.open_gate()?;
    site.order(Group::Reminded.orders(|| Action::Resume)).await?;
    site.order([Order::RetryDeadLetters]).await?;
    deposit(site).await?;
    site.until(async || mail::check_delivered(&tables.inboxes().await?)).await?;
    // The old nodes have acknowledged these ids, so nothing may run again.
    for letter in Group::Repeated.letters() {
        site.order(Group::Repeated.orders(|| Action::Tell(letter.clone()))).await?;
    }
    for letter in Group::Reminded.letters() {
        site.order(Group::Reminded.orders(|| Action::Remind(letter.clone()))).await?;
    }
    site.until(async || mail::check_clocks(&tables.inboxes().await?, Build::New)).await?;
    // No caller has asked the agent since the stop.
    site.until_reported("the agent turn does not continue", |it| it.effects.len() > 1).await?;
    site.order([Order::AwaitOutcome]).await
}

/// Starts an old node on the data that the new ones have left.
async fn refuse_an_old_node(site: &mut Site, tables: &Tables) -> Result<()> {
    let (dump, files) = (tables.dump().await?, site.files()?);
    let host = site.hosts()[0];
    site.spawn(host, Build::Old)?;
    site.until_refused(host, OLD_IS_REFUSED).await?;
    if site.deployment == Deployment::Voters {
        site.spawn_old_voter(host)?;
        site.until_refused(host, OLD_VOTER_IS_REFUSED).await?;
    }
    require(tables.dump().await? == dump, "a refused old node has changed the database")?;
    require(site.files()? == files, "a refused old node has changed its files")
}

async fn deposit(site: &mut Site) -> Result<()> {
    site.order((0..WALLETS).map(|index| Order::Deposit(format!("wallet-{index}")))).await
}

/// Checks that each wallet has got two deposits before the stop, and one in a higher epoch after it.
fn check_wallets(old: &BTreeMap<String, Wallet>, new: &BTreeMap<String, Wallet>) -> Result<()> {
    let continues =
        |(old, new): (&Wallet, &Wallet)| old.cents == 2 && new.cents == 3 && new.epoch > old.epoch;
    let holds = old.len() == WALLETS
        && old.keys().eq(new.keys())
        && old.values().zip(new.values()).all(continues);
    require(holds, &format!("the wallets were {old:?}, and are {new:?}"))
}
