//! The commands that look into a running cluster, or change it.

use std::io::{self, IsTerminal, Write};
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use futures_util::future::LocalBoxFuture;
use umbel_actors::{Signal, WallClock};
use umbel_cluster::observe::schema::{Answer, Request, Time};
use umbel_cluster::observe::text::{clean, count, quoted};
use umbel_config::parse_duration;

use crate::screens::client::{Client, Stop};
use crate::screens::dashboard::{Dashboard, Options};
use crate::screens::{has_terminal, terminal, top, views};

/// The exit status of `status --check` if something needs attention.
const NEEDS_ATTENTION: u8 = 3;

/// A command for operators.
#[derive(Debug, Subcommand)]
pub(crate) enum Tool {
    /// Say whether anything in the running cluster needs attention
    Status {
        /// Exit with 3 if something does
        #[arg(long)]
        check: bool,
        #[command(flatten)]
        target: Target,
    },
    /// Explain the state of a node, link, actor, name or topic, and say what to do
    Why {
        /// A node, a link as in a..b, a path in a tree, a rule, or the beginning of a name
        subject: String,
        #[command(flatten)]
        target: Target,
    },
    /// Watch the cluster in this terminal
    Top(Target),
    /// Serve the dashboard for a browser, and print its URL
    Dashboard {
        #[command(flatten)]
        options: Options,
        #[command(flatten)]
        target: Target,
    },
    /// Print events as they happen, beginning with the recent ones
    Watch {
        /// Only events of these kinds
        #[arg(value_name = "KIND", value_parser = Request::EVENT_KINDS)]
        kinds: Vec<String>,
        /// How far back to begin, as in 30s, 5m or 2h
        #[arg(long, value_name = "TIME", default_value = "5m", value_parser = milliseconds)]
        since: u64,
        #[command(flatten)]
        target: Target,
    },
    /// List the nodes
    Members(Target),
    /// List the links, as each end sees them
    Links(Target),
    /// Show the supervision trees
    Tree(Listing),
    /// List the busiest actors, and the sums by type
    Actors {
        /// The order
        #[arg(long, default_value = "waiting", value_parser = ["waiting", "rate", "stuck"])]
        by: String,
        #[command(flatten)]
        listing: Listing,
    },
    /// List the registered actors and their health
    Registry(Listing),
    /// List the topics and their losses
    Topics(Listing),
    /// List the messages that were accepted but not handled
    Letters(Listing),
    /// List the loaded modules
    Modules(Listing),
    /// List the singletons and unique names with their holders, and the entities by node
    Owned(Listing),
    /// Make a node leave the cluster, if it allows that
    #[command(mut_arg("name", |name| name.value_name("NODE")))]
    Leave(Change),
    /// Stop and start a supervised child, if its node allows that
    #[command(mut_arg("name", |name| name.value_name("TREE/CHILD")))]
    Restart(Change),
    /// Replace a module by a new instance, if its node allows that
    #[command(mut_arg("name", |name| name.value_name("MODULE")))]
    Reload(Change),
}

/// The options of all tools.
#[derive(Args, Clone, Debug)]
pub(crate) struct Target {
    /// Print JSON, one object a line
    #[arg(long)]
    json: bool,
    /// Only this node; it is asked directly if it runs on this machine
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    /// The socket of the node to ask [default: found on this machine, or in UMBEL_RUN_DIR]
    #[arg(long, value_name = "PATH")]
    socket: Option<PathBuf>,
}

/// The options of a list.
#[derive(Args, Debug)]
pub(crate) struct Listing {
    /// The beginning of a name or path
    name: Option<String>,
    /// List up to 1,000 rows, Umbel's own actors, and each shard
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    pub(crate) target: Target,
}

/// The options of a change.
#[derive(Args, Debug)]
pub(crate) struct Change {
    /// The full name of the target
    name: String,
    /// Confirm with the target's name, instead of typing it
    #[arg(long, value_name = "NAME")]
    yes: Option<String>,
    #[command(flatten)]
    target: Target,
}

/// Parses a duration as in a configuration, or a whole number of days.
fn milliseconds(text: &str) -> Result<u64, &'static str> {
    let text = text.replace(char::is_whitespace, " ");
    let days = text.strip_suffix('d').and_then(|days| days.trim().parse::<u64>().ok());
    let millis = match days {
        Some(days) => days.checked_mul(86_400_000),
        None => parse_duration(&text).and_then(|time| time.as_millis().try_into().ok()),
    };
    millis.ok_or("write a whole number with s, m, h or d")
}

