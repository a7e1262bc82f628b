//! Draws a screen as a page. Every text passes through [`escape`], and nothing is styled inline.

mod charts;

use umbel_cluster::observe::schema::{Event, Request};
use umbel_cluster::observe::text::clean_within;

use crate::screens::place::{encoded_key, url};
use crate::screens::screen::{
    Body, Cell, Column, Medium, Row, Screen, Section, TEXT_BYTES_MAX, Tone, VIEWS, origin, stamp,
    view_of,
};

/// Length from which the text of a cell may break into lines.
const LONG_BYTES: usize = 28;

/// Returns text that is safe in an element and in a quoted attribute.
fn escape(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for character in clean_within(text, TEXT_BYTES_MAX).chars() {
        match character {
            '&' | '<' | '>' | '"' | '\'' => safe += &format!("&#{};", u32::from(character)),
            _ => safe.push(character),
        }
    }
    safe
}

fn href(request: &Request) -> String {
    format!(r#"href="./{}""#, escape(&url(request)))
}

fn class(tone: Tone) -> &'static str {
    match tone {
        Tone::Plain => "",
        Tone::Soft => "soft",
        Tone::Strong => "strong",
        Tone::Warning => "warning",
        Tone::Critical => "critical",
    }
}

fn when(condition: bool, text: &str) -> &str {
    if condition { text } else { "" }
}

/// Marks the commands in a sentence.
fn prose(text: &str) -> String {
    let part =
        |(at, part)| if at % 2 == 1 { format!("<code>{part}</code>") } else { String::from(part) };
    escape(text).split('`').enumerate().map(part).collect()
}

