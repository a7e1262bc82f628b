//! The views of all nodes.

use umbel_cluster::observe::schema::{
    Answer, Data, Event, Figures, Member, Request, SMALL_CLUSTER, Severity, Time,
};
use umbel_cluster::observe::text::{count, number, size, span};

use super::{allows, attention, happenings, states, sum, tables, titled};
use crate::screens::screen::{
    Body, Cell, Chart, Medium, Row, Screen, Section, Tone, chart, figure, maybe, soft, text,
};

/// Number of nodes up to which the traffic between all of them fits into a table.
const TRAFFIC_MAX: usize = 6;

pub(super) fn overview(answer: &Answer) -> Screen {
    let data = &answer.data;
    let figures = || data.members.iter().filter_map(|member| member.figures.as_ref());
    let [headline, detail] = match (&data.story, data.attention.first()) {
        (Some(story), _) => story.clone(),
        (None, Some(first)) => [first.title.clone(), format!("{} {}", first.cause, data.summary)],
        (None, None) => {
            let (actors, rate) =
                (sum(&mut figures().map(|it| it.actors)), sum(&mut figures().map(|it| it.rate)));
            [
                data.summary.clone(),
                format!(
                    "The cluster runs {} and handles {} a second.",
                    count(actors, "actor"),
                    count(rate, "message")
                ),
            ]
        }
    };
    let is_small = data.members.len() <= SMALL_CLUSTER;
    // The table of nodes already explains those that are down.
    let findings: Vec<_> =
        data.attention.iter().filter(|it| !is_small || it.rule != "node_down").collect();
    let queues = tables::actors(data, 3).only(Medium::Terminal);
    let mut columns = if is_small {
        let map = Section::new("Map", Body::Map(data.members.clone(), data.links.clone()))
            .noted("width: bytes a second");
        vec![
            vec![map],
            vec![nodes(answer), attention(&findings), traffic(data), queues],
            vec![happenings(data)],
        ]
    } else {
        let matrix = Section::new("Links", Body::Matrix(data.members.clone()))
            .noted("from row to column; a stronger blue is more traffic");
        let drawn = data.members.iter().any(|member| member.traffic.is_some()).then_some(matrix);
        vec![
            drawn.into_iter().collect(),
            vec![attention(&findings), roles(data), versions(data), queues, happenings(data)],
        ]
    };
    if let Some(map) = columns[0].first_mut().filter(|_| allows(data, &answer.seen_by, "kill")) {
        map.actions = vec![
            ("Kill a node".to_owned(), Request::change("kill", "any")),
            ("Pause a node".to_owned(), Request::change("pause", "any")),
        ];
    }
    // A note of the same moment, such as "was killed", makes a mark for its effect needless.
    let is_effect = |it: &Event| {
        it.text == "is down"
            && data.events.iter().any(|note| {
                note.kind == "note"
                    && note.severity == Severity::Critical
                    && note.subject == it.subject
                    && note.at.0.abs_diff(it.at.0) < 10_000
            })
    };
    let is_marked = |it: &&Event| {
        !is_effect(it)
            && ["member", "note"].contains(&&*it.kind)
            && (it.severity == Severity::Critical || it.text == "joined")
    };
    let marks =
        data.events.iter().filter(is_marked).map(|it| {
            (it.at, Tone::from(it.severity).text(&format!("{} {}", it.subject, it.text)))
        });
    Screen {
        rates: data.rates.clone(),
        marks: marks.collect(),
        ..titled(&headline, &detail, columns)
    }
}

fn load(figures: &Figures) -> [Cell; 4] {
    let cpu = figures.cpu_percent.map(|percent| format!("{percent} %"));
    [
        figure(figures.rate),
        figure(figures.waiting),
        maybe(cpu),
        maybe(figures.memory_bytes.map(size)),
    ]
}

fn row(member: &Member, now: Time, rest: Vec<Cell>) -> Row {
    let cells = vec![text(&member.node), text(&member.state), text(&span(now.since(member.since)))];
    Row::about(&member.node, [cells, rest].concat()).toned(Tone::of(&member.state))
}

fn nodes(answer: &Answer) -> Section {
    let has_ended = |member: &&Member| ["down", "left"].contains(&&*member.state);
    let members = || answer.data.members.iter();
    let mut rows =
        members().filter(|it| !has_ended(it)).chain(members().filter(has_ended)).map(|member| {
            let rest = match &member.figures {
                Some(it) => {
                    [&[figure(it.actors), chart(Chart::Rates(member.rates.clone()))][..], &load(it)]
                        .concat()
                }
                None => vec![text(&member.reason)],
            };
            row(member, answer.at, rest)
        });
    let states: Vec<_> = states(&answer.data).into_iter().map(|cell| cell.text).collect();
    Section::table("Nodes", "Node|State|>For|>Actors||>Msg/s|>Waiting|>CPU|>Memory", &mut rows)
        .noted(&states.join(", "))
}

