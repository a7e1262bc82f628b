//! The dashboard in the terminal.

mod tty;

use std::io::{self, IsTerminal};
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use tokio::time::{Instant, sleep_until};
use umbel_cluster::observe::schema::{Answer, Request, Severity};

use self::tty::{Key, Tty};
use crate::screens::client::{Client, Stop};
use crate::screens::dashboard::Dashboard;
use crate::screens::screen::{Screen, Tone, VIEWS};
use crate::screens::terminal::{self, Line};
use crate::screens::views;

/// Interval of requests. The node collects once a second, so this only shortens the delay.
const REFRESH: Duration = Duration::from_millis(500);

const NOTICE_FOR: Duration = Duration::from_secs(4);

const KEYS: [(&str, &str); 10] = [
    ("v", "Approvals"),
    ("j k", "select the next or the previous row; the arrows do the same"),
    ("space u", "scroll down or up by half a screen"),
    ("enter", "open the selected row"),
    ("w", "explain the selected row, or else the most severe condition"),
    ("/", "find a node, actor, name or topic"),
    ("s", "choose the next order of actors, or kind of events"),
    ("esc", "go back"),
    ("b", "serve the dashboard for a browser, and show its URL"),
    ("q", "quit"),
];

const DEMO_KEYS: [(&str, &str); 2] =
    [("K P", "kill or pause the selected node, or else any"), ("N", "cancel the planned kill")];

struct Top {
    client: Client,
    request: Request,
    earlier: Vec<Request>,
    screen: Screen,
    /// The subject of the finding that `w` explains.
    worst: String,
    links: Vec<Request>,
    selected: Option<usize>,
    scrolled: usize,
    search: Option<String>,
    shows_keys: bool,
    notice: Option<(Instant, String)>,
    dashboard: Option<Dashboard>,
}

/// Returns whether standard input and output are a terminal in which [`top`] works.
#[must_use]
pub(crate) fn has_terminal() -> bool {
    cfg!(unix)
        && io::stdin().is_terminal()
        && io::stdout().is_terminal()
        && std::env::var_os("TERM").is_none_or(|it| it != "dumb")
}

/// Shows the cluster until the user quits. The terminal is restored when the future is dropped.
///
/// # Errors
/// Returns a [`Stop`] after Ctrl-C, or if the terminal fails.
pub(crate) fn top(
    client: Client,
    dashboard: Option<Dashboard>,
) -> LocalBoxFuture<'static, Result<(), Stop>> {
    Box::pin(async move {
        let mut tty = Tty::open()?;
        let mut top = Top {
            client: client.clone(),
            request: Request::get("cluster"),
            earlier: Vec::new(),
            screen: Screen::default(),
            worst: String::new(),
            links: Vec::new(),
            selected: None,
            scrolled: 0,
            search: None,
            shows_keys: false,
            notice: None,
            dashboard,
        };
        let fetch = async |request: Request, at| {
            sleep_until(at).await;
            client.ask(&request).await
        };
        let mut fetching = Box::pin(fetch(top.request.clone(), Instant::now()));
        loop {
            let before = top.request.clone();
            tokio::select! {
                answer = &mut fetching => {
                    top.show(&answer);
                    fetching.set(fetch(before.clone(), Instant::now() + REFRESH));
                }
                key = tty.key() => match key {
                    None | Some(Key::Char('\x03')) => return Err(Stop::silent(130)),
                    Some(Key::Char('q')) if top.search.is_none() => return Ok(()),
                    Some(key) => top.press(key).await,
                },
            }
            if top.request != before {
                (top.selected, top.scrolled) = (None, 0);
                fetching.set(fetch(top.request.clone(), Instant::now()));
            }
            tty.draw(&top.frame())?;
        }
    })
}

impl Top {
    fn show(&mut self, answer: &Result<Answer, Stop>) {
        self.screen = match answer {
            Ok(answer) => self.client.screen(&self.request, answer),
            Err(stop) => views::message(&self.request, &stop.message),
        };
        let Ok(Answer { data, .. }) = answer else { return };
        // The demo's user wants to know about the fault that they have just caused.
        let caused = data
            .events
            .iter()
            .find(|it| self.screen.is_demo && it.kind == "note" && it.severity != Severity::Normal);
        let worst = caused.map(|it| &it.subject).or(data.attention.first().map(|it| &it.subject));
        self.worst = worst.cloned().unwrap_or_default();
    }

    fn open(&mut self, request: Request) {
        self.earlier.insert(0, std::mem::replace(&mut self.request, request));
        self.earlier.truncate(32);
    }

