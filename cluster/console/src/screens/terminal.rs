//! Draws a screen as lines of text, in the terminal's own colours.

use console::measure_text_width;
use umbel_cluster::observe::schema::{Event, Request};
use umbel_cluster::observe::text::clean_within;

use crate::screens::screen::{
    Body, Cell, Chart, Column, Medium, Row, Screen, Section, TEXT_BYTES_MAX, Tone, origin, stamp,
};

const GAP: usize = 2;

/// Width below which a column is not narrowed.
const COLUMN_MIN: usize = 12;

/// A line. Its texts are free of control characters.
#[derive(Clone, Default)]
pub(crate) struct Line {
    spans: Vec<(Tone, String)>,
    pub(crate) link: Option<Request>,
}

impl Line {
    pub(crate) fn of(tone: Tone, text: &str) -> Self {
        Self::default().and(tone, text)
    }

    pub(crate) fn and(mut self, tone: Tone, text: &str) -> Self {
        self.spans.push((tone, clean_within(text, TEXT_BYTES_MAX)));
        self
    }

    /// Returns the text without colours, cut to `width`.
    pub(crate) fn plain(&self, width: usize) -> String {
        cut(self.spans.iter().map(|(_, text)| text.as_str()).collect::<String>().trim_end(), width)
    }

    /// Returns the text, cut to `width`, with colours if standard output wants them.
    pub(crate) fn styled(&self, mut width: usize) -> String {
        if !console::colors_enabled() {
            return self.plain(width);
        }
        let mut line = String::new();
        for (tone, text) in &self.spans {
            let text = if text.trim().is_empty() {
                text.chars().take(width).collect()
            } else {
                cut(text, width)
            };
            width = width.saturating_sub(measure_text_width(&text));
            let text = console::style(text);
            let styled = match tone {
                Tone::Plain => text,
                Tone::Soft => text.dim(),
                Tone::Strong => text.bold(),
                Tone::Warning => text.yellow(),
                Tone::Critical => text.red(),
            };
            line += &styled.to_string();
        }
        line.trim_end().to_owned()
    }
}

fn cut(text: &str, width: usize) -> String {
    if measure_text_width(text) <= width {
        return text.to_owned();
    }
    let mut used = 0;
    let fits = |character: &char| {
        used += measure_text_width(character.encode_utf8(&mut [0; 4]));
        used < width
    };
    text.chars().take_while(fits).chain((width > 0).then_some('…')).collect()
}

/// Breaks a text into lines. The first begins with `label`, and the others are indented to match.
pub(crate) fn wrap(label: &str, cell: &Cell, width: usize) -> Vec<Line> {
    let (indent, mut texts) = (measure_text_width(label), Vec::<String>::new());
    let mut is_in_command = false;
    // A command stays on one line, so that it can be copied.
    let is_break = |character| {
        is_in_command ^= character == '`';
        character == ' ' && !is_in_command
    };
    for word in clean_within(&cell.text, TEXT_BYTES_MAX).split_terminator(is_break) {
        match texts.last_mut() {
            Some(last) if indent + measure_text_width(last) + measure_text_width(word) < width => {
                *last += &format!(" {word}")
            }
            _ => texts.push(word.to_owned()),
        }
    }
    let line = |(at, text): (usize, &String)| {
        Line::of(Tone::Soft, &format!("{:indent$}", if at == 0 { label } else { "" }))
            .and(cell.tone, text)
    };
    texts.iter().enumerate().map(line).collect()
}

