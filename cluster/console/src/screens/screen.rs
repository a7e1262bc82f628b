//! The content of a view, independent of its medium. All texts are plain and not yet escaped.

use umbel_cluster::observe::schema::{Event, Link, Member, Request, Severity, Time};
use umbel_cluster::observe::text::number;

/// The views of the navigation: the request, the title, and the key after `g`.
pub(crate) const VIEWS: [(&str, &str, char); 11] = [
    ("cluster", "Cluster", 'c'),
    ("tree", "Trees", 't'),
    ("actors", "Actors", 'a'),
    ("registry", "Registry", 'r'),
    ("topics", "Topics", 'p'),
    ("letters", "Dead letters", 'd'),
    ("modules", "Modules", 'm'),
    ("owned", "Owned", 'o'),
    ("events", "Events", 'e'),
    ("durable", "Durable", 'u'),
    ("approvals", "Approvals", 'v'),
];

/// Maximum size of one text on a screen. A list of all nodes may be that long.
pub(crate) const TEXT_BYTES_MAX: usize = 8 << 10;

/// Returns the view of the navigation to which a kind of request belongs.
pub(crate) fn view_of(kind: &str) -> &str {
    match kind {
        "entities" | "voters" => "owned",
        "dead" | "keys" | "inspect" => "durable",
        _ => kind,
    }
}

#[derive(Default)]
pub(crate) struct Screen {
    pub(crate) request: Request,
    pub(crate) cluster: String,
    pub(crate) at: Time,
    pub(crate) headline: String,
    pub(crate) detail: String,
    /// The figures of the cluster, for the first line of a terminal.
    pub(crate) totals: Vec<Cell>,
    /// Number of findings for each view.
    pub(crate) badges: [usize; VIEWS.len()],
    /// The history of the strip, one value a second.
    pub(crate) rates: Vec<u64>,
    /// The events on the strip.
    pub(crate) marks: Vec<(Time, Cell)>,
    /// Other orders or filters of this view.
    pub(crate) choices: Vec<(String, Request)>,
    pub(crate) columns: Vec<Vec<Section>>,
    /// Closing sentences, such as those on rows that were cut and nodes that did not answer.
    pub(crate) gaps: Vec<String>,
    pub(crate) footer: String,
    pub(crate) is_demo: bool,
}

pub(crate) struct Section {
    pub(crate) title: String,
    pub(crate) note: String,
    pub(crate) body: Body,
    pub(crate) only: Option<Medium>,
    /// Changes with their labels. Those without a confirmation ask for one.
    pub(crate) actions: Vec<(String, Request)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Medium {
    Browser,
    Terminal,
}

pub(crate) enum Body {
    Table(Vec<Column>, Vec<Row>),
    Facts(Vec<(String, Cell)>),
    /// A few figures in one line, each with its aside.
    Figures(Vec<Cell>),
    /// Advice, with commands in backticks.
    Steps(Vec<String>),
    Lines(Vec<String>),
    Events(Vec<Event>),
    Map(Vec<Member>, Vec<Link>),
    Matrix(Vec<Member>),
}

pub(crate) struct Column {
    pub(crate) title: String,
    pub(crate) is_number: bool,
}

/// A row. If it has fewer cells than the table has columns, its last cell takes the rest.
#[derive(Default)]
pub(crate) struct Row {
    pub(crate) cells: Vec<Cell>,
    pub(crate) tone: Tone,
    pub(crate) link: Option<Request>,
    /// The lines of a tree before the first cell.
    pub(crate) guide: String,
    pub(crate) is_current: bool,
}

#[derive(Clone, Default)]
pub(crate) struct Cell {
    pub(crate) text: String,
    pub(crate) aside: String,
    pub(crate) tone: Tone,
    pub(crate) chart: Option<Chart>,
}

#[derive(Clone)]
pub(crate) enum Chart {
    Rates(Vec<u64>),
    Silences(Vec<u64>),
    Meter(u64, u64),
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Tone {
    #[default]
    Plain,
    Soft,
    Strong,
    Warning,
    Critical,
}

impl From<Severity> for Tone {
    fn from(severity: Severity) -> Self {
        match severity {
            Severity::Critical => Self::Critical,
            Severity::Warning => Self::Warning,
            Severity::Normal => Self::Plain,
        }
    }
}

impl Tone {
    /// Returns the tone of a state of a node, link, child or instance.
    pub(crate) fn of(state: &str) -> Self {
        match state {
            "up" | "running" | "healthy" => Self::Plain,
            "left" | "joining" | "dialling" | "draining" => Self::Soft,
            "down" | "closed" | "rejected" | "silent" | "unresponsive" => Self::Critical,
            _ => Self::Warning,
        }
    }

