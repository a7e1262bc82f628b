//! `umbel demo accounts`: moves money between durable accounts, while their nodes are killed.

use std::io::{self, Write};
use std::process::ExitCode;

use clap::Args;
use serde::Serialize;
use tokio::time::Instant;
use umbel_cluster::observe::text::number;
use umbel_cluster::protocol::NodeName;

pub(super) use self::account::hold;
use self::bank::{Audit, Bank};
use crate::demo::live::Live;
use crate::demo::story::Fault;
use crate::demo::worker::{Workers, temporary_folder};
use crate::demo::{DemoArgs, Screen};
use crate::failure::Failure;
use crate::screens::{Ledger, dollars};

mod account;
mod bank;
mod reading;

/// Number of transfers between two lines with the sum, in a run that ends by itself.
const TRANSFERS: u64 = 75;

const KILLS: u16 = 2;

pub(super) const HELP: &str = "\
What happens:
  Eight accounts have $100,000 together. Each is a durable actor on one of the nodes, which are processes
  of their own and share SQLite in a temporary folder. Fifty times a second, an account sends money to
  another. Ten times a second, the demo reads all accounts and the money in transit from the database.

  In a terminal, the demo shows this live, kills a node after 15 s, and then lets you kill and pause nodes
  until you press q. With --kills or --json, or without a terminal, it ends by itself. In the end, each
  account must have exactly the transfers that were acknowledged.

  If the current folder has a file named accounts, its words are counted instead, unless you give --kills.

What --json prints, as one object:
  correct                    whether all of the following agrees
  acknowledged, declined     the transfers that their account accepted, and those it had no money for
  applied                    the transfers that have arrived, by the database
  wrong_accounts             how many accounts differ from what the answers say
  opened_with, sum           the dollars at the start, and at the end
  in_transit                 the dollars that never arrived
  most_in_transit            the most dollars in transit in one reading
  readings, wrong_readings   how often the sum was read, and how often it was wrong
  longest_pause_ms           the longest time for which a transfer has waited for its answer
  nodes, seconds             how many nodes hold accounts; how long all of it took
  kills                      for each: node, and recovered_in_ms until its accounts had all moved

Status: 0 correct, 1 not correct, 2 usage or input, 128+N ended by signal N.";

/// The arguments of `umbel demo accounts`.
#[derive(Args, Debug)]
pub(super) struct AccountsArgs {
    /// How many nodes are killed, one after the other, before the demo ends: 1 to 1000 [default: 2]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1000))]
    kills: Option<u16>,
}

/// The result, as `--json` prints it.
#[derive(Serialize)]
struct Report {
    correct: bool,
    #[serde(flatten)]
    audit: Audit,
    nodes: u16,
    kills: Vec<Kill>,
    seconds: f64,
}

#[derive(Serialize)]
struct Kill {
    node: NodeName,
    recovered_in_ms: u128,
}

/// Runs the demo. The exit status is 1 if a sum or an account was wrong.
pub(super) async fn run(args: &DemoArgs, own: &AccountsArgs) -> Result<ExitCode, Failure> {
    let is_shown = own.kills.is_none() && !args.json && crate::screens::has_terminal();
    let screen = Screen { began: Instant::now(), quiet: is_shown || args.json };
    let folder = temporary_folder("the accounts")?;
    let mut workers = Workers::new(args, &screen, Some(folder.path())).await?;
    // This node comes first, so it leads the ownership, and no kill needs an election.
    let bank = Bank::start(&workers.node, folder.path(), args.nodes).await?;
    workers.start_all()?;
    let mut live = Live::new(workers, bank)?;
    let mut kills = Vec::new();
    if is_shown {
        live.show(args, live.client().with_ledger(live.subject.ledger.subscribe())).await?;
    } else {
        transfer(&mut live, &screen).await?;
        for _ in 0..own.kills.unwrap_or(KILLS) {
            // `--kill` names only the first victim, because a killed node does not return.
            let names = live.workers.names().into_iter();
            let names = names.filter(|name| !kills.is_empty() || args.may_kill(name));
            let Some(node) = names.max_by_key(|name| live.subject.held_by(name)) else { break };
            kills.push(kill(&mut live, &screen, node).await?);
            transfer(&mut live, &screen).await?;
        }
    }
    live.finish().await?;
    let audit = live.subject.audit();
    let seconds = screen.began.elapsed().as_millis() as f64 / 1e3;
    let report = Report { correct: audit.is_correct(), audit, nodes: args.nodes, kills, seconds };
    let json = serde_json::to_string(&report).map_err(Failure::unexpected)?;
    let text = if args.json { json } else { report.text(&live.subject.ledger.borrow()) };
    writeln!(io::stdout(), "{text}")?;
    Ok(ExitCode::from(u8::from(!report.correct)))
}

/// Makes some transfers, and prints the sum.
async fn transfer(live: &mut Live<'_, Bank>, screen: &Screen) -> Result<(), Failure> {
    let end = live.story.plot.lock().progress.done + TRANSFERS;
    live.run_until(|plot| plot.progress.done >= end).await?;
    let ledger = live.subject.ledger.borrow().clone();
    let ([held, in_transit], sum) = (ledger.parts().map(dollars), dollars(ledger.sum()));
    Ok(screen.say(format!("{held} in the accounts + {in_transit} in transit = {sum}"))?)
}

/// Kills a node, and makes transfers until its accounts have moved and a new node has joined.
async fn kill(live: &mut Live<'_, Bank>, screen: &Screen, node: NodeName) -> Result<Kill, Failure> {
    let held = live.subject.held_by(&node);
    screen.say(format!("killing {node} with SIGKILL; it holds {held} of the accounts"))?;
    live.story.plot.lock().planned = Some(Fault::kill(node.clone(), Instant::now()));
    transfer(live, screen).await?;
    live.run_until(|plot| plot.recovered_in().is_some()).await?;
    let recovered_in_ms = live.story.plot.lock().recovered_in().unwrap_or_default().as_millis();
    screen.say(format!("other nodes hold the accounts of {node} after {recovered_in_ms} ms"))?;
    Ok(Kill { node, recovered_in_ms })
}

impl Report {
    /// Returns the balances, the totals and the verdict.
    fn text(&self, ledger: &Ledger) -> String {
        let mut text = String::from("\n");
        let balances = ledger.accounts.iter().map(|it| (it.name.as_str(), it.balance));
        let totals = [("in transit", self.audit.in_transit), ("sum", self.audit.sum)];
        for (name, amount) in balances.chain(totals) {
            text += &format!("{name:>20} {:>12}\n", dollars(amount));
        }
        let Audit { acknowledged, applied, declined, readings, wrong_readings, .. } = self.audit;
        let [acknowledged, applied, declined, readings, wrong] =
            [acknowledged, applied, declined, readings, wrong_readings].map(number);
        text += &format!("\ntransfers acknowledged: {acknowledged}, applied: {applied}, ");
        text += &format!("declined for lack of money: {declined}\n");
        text += &format!("readings of the sum: {readings}, wrong: {wrong}\n");
        text += &format!("longest pause of a transfer: {} ms\n", self.audit.longest_pause_ms);
        text + match self.correct {
            true => {
                "each acknowledged transfer was applied exactly once, and the sum never changed"
            }
            false => "the accounts do NOT match the acknowledged transfers",
        }
    }
}