fn traffic(data: &Data) -> Section {
    let nodes: Vec<_> =
        data.members.iter().filter(|it| it.figures.is_some()).map(|it| it.node.as_str()).collect();
    let cell = |from: &str, to: &str| match data
        .links
        .iter()
        .find(|link| link.from == from && link.to == to)
    {
        None => soft("–"),
        Some(link) if link.state != "up" => Tone::of(&link.state).text(&link.state),
        Some(link) if link.bytes_per_second == 0 => soft("0"),
        Some(link) => Cell {
            aside: tables::round_trip(link).unwrap_or_default(),
            ..text(&number(link.bytes_per_second.div_ceil(1000)))
        },
    };
    let row = |from: &&str| Row {
        cells: std::iter::once(text(from)).chain(nodes.iter().map(|to| cell(from, to))).collect(),
        link: Some(Request::get("links").on(from)),
        ..Row::default()
    };
    let mut rows = nodes.iter().filter(|_| (2..=TRAFFIC_MAX).contains(&nodes.len())).map(row);
    Section::table("Links", &format!("from|>to {}", nodes.join("|>")), &mut rows)
        .noted("KB/s, and the round trip")
        .only(Medium::Browser)
}

/// Returns the members by a key, in the order of their first appearance.
fn grouped(data: &Data, key: fn(&Member) -> &str) -> Vec<(&str, Vec<&Member>)> {
    let mut groups = Vec::<(_, Vec<_>)>::new();
    for member in data.members.iter().filter(|member| member.state != "left") {
        match groups.iter_mut().find(|(name, _)| *name == key(member)) {
            Some((_, members)) => members.push(member),
            None => groups.push((key(member), vec![member])),
        }
    }
    groups
}

fn roles(data: &Data) -> Section {
    let row = |(role, members): (&str, Vec<&Member>)| {
        let total = |of: fn(&Figures) -> u64| {
            figure(sum(&mut members.iter().filter_map(|it| it.figures.as_ref()).map(of)))
        };
        let nodes = match members.iter().filter(|it| it.state == "up").count() {
            up if up == members.len() => figure(up as u64),
            up => Tone::Critical.text(&format!("{up} of {}", members.len())),
        };
        let rate =
            |ago| sum(&mut members.iter().filter_map(|it| it.rates.iter().nth_back(ago).copied()));
        let rates = chart(Chart::Rates((0..40).rev().map(rate).collect()));
        let cells = vec![
            text(role),
            nodes,
            total(|it| it.actors),
            rates,
            total(|it| it.rate),
            total(|it| it.waiting),
            total(|it| it.failures),
        ];
        Row { cells, link: Some(Request::get("members")), ..Row::default() }
    };
    let groups = grouped(data, |member| member.roles.first().map_or("no role", String::as_str));
    Section::table(
        "Groups",
        "Role|>Nodes|>Actors||>Msg/s|>Waiting|>Failures",
        &mut groups.into_iter().map(row),
    )
}

fn versions(data: &Data) -> Section {
    let mut rows = grouped(data, |member| &member.version)
        .into_iter()
        .filter(|(version, _)| !version.is_empty())
        .map(|(version, members)| {
            let (nodes, all) = (members.len() as u64, data.members.len() as u64);
            Row {
                cells: vec![text(version), figure(nodes), chart(Chart::Meter(nodes, all))],
                ..Row::default()
            }
        });
    Section::table("Versions", "Version|>Nodes|", &mut rows)
}

/// Returns the address of a member, and its origin if that casts doubt on the address.
pub(super) fn address(member: &Member) -> String {
    match &member.connects_from {
        Some(origin) => format!("{} (connects from {origin})", member.address),
        None => member.address.clone(),
    }
}

pub(super) fn members(answer: &Answer) -> Screen {
    let given = |value: String| maybe(Some(value).filter(|it| !it.is_empty()));
    let mut rows = answer.data.members.iter().map(|it| {
        let heard = it.heard_by.last().map(|heard| format!("{} ago", span(heard.ms_ago)));
        row(
            it,
            answer.at,
            vec![
                text(&address(it)),
                given(it.roles.join(", ")),
                given(it.version.clone()),
                maybe(heard),
                text(&it.reason),
            ],
        )
    });
    let table = Section::table(
        "Members",
        "Node|State|>For|Address|Roles|Version|>Last heard|Why",
        &mut rows,
    );
    titled(&answer.data.summary, "", vec![vec![table]])
}

/// Shows the figures and the events of a past moment.
pub(super) fn moment(request: &Request, answer: &Answer) -> Screen {
    let (data, at) = (&answer.data, request.at.unwrap_or(answer.at));
    let mut rows = data.history.iter().map(|it| {
        Row::about(
            &it.node,
            [[text(&it.node), soft(&it.at.clock()), figure(it.links), figure(it.actors)], load(it)]
                .concat(),
        )
    });
    let table = Section::table(
        "Nodes",
        "Node|Sample|>Links|>Actors|>Msg/s|>Waiting|>CPU|>Memory",
        &mut rows,
    );
    let headline = format!("The cluster at {}, {} ago.", at.clock(), span(answer.at.since(at)));
    let detail =
        "Each node keeps its own figures for an hour. Nodes that have ended since are not listed.";
    Screen {
        rates: data.rates.clone(),
        marks: vec![(at, text(&at.clock()))],
        choices: vec![("Back to now".to_owned(), Request::get("cluster"))],
        ..titled(&headline, detail, vec![vec![table], vec![happenings(data)]])
    }
}