/// Returns the page. It asks for itself again after `refresh_ms`, unless that is 0.
pub(crate) fn page(screen: &Screen, refresh_ms: u64) -> String {
    let current =
        VIEWS.iter().position(|(view, ..)| *view == view_of(&screen.request.get)).unwrap_or(0);
    let (mut navigation, mut keys) = (String::new(), String::new());
    for (at, ((view, title, key), findings)) in VIEWS.iter().zip(screen.badges).enumerate() {
        let badge = format!(
            r#"<span class="badge">{findings}<span class="unseen"> to look at</span></span>"#
        );
        let (mark, badge) =
            (when(at == current, r#" aria-current="page""#), when(findings > 0, &badge));
        navigation += &format!(r#"<a href="./{view}" data-key="{key}"{mark}>{title}{badge}</a>"#);
        keys += &format!("<dt><kbd>g</kbd> <kbd>{key}</kbd></dt><dd>{title}</dd>");
    }
    let column = |sections: &Vec<Section>| {
        sections
            .iter()
            .filter(|it| it.is_shown_in(Medium::Browser))
            .map(section)
            .collect::<String>()
    };
    let columns: Vec<_> = screen.columns.iter().map(column).filter(|it| !it.is_empty()).collect();
    format!(
        include_str!("../../assets/page.html"),
        title = VIEWS[current].1,
        cluster = escape(&screen.cluster),
        navigation = navigation,
        refresh_ms = refresh_ms,
        view = escape(&screen.request.get),
        headline = escape(&screen.headline),
        detail = prose(&screen.detail),
        strip = charts::strip(screen),
        choices = choices(screen),
        count = columns.len(),
        columns = columns.join("</div><div>"),
        gaps = escape(&screen.gaps.join(" ")),
        footer = escape(&screen.footer),
        keys = keys,
    )
}

fn hidden(name: &str, value: &str) -> String {
    when(
        !value.is_empty(),
        &format!(r#"<input type="hidden" name="{name}" value="{}">"#, escape(value)),
    )
    .to_owned()
}

fn choices(screen: &Screen) -> String {
    let (mut html, request) = (String::new(), &screen.request);
    for (label, choice) in &screen.choices {
        html += &format!(
            "<a {}{}>{}</a>",
            href(choice),
            when(choice == request, r#" aria-current="true""#),
            escape(label)
        );
    }
    if VIEWS[2..].iter().any(|(view, ..)| *view == request.get) {
        let kept = [
            hidden("node", &request.node),
            hidden("by", &request.by),
            hidden("kinds", &request.kinds.join(",")),
        ]
        .concat();
        html += &format!(
            r#"<form>{kept}<input name="name" value="{}" aria-label="Filter this list" placeholder="Filter this list"></form>"#,
            escape(&request.name)
        );
    }
    if ["keys", "inspect"].contains(&&*request.get) {
        html += &format!(
            r#"<form action="./inspect">{}<input name="key" required aria-label="Open a key" placeholder="Open a key"></form>"#,
            hidden("name", &request.name)
        );
    }
    html
}

fn section(section: &Section) -> String {
    let items = |texts: &[String], draw: fn(&str) -> String| {
        texts.iter().map(|text| format!("<li>{}</li>", draw(text))).collect::<String>()
    };
    let body = match &section.body {
        Body::Table(columns, rows) => table(columns, rows),
        Body::Facts(facts) => {
            let fact = |(name, value): &(String, Cell)| {
                format!(
                    r#"<dt>{}</dt><dd class="{}">{}</dd>"#,
                    escape(name),
                    class(value.tone),
                    content(value)
                )
            };
            format!("<dl>{}</dl>", facts.iter().map(fact).collect::<String>())
        }
        Body::Figures(cells) => {
            let figure =
                |it: &Cell| format!(r#"<p class="{}">{}</p>"#, class(it.tone), content(it));
            format!(
                r#"<div class="figures">{}</div>"#,
                cells.iter().map(figure).collect::<String>()
            )
        }
        Body::Steps(steps) => format!(r#"<ol class="steps">{}</ol>"#, items(steps, prose)),
        Body::Lines(lines) => format!(r#"<ul class="lines">{}</ul>"#, items(lines, escape)),
        Body::Events(events) => {
            format!(r#"<ol class="feed">{}</ol>"#, events.iter().map(event).collect::<String>())
        }
        Body::Map(members, links) => charts::map(members, links),
        Body::Matrix(members) => charts::matrix(members),
    };
    let (title, note, actions) = (
        escape(&section.title),
        escape(&section.note),
        section.actions.iter().map(action).collect::<String>(),
    );
    format!(
        r#"<section><h2>{title} <small>{note}</small></h2>{body}<div class="actions">{actions}</div></section>"#
    )
}

fn action((label, change): &(String, Request)) -> String {
    let fields = [
        hidden("change", &change.change),
        hidden("name", &change.name),
        hidden("node", &change.node),
        hidden("key", &encoded_key(&change.key)),
        hidden("letter", &change.letter),
        hidden("confirm", &change.confirm),
    ]
    .concat();
    let (label, name, form) =
        (escape(label), escape(&change.name), r#"<form method="post" action="./change">"#);
    if !change.confirm.is_empty() {
        return format!("{form}{fields}<button>{label}</button></form>");
    }
    let question = format!(
        r#"<label>Type <code>{name}</code> to confirm <input name="confirm" required autocomplete="off"></label>"#
    );
    let reason = when(
        change.change == "refuse",
        r#"<p><label>Reason for the model, if any: <input name="reason" maxlength="2048" autocomplete="off"></label></p>"#,
    );
    format!(
        "<details><summary>{label}…</summary>{form}{fields}{reason}{question} <button>{label}</button></form></details>"
    )
}

fn event(event: &Event) -> String {
    let (subject, rest) =
        (escape(&event.subject), escape(&event.sentence()[event.subject.len()..]));
    let (tone, origin) = (class(event.severity.into()), escape(&origin(event)));
    format!(
        r#"<li><time datetime="{}">{}</time> <span class="{tone}"><b>{subject}</b>{rest} <small>{origin}</small></span></li>"#,
        event.at,
        stamp(event.at)
    )
}

fn content(cell: &Cell) -> String {
    let aside = format!(" <small>{}</small>", escape(&cell.aside));
    escape(&cell.text)
        + when(!cell.aside.is_empty(), &aside)
        + &cell.chart.as_ref().map(charts::small).unwrap_or_default()
}

fn table(columns: &[Column], rows: &[Row]) -> String {
    let mut html = format!(
        r#"<table class="{}"><thead><tr>"#,
        when(rows.iter().any(|row| !row.guide.is_empty()), "branches")
    );
    for Column { title, is_number } in columns {
        let unseen = when(title.is_empty(), r#"<span class="unseen">Chart</span>"#);
        html += &format!(
            r#"<th class="{}">{}{unseen}</th>"#,
            when(*is_number, "number"),
            escape(title)
        );
    }
    html += "</tr></thead><tbody>";
    for row in rows {
        html += &format!(r#"<tr class="{}{}">"#, class(row.tone), when(row.is_current, " current"));
        for (at, (cell, column)) in row.cells.iter().zip(columns).enumerate() {
            let span = if at + 1 == row.cells.len() { columns.len() - at } else { 1 };
            let shape = if span > 1 || cell.text.len() > LONG_BYTES {
                " long"
            } else {
                when(column.is_number, " number")
            };
            let inner = match &row.link {
                Some(link) if at == 0 => {
                    let guide =
                        format!(r#"<span class="guide" aria-hidden="true">{}</span>"#, row.guide);
                    format!(
                        "{}<a {}>{}</a>",
                        when(!row.guide.is_empty(), &guide),
                        href(link),
                        content(cell)
                    )
                }
                Some(link) if span > 1 && at == 3 => {
                    format!(r#"{}. <a class="more" {}>Why?</a>"#, content(cell), href(link))
                }
                _ => content(cell),
            };
            html += &format!(
                r#"<td class="{}{shape}"{}>{inner}</td>"#,
                class(cell.tone),
                when(span > 1, &format!(r#" colspan="{span}""#))
            );
        }
        html += "</tr>";
    }
    html + "</tbody></table>"
}