/// Returns the lines of a screen.
pub(crate) fn lines(screen: &Screen, width: usize) -> Vec<Line> {
    let mut lines = wrap("", &Tone::Strong.text(&screen.headline), width);
    lines.extend(wrap("", &Tone::Plain.text(&screen.detail), width));
    let sections: Vec<_> =
        screen.columns.iter().flatten().filter(|it| it.is_shown_in(Medium::Terminal)).collect();
    for Section { title, note, body, .. } in &sections {
        lines.push(Line::default());
        if ["status", "why", "tree", "actors", "owned", "entities", "durable", "dead", "inspect"]
            .contains(&&*screen.request.get)
        {
            lines.push(Line::of(Tone::Strong, title).and(Tone::Plain, "  ").and(Tone::Soft, note));
        }
        match body {
            Body::Table(columns, rows) => lines.extend(table(columns, rows, width)),
            Body::Facts(facts) => {
                let longest = facts.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
                facts.iter().for_each(|(name, value)| {
                    lines.extend(wrap(&format!("  {name:longest$}  "), value, width))
                });
            }
            Body::Figures(cells) => lines.push(cells.iter().fold(Line::default(), |line, cell| {
                let aside = format!(" {}", cell.aside);
                line.and(cell.tone, &cell.text)
                    .and(Tone::Soft, aside.trim_end())
                    .and(Tone::Plain, "  ")
            })),
            Body::Steps(steps) => steps.iter().zip(1..).for_each(|(step, number)| {
                lines.extend(wrap(&format!("  {number}. "), &Tone::Plain.text(step), width))
            }),
            Body::Lines(texts) => texts
                .iter()
                .for_each(|text| lines.extend(wrap("  ", &Tone::Plain.text(text), width))),
            Body::Events(events) => lines.extend(events.iter().map(event)),
            Body::Map(..) | Body::Matrix(_) => {}
        }
    }
    lines.extend(screen.gaps.first().map(|_| Line::default()));
    screen.gaps.iter().for_each(|gap| lines.extend(wrap("", &Tone::Soft.text(gap), width)));
    lines
}

pub(crate) fn event(event: &Event) -> Line {
    let line = Line::of(Tone::Soft, &format!("{}  ", stamp(event.at)))
        .and(event.severity.into(), &event.sentence());
    line.and(Tone::Plain, "  ").and(Tone::Soft, &origin(event))
}

/// Returns the text of a cell. A chart of rates becomes ten bars.
pub(crate) fn content(cell: &Cell) -> String {
    let Some(Chart::Rates(rates)) = &cell.chart else {
        return clean_within(&cell.text, TEXT_BYTES_MAX);
    };
    let rates = &rates[rates.len().saturating_sub(10)..];
    let most = rates.iter().copied().max().unwrap_or(0).max(1) as f64;
    let bar =
        |rate: &u64| ['▁', '▂', '▃', '▄', '▅', '▆'][(*rate as f64 / most * 5.0).round() as usize];
    format!("{:>10}", rates.iter().map(bar).collect::<String>())
}

fn table(columns: &[Column], rows: &[Row], width: usize) -> Vec<Line> {
    let head = Row {
        cells: columns.iter().map(|it| Tone::Soft.text(&it.title.to_uppercase())).collect(),
        ..Row::default()
    };
    let rows: Vec<_> = std::iter::once(&head).chain(rows).collect();
    let text = |row: &Row, at: usize| {
        format!("{}{}", if at == 0 { &*row.guide } else { "" }, content(&row.cells[at]))
    };
    let is_rest = |row: &Row, at: usize| {
        at + 1 == row.cells.len() && (at + 1 < columns.len() || !columns[at].is_number)
    };
    let mut widths = vec![0; columns.len()];
    for row in &rows {
        for at in (0..row.cells.len()).filter(|at| !is_rest(row, *at)) {
            widths[at] = widths[at].max(measure_text_width(&text(row, at)));
        }
    }
    while widths.iter().map(|width| width + GAP).sum::<usize>() - GAP > width
        && let Some(widest) = widths.iter_mut().max().filter(|widest| **widest > COLUMN_MIN)
    {
        *widest -= 1;
    }
    let line = |row: &&Row| {
        let mut line = Line { link: row.link.clone(), ..Line::default() };
        for (at, cell) in row.cells.iter().enumerate() {
            let tone = if cell.tone == Tone::Plain { row.tone } else { cell.tone };
            if is_rest(row, at) {
                line = line.and(tone, &text(row, at));
            } else if widths[at] > 0 {
                let text = cut(&text(row, at), widths[at]);
                let spare = widths[at].saturating_sub(measure_text_width(&text));
                let before = if columns[at].is_number { spare } else { 0 };
                line = line
                    .and(Tone::Plain, &" ".repeat(before))
                    .and(tone, &text)
                    .and(Tone::Plain, &" ".repeat(spare - before + GAP));
            }
        }
        line
    };
    rows.iter().map(line).collect()
}