    async fn press(&mut self, key: Key) {
        if let Some(mut search) = self.search.take() {
            match key {
                Key::Char('\r' | '\n') => {
                    return self.open(Request::get("why").named(search.trim()));
                }
                Key::Escape => return,
                Key::Char('\x7f' | '\x08') => _ = search.pop(),
                Key::Char(character) if !character.is_control() && search.len() < 255 => {
                    search.push(character)
                }
                _ => {}
            }
            self.search = Some(search);
            return;
        }
        let showed_keys = std::mem::take(&mut self.shows_keys);
        let row = self.selected.and_then(|at| self.links.get(at)).cloned();
        let half = Tty::size().0 / 2;
        match key {
            Key::Char('?') | Key::Escape if showed_keys => {}
            Key::Char('?') => (self.shows_keys, self.scrolled) = (true, 0),
            Key::Char(digit @ '0'..='9') => {
                self.open(Request::get(VIEWS[(digit as usize - '0' as usize + 9) % 10].0))
            }
            Key::Char('v') => self.open(Request::get("approvals")),
            Key::Down | Key::Char('j') if self.links.is_empty() => self.scrolled += 1,
            Key::Down | Key::Char('j') => {
                self.selected =
                    Some(self.selected.map_or(0, |at| (at + 1).min(self.links.len() - 1)))
            }
            Key::Up | Key::Char('k') if self.selected.is_none() => {
                self.scrolled = self.scrolled.saturating_sub(1)
            }
            Key::Up | Key::Char('k') => {
                self.selected = self.selected.and_then(|at| at.checked_sub(1))
            }
            Key::Char(' ') => (self.selected, self.scrolled) = (None, self.scrolled + half),
            Key::Char('u') => {
                (self.selected, self.scrolled) = (None, self.scrolled.saturating_sub(half))
            }
            Key::Char('\r' | '\n') => row.into_iter().for_each(|row| self.open(row)),
            Key::Char('w') => self
                .open(Request::get("why").named(row.as_ref().map_or(&self.worst, |row| &row.name))),
            Key::Char('/') => self.search = Some(String::new()),
            Key::Char('s') if !self.screen.choices.is_empty() => {
                let choices = &self.screen.choices;
                let next =
                    choices.iter().position(|(_, it)| *it == self.request).map_or(0, |at| at + 1);
                self.request = choices[next % choices.len()].1.clone();
            }
            Key::Escape | Key::Char('\x7f') if !self.earlier.is_empty() => {
                self.request = self.earlier.remove(0)
            }
            Key::Char('b') if self.dashboard.is_none() => {
                match Dashboard::local(self.client.clone()).await {
                    Ok(dashboard) => self.dashboard = Some(dashboard),
                    Err(stop) => self.notice = Some((Instant::now(), stop.message)),
                }
            }
            Key::Char(key @ ('K' | 'P' | 'N')) if self.screen.is_demo => {
                let change = match key {
                    'K' => "kill",
                    'P' => "pause",
                    _ => "spare",
                };
                let done = self
                    .client
                    .ask(&Request::change(change, row.as_ref().map_or("any", |row| &row.name)))
                    .await;
                self.notice = Some((
                    Instant::now(),
                    done.map_or_else(|stop| stop.message, |answer| answer.data.summary),
                ));
            }
            _ => {}
        }
    }

    fn footer(&self, width: usize) -> Vec<Line> {
        let views = if width < 110 {
            "0-9 views"
        } else {
            "1 cluster  2 trees  3 actors  4 registry  9 events  "
        };
        let changes = if self.screen.is_demo { "K kill  P pause" } else { "b browser" };
        let last = match (&self.search, &self.notice) {
            (Some(search), _) => Line::of(Tone::Strong, &format!("Find: {search}_")),
            (None, Some((at, notice))) if at.elapsed() < NOTICE_FOR => {
                Line::of(Tone::Strong, notice)
            }
            _ => Line::of(
                Tone::Soft,
                &format!("{views}  / find  w why  esc back  {changes}  ? keys  q quit"),
            ),
        };
        let url = self
            .dashboard
            .as_ref()
            .map(|it| Line::of(Tone::Soft, "In a browser: ").and(Tone::Plain, it.url()));
        [Some(Line::default()), url, Some(last)].into_iter().flatten().collect()
    }

    /// Returns the lines that fill the terminal, and scrolls to the selected row.
    fn frame(&mut self) -> Vec<String> {
        let (height, width) = Tty::size();
        let width = width.saturating_sub(2);
        let mut body = terminal::lines(&self.screen, width);
        if self.shows_keys {
            let line = |key: &str, effect| {
                Line::of(Tone::Strong, &format!("{key:9}")).and(Tone::Plain, effect)
            };
            body = VIEWS
                .iter()
                .zip(1..=10)
                .map(|((_, title, _), digit): (_, u8)| line(&(digit % 10).to_string(), title))
                .collect();
            body.extend(KEYS.map(|(key, effect)| line(key, effect)));
            if self.screen.is_demo {
                body.splice(..0, DEMO_KEYS.map(|(key, effect)| line(key, effect)));
            }
        }
        self.links = body.iter().filter_map(|line| line.link.clone()).collect();
        let selected = self
            .selected
            .and_then(|row| (0..body.len()).filter(|at| body[*at].link.is_some()).nth(row));
        let footer = self.footer(width);
        let room = height.saturating_sub(2 + footer.len()).max(1);
        self.scrolled = match selected {
            Some(at) => self.scrolled.clamp((at + 1).saturating_sub(room), at),
            None => self.scrolled.min(body.len().saturating_sub(room)),
        };
        let mut head = Line::of(Tone::Strong, &self.screen.cluster);
        let clock = (!self.screen.cluster.is_empty())
            .then(|| Tone::Soft.text(&format!("{} UTC", self.screen.at.clock())));
        for cell in self.screen.totals.iter().chain(&clock) {
            head = head.and(cell.tone, &format!("   {}", terminal::content(cell)));
        }
        let mut frame = vec![head.styled(width), String::new()];
        frame.extend((self.scrolled..self.scrolled + room).map(|at| match body.get(at) {
            Some(line) if selected == Some(at) => format!("\x1b[7m{}\x1b[0m", line.plain(width)),
            line => line.map(|line| line.styled(width)).unwrap_or_default(),
        }));
        frame.extend(footer.iter().map(|line| line.styled(width)));
        frame.truncate(height);
        frame
    }
}
