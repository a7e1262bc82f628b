//! The views that explain.

use umbel_cluster::observe::schema::{Answer, Data, Request, SMALL_CLUSTER};
use umbel_cluster::observe::text::{count, quoted, span};

use super::{action, attention, cluster, durable, ownership, tables, titled, tree};
use crate::screens::screen::{Body, Chart, Medium, Row, Screen, Section, Tone, chart, maybe, text};

pub(super) fn status(data: &Data) -> Screen {
    let sections = data.attention.iter().map(|it| {
        let severity = format!("{:?}", it.severity).to_lowercase();
        let facts = [
            (
                "Since",
                Tone::from(it.severity).text(&format!("{} UTC, {severity}", it.since.clock())),
            ),
            ("Cause", text(&it.cause)),
            ("More", text(&format!("umbel why {}", quoted(&it.subject)))),
        ];
        Section::new(
            &it.title,
            Body::Facts(facts.map(|(name, value)| (name.to_owned(), value)).into()),
        )
    });
    titled(
        &data.summary,
        "",
        vec![
            sections.collect(),
            vec![attention(&data.attention.iter().collect::<Vec<_>>()).only(Medium::Browser)],
        ],
    )
}

pub(super) fn why(request: &Request, answer: &Answer) -> Screen {
    let (data, name) = (&answer.data, &request.name);
    let findings = data.findings_on(name);
    let (mut left, mut right) = (Vec::new(), Vec::new());
    if let Some(first) = findings.first() {
        left.push(
            Section::new("Evidence", Body::Lines(first.evidence.clone()))
                .noted(&format!("since {}", first.since.clock())),
        );
        right.push(Section::new("What follows", Body::Lines(vec![first.consequence.clone()])));
        right.push(Section::new("What to do", Body::Steps(first.next.clone())));
    }
    let mut silences = data.links.iter().take(SMALL_CLUSTER).map(|link| Row {
        cells: vec![
            text(&link.from),
            chart(Chart::Silences(link.silences_ms.clone())),
            maybe(link.heard_ms.map(span)),
        ],
        tone: Tone::of(&link.state),
        ..Row::default()
    });
    left.extend([
        tables::links(data),
        Section::table("Silence on each link", "Observer||>Now", &mut silences)
            .noted("last 60 s; the dotted line is at 2 s")
            .only(Medium::Browser),
        tables::actors(data, 20),
        tables::registry(data),
        tables::topics(data),
        tables::letters(data),
        durable::kinds(data),
        durable::projections(data),
        ownership::voters(data),
        ownership::entities(data),
        ownership::hottest(data),
        tables::items("Modules, owned names and agents", "Name|Node|State|>Epoch|Details", data),
        attention(findings.get(1..).unwrap_or_default()),
    ]);
    left.extend((0..data.tree.len().min(SMALL_CLUSTER)).map(|at| tree::facts(data, at)));
    if let Some(member) = data.members.iter().find(|member| member.node == *name) {
        let work = member.figures.as_ref().map(|it| {
            format!("{}, {} a second", count(it.actors, "actor"), count(it.rate, "message"))
        });
        let facts = [
            ("State", format!("{} for {}", member.state, span(answer.at.since(member.since)))),
            ("Address", cluster::address(member)),
            ("Roles", member.roles.join(", ")),
            ("Version", member.version.clone()),
            ("Work", work.unwrap_or_default()),
        ];
        let facts = facts
            .iter()
            .filter(|(_, value)| !value.is_empty())
            .map(|(name, value)| ((*name).to_owned(), text(value)));
        let leave = action(data, "Leave the cluster", Request::change("leave", name).on(name));
        right.push(Section {
            actions: leave.into_iter().collect(),
            ..Section::new(name, Body::Facts(facts.collect()))
        });
    }
    right.push(
        Section::new("What happened", Body::Events(data.events.iter().take(6).cloned().collect()))
            .noted("newest first"),
    );
    titled(&data.summary, findings.first().map_or("", |first| &first.cause), vec![left, right])
}