impl Tool {
    /// Runs the command. It looks for sockets in `directories`.
    ///
    /// # Errors
    /// Returns a [`Stop`] for each exit status other than 0.
    pub(crate) fn run(
        self,
        directories: Vec<PathBuf>,
    ) -> LocalBoxFuture<'static, Result<(), Stop>> {
        let (request, target) = self.request();
        let target = target.clone();
        let work = async |session: Session| session.run(self).await;
        Box::pin(target.session(request, directories, work))
    }

    fn request(&self) -> (Request, &Target) {
        fn list<'a>(kind: &str, listing: &'a Listing) -> (Request, &'a Target) {
            (listing.request(kind), &listing.target)
        }
        match self {
            Self::Status { target, .. } => (Request::get("status"), target),
            Self::Why { subject, target } => (Request::get("why").named(subject), target),
            Self::Top(target) | Self::Dashboard { target, .. } => (Request::get("cluster"), target),
            Self::Watch { kinds, since, target } => {
                let mut request = Request::get("events");
                (request.kinds, request.all) = (kinds.clone(), true);
                request.since = Some(Time::of(&WallClock).minus(*since));
                (request, target)
            }
            Self::Members(target) => (Request::get("members"), target),
            Self::Links(target) => (Request::get("links"), target),
            Self::Actors { by, listing } => {
                let (mut request, target) = list("actors", listing);
                request.by.clone_from(by);
                (request, target)
            }
            Self::Tree(listing) => list("tree", listing),
            Self::Registry(listing) => list("registry", listing),
            Self::Topics(listing) => list("topics", listing),
            Self::Letters(listing) => list("letters", listing),
            Self::Modules(listing) => list("modules", listing),
            Self::Owned(listing) => list("owned", listing),
            Self::Leave(change) => (Request::change("leave", &change.name), &change.target),
            Self::Restart(change) => (Request::change("restart", &change.name), &change.target),
            Self::Reload(change) => (Request::change("reload", &change.name), &change.target),
        }
    }
}

impl Listing {
    pub(crate) fn request(&self, kind: &str) -> Request {
        let mut request = Request::get(kind).named(self.name.as_deref().unwrap_or_default());
        request.all = self.all;
        request
    }
}

impl Target {
    /// Finds the node to ask, and passes a session with it to `work`.
    pub(crate) async fn session(
        self,
        request: Request,
        directories: Vec<PathBuf>,
        work: impl AsyncFnOnce(Session) -> Result<(), Stop>,
    ) -> Result<(), Stop> {
        let Self { json, node, socket } = self;
        let request = request.on(node.as_deref().unwrap_or_default());
        let client = match socket {
            Some(socket) => Ok(Client::at(socket)),
            None => Client::find(directories, &request).await,
        };
        let (is_unasked, outcome) = match client {
            Ok(client) => (false, work(Session { client, request, json }).await),
            Err(stop) => (true, Err(stop)),
        };
        if let Err(stop) = &outcome
            && json
            && (is_unasked || stop.status == Stop::NO_NODE)
        {
            writeln!(io::stdout(), "{}", Answer::error_line(&stop.message))?;
        }
        outcome
    }
}

pub(crate) struct Session {
    client: Client,
    request: Request,
    json: bool,
}

fn warn(message: &str) {
    let _ = writeln!(io::stderr(), "umbel: {message}");
}

impl Session {
    async fn run(self, tool: Tool) -> Result<(), Stop> {
        match tool {
            Tool::Top(_) if has_terminal() && !self.json => {
                self.client.ask(&self.request).await?;
                tokio::select! {
                    signal = Signal::next() => Err(Stop::silent(signal?.exit_status())),
                    ended = top(self.client, None) => ended,
                }
            }
            Tool::Dashboard { options, .. } => {
                let cluster = clean(&self.client.ask(&self.request).await?.cluster);
                let dashboard = Dashboard::start(self.client, options).await?;
                match self.json {
                    true => writeln!(
                        io::stdout(),
                        r#"{{"v":1,"kind":"dashboard","url":"{}"}}"#,
                        dashboard.url()
                    )?,
                    false => writeln!(
                        io::stdout(),
                        "The dashboard of {cluster} runs until Ctrl-C, at\n{}",
                        dashboard.url()
                    )?,
                }
                Err(Stop::silent(Signal::next().await?.exit_status()))
            }
            Tool::Watch { .. } => self.watch().await,
            Tool::Leave(change) | Tool::Restart(change) | Tool::Reload(change) => {
                let aim = format!("{}, type its name", self.request.change);
                let name = clean(&change.name);
                self.change(change.yes, &|cluster| {
                    format!("To make {name} of the cluster {cluster} {aim}")
                })
                .await
            }
            tool => match (self.print().await?, tool) {
                (1.., Tool::Status { check: true, .. }) => Err(Stop::silent(NEEDS_ATTENTION)),
                _ => Ok(()),
            },
        }
    }

    /// Prints the answer, and returns the number of its findings.
    pub(crate) async fn print(mut self) -> Result<usize, Stop> {
        if self.json {
            self.request.whole = false;
            let line = self.client.line(&self.request).await?;
            writeln!(io::stdout(), "{line}")?;
            // An answer whose data is one table has neither findings nor an error.
            let answer = Answer::parse(&line).unwrap_or_default();
            return answer
                .error
                .map_or(Ok(answer.data.attention.len()), |why| Err(Stop::refused(&why)));
        }
        let answer = self.client.ask(&self.request).await?;
        let screen = match self.request.change.is_empty() {
            true => views::screen(&self.request, &answer),
            false => views::message(&self.request, &answer.data.summary),
        };
        let width =
            console::Term::stdout().size_checked().map_or(usize::MAX, |(_, width)| width.into());
        let text: String = terminal::lines(&screen, width)
            .iter()
            .map(|line| line.styled(usize::MAX) + "\n")
            .collect();
        io::stdout().write_all(text.as_bytes())?;
        for node in self.client.strangers(&answer).iter().filter(|_| self.request.get == "status") {
            warn(&format!(
                "{node} also runs on this machine, but is no member; see `umbel status --node {node}`"
            ));
        }
        Ok(answer.data.attention.len())
    }