    pub(crate) fn text(self, text: &str) -> Cell {
        Cell { text: text.to_owned(), tone: self, ..Cell::default() }
    }
}

pub(crate) fn text(text: &str) -> Cell {
    Tone::Plain.text(text)
}

pub(crate) fn soft(text: &str) -> Cell {
    Tone::Soft.text(text)
}

pub(crate) fn figure(value: u64) -> Cell {
    text(&number(value))
}

/// Returns a figure that may be unknown.
pub(crate) fn maybe(value: Option<String>) -> Cell {
    value.map_or_else(|| soft("–"), |value| text(&value))
}

pub(crate) fn chart(chart: Chart) -> Cell {
    Cell { chart: Some(chart), tone: Tone::Soft, ..Cell::default() }
}

impl Row {
    /// Returns a row that leads to the explanation of `subject`.
    pub(crate) fn about(subject: &str, cells: Vec<Cell>) -> Self {
        Self { cells, link: Some(Request::get("why").named(subject)), ..Self::default() }
    }

    pub(crate) fn toned(self, tone: Tone) -> Self {
        Self { tone, ..self }
    }
}

impl Section {
    pub(crate) fn new(title: &str, body: Body) -> Self {
        Self { title: title.to_owned(), note: String::new(), body, only: None, actions: Vec::new() }
    }

    /// Returns a table. `columns` has their titles, separated by `|`. A leading `>` marks numbers.
    pub(crate) fn table(title: &str, columns: &str, rows: &mut dyn Iterator<Item = Row>) -> Self {
        let column = |title: &str| Column {
            title: title.trim_start_matches('>').to_owned(),
            is_number: title.starts_with('>'),
        };
        Self::new(title, Body::Table(columns.split('|').map(column).collect(), rows.collect()))
    }

    pub(crate) fn noted(self, note: &str) -> Self {
        Self { note: note.to_owned(), ..self }
    }

    pub(crate) fn only(self, medium: Medium) -> Self {
        Self { only: Some(medium), ..self }
    }

    pub(crate) fn is_shown_in(&self, medium: Medium) -> bool {
        let is_empty = match &self.body {
            Body::Table(_, rows) => rows.is_empty(),
            Body::Facts(facts) => facts.is_empty(),
            Body::Figures(cells) => cells.is_empty(),
            Body::Steps(lines) | Body::Lines(lines) => lines.is_empty(),
            Body::Events(events) => events.is_empty(),
            Body::Map(..) | Body::Matrix(_) => medium == Medium::Terminal,
        };
        !is_empty && self.only.is_none_or(|only| only == medium)
    }
}

/// Returns the time of an event, in hundredths of a second.
pub(crate) fn stamp(at: Time) -> String {
    format!("{}.{:02}", at.clock(), at.0 % 1000 / 10)
}

/// Returns the node of an event, unless the event makes it plain.
pub(crate) fn origin(event: &Event) -> String {
    let is_plain =
        event.subject == event.node || ["member", "note", "operator"].contains(&&*event.kind);
    if is_plain { String::new() } else { format!("on {}", event.node) }
}
