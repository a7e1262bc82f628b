//! The charts, the map and the matrix, as SVG. The tables beside them have the same facts as text.

use std::f64::consts::TAU;

use umbel_cluster::observe::schema::{Link, Member, Request};
use umbel_cluster::observe::text::{clean_within, count, number};

use super::{class, escape, href, when};
use crate::screens::screen::{Chart, Screen, Tone};

/// Draws the last `points` values so that they end at the right edge.
fn curve(values: &[u64], points: usize, most: u64) -> (String, String) {
    let values = &values[values.len().saturating_sub(points)..];
    let (first, last) = (points - values.len(), points - 1);
    let point = |(value, x): (&u64, usize)| {
        format!(" {x},{}", 100 - ((*value).min(most) as f64 / most.max(1) as f64 * 92.0) as u8)
    };
    let line: String = values.iter().zip(first..).map(point).collect();
    let frame =
        format!(r#"viewBox="0 0 {last} 100" preserveAspectRatio="none" aria-hidden="true""#);
    (
        frame,
        format!(r#"<polygon points="{first},100{line} {last},100"/><polyline points="{line}"/>"#),
    )
}

fn highest(values: &[u64]) -> u64 {
    values.iter().copied().max().unwrap_or(0)
}

pub(super) fn small(chart: &Chart) -> String {
    match chart {
        Chart::Rates(rates) if rates.is_empty() => String::new(),
        Chart::Rates(rates) => {
            let (frame, shapes) = curve(rates, 40, highest(rates));
            format!(r#"<svg class="rates" {frame}>{shapes}</svg>"#)
        }
        Chart::Silences(silences) => {
            let (frame, shapes) = curve(silences, 60, 4000);
            format!(r#"<svg class="silences" {frame}><path d="M0 54H59"/>{shapes}</svg>"#)
        }
        Chart::Meter(part, all) => {
            let percent = (part.saturating_mul(100) / all.max(&1)).min(100);
            format!(
                r#"<svg class="meter" aria-hidden="true"><rect width="{percent}%" height="3"/></svg>"#
            )
        }
    }
}

/// Draws the history. Each part of it is a link to its moment.
pub(super) fn strip(screen: &Screen) -> String {
    if screen.rates.is_empty() {
        return String::new();
    }
    let points = screen.rates.len().max(20);
    let span_ms = (points as u64 - 1) * 1000;
    let (frame, shapes) = curve(&screen.rates, points, highest(&screen.rates));
    let mut svg = format!(
        r#"<svg class="strip" role="group" aria-label="Messages a second, over time"><svg y="15" height="35" {frame}>{shapes}</svg>"#
    );
    for percent in (0..100).step_by(2) {
        let (mut moment, at) =
            (Request::get("history"), screen.at.minus(span_ms * (100 - percent) / 100));
        moment.at = Some(at);
        let area = format!(r#"<rect x="{percent}%" y="15" width="2%" height="35"/>"#);
        svg += &match percent % 20 {
            0 => format!(
                r#"<a {}>{area}<text x="{percent}%" y="63">{}</text></a>"#,
                href(&moment),
                at.clock()
            ),
            _ => format!(r#"<a {} tabindex="-1" aria-hidden="true">{area}</a>"#, href(&moment)),
        };
    }
    let mut taken = Vec::<(f64, f64)>::new();
    let marks = |is_critical| {
        screen.marks.iter().filter(move |(_, label)| (label.tone == Tone::Critical) == is_critical)
    };
    for (at, label) in
        marks(true).rev().chain(marks(false)).filter(|(at, _)| screen.at.since(*at) <= span_ms)
    {
        let (x, width) = (
            100.0 - screen.at.since(*at) as f64 * 100.0 / span_ms as f64,
            label.text.len() as f64 * 0.55,
        );
        svg += &format!(
            r#"<g class="{}"><line x1="{x:.1}%" x2="{x:.1}%" y1="16" y2="52"/>"#,
            class(label.tone)
        );
        let is_free = |(_, from): &(&str, f64)| {
            (0.0..=100.0 - width).contains(from)
                && taken.iter().all(|(left, right)| from + width <= *left || from >= right)
        };
        let mut sides = [("start", x), ("end", x - width)];
        if label.tone == Tone::Critical {
            sides.reverse();
        }
        if let Some((anchor, from)) = sides.into_iter().find(is_free) {
            taken.push((from, from + width));
            let dx = if anchor == "end" { -3 } else { 3 };
            svg += &format!(
                r#"<text x="{x:.1}%" dx="{dx}" y="11" text-anchor="{anchor}">{}</text>"#,
                escape(&label.text)
            );
        }
        svg += "</g>";
    }
    svg + r#"<text x="100%" y="63" text-anchor="end">now</text></svg>"#
}

/// Draws the nodes on a ring.
pub(super) fn map(members: &[Member], links: &[Link]) -> String {
    let direction = |at: usize| (TAU * at as f64 / members.len() as f64).sin_cos();
    let place = |at: usize| {
        ((210.0 + 122.0 * direction(at).0).round(), (152.0 - 112.0 * direction(at).1).round())
    };
    let most = links.iter().map(|link| link.bytes_per_second).max().unwrap_or(0).max(10_000);
    let height = (0..members.len()).map(|at| place(at).1).fold(0.0, f64::max) + 42.0;
    let mut svg = format!(
        r#"<svg class="map" viewBox="0 0 420 {height}" role="img" aria-label="The links between {}">"#,
        count(members.len() as u64, "node")
    );
    for (at, one) in members.iter().enumerate() {
        for (other_at, other) in members[..at].iter().enumerate() {
            let ends = || {
                links.iter().filter(|it| {
                    [[&it.from, &it.to], [&it.to, &it.from]].contains(&[&one.node, &other.node])
                })
            };
            let Some(bytes) =
                ends().filter(|link| link.state != "left").map(|link| link.bytes_per_second).max()
            else {
                continue;
            };
            let (kind, width) = match bytes {
                _ if one.state == "down" || other.state == "down" => ("lost", 1.0),
                _ if ends().any(|link| link.state != "up") => ("broken", 1.5),
                0 => ("idle", 1.0),
                _ => ("busy", 1.0 + 3.0 * bytes as f64 / most as f64),
            };
            let ((x1, y1), (x2, y2)) = (place(at), place(other_at));
            svg += &format!(
                r#"<path class="{kind}" stroke-width="{width:.1}" d="M{x1} {y1}L{x2} {y2}"/>"#
            );
        }
    }
    for (at, member) in members.iter().enumerate() {
        let (anchor, dx, dy) = match direction(at) {
            (0.1.., _) => ("start", 13, 0),
            (..-0.1, _) => ("end", -13, 0),
            (_, 0.0..) => ("middle", 0, -26),
            _ => ("middle", 0, 22),
        };
        let note = match member.figures.as_ref().filter(|_| member.state == "up") {
            Some(figures) if figures.actors == 0 => "no actors".to_owned(),
            Some(figures) => format!("{} msg/s", number(figures.rate)),
            None => member.state.clone(),
        };
        // Names of one cluster mostly differ at their ends.
        let end =
            &member.node[member.node.floor_char_boundary(member.node.len().saturating_sub(12))..];
        let name = escape(&format!("{}{end}", when(end.len() < member.node.len(), "…")));
        let ((x, y), cross) = (
            place(at),
            when(member.state == "down", r#"<path d="M-2.4-2.4 2.4 2.4M2.4-2.4-2.4 2.4"/>"#),
        );
        svg += &format!(
            r#"<g class="{}" transform="translate({x} {y})" text-anchor="{anchor}"><circle r="5.5"/>{cross}"#,
            class(Tone::of(&member.state))
        );
        svg += &format!(
            r#"<text class="strong" x="{dx}" y="{dy}">{name}</text><text x="{dx}" y="{}">{}</text></g>"#,
            dy + 13,
            escape(&note)
        );
    }
    svg + "</svg>"
}

/// Draws a square for each link, with one path for each shade.
pub(super) fn matrix(members: &[Member]) -> String {
    const SHADES: &[u8] = b"012345678!x";
    let mut paths = [const { String::new() }; SHADES.len()];
    for (y, member) in members.iter().enumerate() {
        let (mut x, mut ends) = (0, [None; SHADES.len()]);
        for run in member.traffic.as_deref().unwrap_or_default().as_bytes().chunk_by(|a, b| a == b)
        {
            if let Some(shade) = SHADES.iter().position(|shade| *shade == run[0]) {
                paths[shade] += &match ends[shade].replace(x + run.len()) {
                    Some(end) => format!("m{} 0h{}", x - end, run.len()),
                    None => format!("M{x} {y}.5h{}", run.len()),
                };
            }
            x += run.len();
        }
    }
    let (nodes, side) = (members.len(), 560.0 / members.len() as f64);
    let mut svg = format!(
        r#"<svg class="matrix" viewBox="-112 -2 676 566" role="img" aria-label="The links between {nodes} nodes"><g transform="scale({side:.4})">"#
    );
    for (shade, path) in paths.iter().enumerate().filter(|(_, path)| !path.is_empty()) {
        let tone = class([Tone::Plain, Tone::Warning, Tone::Critical][shade.saturating_sub(8)]);
        svg +=
            &format!(r#"<path class="{tone}" opacity="0.{}" d="{path}"/>"#, 12 + shade.min(9) * 8);
    }
    svg += "</g>";
    let mut y = 0.0;
    for group in members.chunk_by(|a, b| a.roles.first() == b.roles.first()) {
        let (role, height) =
            (group[0].roles.first().map_or("no role", String::as_str), group.len() as f64 * side);
        svg += &format!(r#"<path d="M-100 {y:.1}H560M{y:.1} 0V560"/>"#);
        if height >= 30.0 {
            let (role, nodes) =
                (escape(&clean_within(role, 14)), count(group.len() as u64, "node"));
            svg += &format!(
                r#"<text class="strong" x="-10" y="{y:.1}" dy="14">{role}</text><text x="-10" y="{y:.1}" dy="29">{nodes}</text>"#
            );
        }
        y += height;
    }
    svg + "</svg>"
}