    /// Makes the change. Without `yes`, it asks for the target's name, by a prompt for the cluster.
    pub(crate) async fn change(
        mut self,
        yes: Option<String>,
        prompt: &dyn Fn(&str) -> String,
    ) -> Result<(), Stop> {
        self.request.confirm = match yes {
            Some(name) => name,
            None => self.confirmation(prompt).await?,
        };
        self.print().await.map(drop)
    }

    async fn confirmation(&self, prompt: &dyn Fn(&str) -> String) -> Result<String, Stop> {
        let name = clean(&self.request.name);
        if self.request.change == "remove_voter" {
            self.warn_of_fewer_voters().await;
        }
        if !io::stdin().is_terminal() {
            return Err(Stop::usage(format!(
                "nothing was changed; confirm with --yes {}",
                quoted(&name)
            )));
        }
        let cluster = clean(&self.client.ask(&Request::get("node")).await?.cluster);
        write!(io::stderr(), "{}: ", prompt(&cluster))?;
        let mut line = String::new();
        io::stdin().read_line(&mut line)?;
        Ok(line.trim().to_owned())
    }

    /// Warns if the removal of a voter would take a second vote away, to keep their number odd.
    async fn warn_of_fewer_voters(&self) {
        let Ok(answer) = self.client.ask(&Request::get("voters")).await else { return };
        let nodes = &answer.data.voters;
        let voters = nodes.iter().filter(|it| it.votes()).count();
        let is_voter = nodes.iter().any(|it| it.votes() && it.node == self.request.name);
        let has_spare = nodes.iter().any(|it| it.role == "spare" && it.health == "healthy");
        if is_voter && !has_spare && matches!(voters, 3 | 5) {
            warn(&format!(
                "without a healthy spare, only {} of the {voters} voters will remain; start a spare first",
                voters - 2
            ));
        }
    }

    async fn watch(mut self) -> Result<(), Stop> {
        let (mut seen_by, mut last_at) = (String::new(), None);
        let (mut pace, mut is_cut_off) = (tokio::time::interval(Duration::from_secs(1)), false);
        pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            pace.tick().await;
            let answer = match self.client.ask(&self.request).await {
                // The request was valid before, so its node is absent, stopping or crowded.
                Err(stop) if last_at.is_some() => {
                    if !std::mem::replace(&mut is_cut_off, true) {
                        warn(&format!("waiting for an answer: {}", stop.message));
                    }
                    continue;
                }
                answer => answer?,
            };
            is_cut_off = false;
            if answer.left_out > 0 {
                warn(&format!("skipped {}", count(answer.left_out, "event")));
            }
            // Another node that takes over has its own account of the members, from its start on.
            let is_other = std::mem::replace(&mut seen_by, answer.seen_by) != seen_by;
            for event in answer
                .data
                .events
                .iter()
                .rev()
                .filter(|it| !is_other || it.kind != "member" || Some(it.at) > last_at)
            {
                writeln!(
                    io::stdout(),
                    "{}",
                    if self.json {
                        event.to_line()
                    } else {
                        terminal::event(event).styled(usize::MAX)
                    }
                )?;
            }
            last_at = Some(answer.at);
            self.request.after.extend(answer.data.cursors);
            self.request
                .after
                .retain(|node, _| answer.data.members.iter().any(|member| member.node == *node));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::milliseconds;

    #[test]
    fn since_takes_any_whole_number_of_one_unit_that_fits_64_bits_of_milliseconds() {
        for (unit, millis) in [('s', 1000), ('m', 60_000), ('h', 3_600_000), ('d', 86_400_000)] {
            let most = u64::MAX / millis;
            for number in [0, 7, 99_999_999, most] {
                for (before, between) in [("", ""), ("+", ""), ("00", ""), (" ", " \u{a0}")] {
                    let text = format!("{before}{number}{between}{unit}");
                    assert_eq!(milliseconds(&text), Ok(number * millis), "{text}");
                }
            }
            assert!(milliseconds(&format!("{}{unit}", most + 1)).is_err());
        }
    }

    #[test]
    fn since_takes_the_durations_of_a_configuration() {
        assert_eq!(["1m30s", "1.5h", "250ms"].map(milliseconds), [90_000, 5_400_000, 250].map(Ok));
    }

    #[test]
    fn since_refuses_a_negative_time_and_a_number_without_a_unit() {
        for text in ["", "5", "d", "-5m", "-5d", "soon"] {
            assert!(milliseconds(text).is_err(), "{text}");
        }
    }
}
