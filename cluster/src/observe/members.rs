//! The table of members, from the accounts of all nodes.

use std::collections::BTreeMap;

use crate::observe::collect::sort;
use crate::observe::local::member;
use crate::observe::observed::Peering;
use crate::observe::rules::{Standing, Witnesses};
use crate::observe::schema::{Data, Heard, Member, Missing, SMALL_CLUSTER, Time};
use crate::observe::text::{count, some};

/// Largest cluster whose matrix of links fits into an answer.
const MATRIX_MAX: usize = 200;

/// Number of seconds in a small chart.
pub(crate) const RATES_MAX: usize = 40;

/// Adds the members that did not answer, and the state of each.
pub(crate) fn complete(data: &mut Data, missing: &[Missing], (peering, now): (&Peering, Time)) {
    let mut rows = data.members.clone();
    rows.iter_mut().for_each(|row| row.state = "up".to_owned());
    let all = Witnesses::of(data);
    for seen in &all {
        let at = rows.iter().position(|row| row.node == seen.node).unwrap_or_else(|| {
            let known =
                peering.view.members.iter().find(|it| it.member.node.name.as_str() == seen.node);
            let known =
                known.map(|it| member(&it.member.node, &it.member.profile)).unwrap_or_default();
            let since = now.minus(seen.links.iter().map(|link| link.for_ms).max().unwrap_or(0));
            rows.push(Member { node: seen.node.to_owned(), since, ..known });
            rows.len() - 1
        });
        let row = &mut rows[at];
        let absence = missing.iter().find(|it| it.node == seen.node).map(|it| it.why.clone());
        let doubt = data
            .attention
            .iter()
            .find(|it| it.rule == "suspect_by_some" && it.subject == seen.node);
        let (state, reason) = match (seen.standing(), doubt) {
            (Standing::Heard, None) => ("up", absence.unwrap_or_default()),
            (Standing::Heard, Some(doubt)) => {
                let deaf: Vec<_> = doubt.nodes.iter().skip(1).map(String::as_str).collect();
                ("up", format!("not heard by {}", some(&deaf)))
            }
            (Standing::Joining, _) => ("joining", "no node is linked with it yet".to_owned()),
            (Standing::Left, _) => ("left", "it left the cluster in order".to_owned()),
            (standing, _) => {
                row.since = now.minus(seen.silence_ms());
                let how = if seen.was_closed() {
                    "its connections were closed"
                } else {
                    "it fell silent"
                };
                (
                    if standing == Standing::Down { "down" } else { "suspect" },
                    format!("no node hears it; {how}"),
                )
            }
        };
        (row.state, row.reason) = (state.to_owned(), reason);
        row.connects_from = seen.links.iter().find_map(|link| link.connects_from.clone());
        let heard =
            seen.links.iter().filter(|link| all.len() <= SMALL_CLUSTER || link.state != "up");
        row.heard_by = heard
            .filter_map(|link| Some(Heard { node: link.from.clone(), ms_ago: link.heard_ms? }))
            .collect();
        sort(&mut row.heard_by, |it| ([it.ms_ago, 0, 0], &it.node));
        row.heard_by.truncate(SMALL_CLUSTER);
    }
    for row in &mut rows {
        row.rates.drain(..row.rates.len().saturating_sub(RATES_MAX));
    }
    sort(&mut rows, |it| ([0; 3], &it.node));
    if (SMALL_CLUSTER + 1..=MATRIX_MAX).contains(&rows.len()) {
        sort(&mut rows, |it| ([0; 3], it.roles.first().map_or("", String::as_str)));
        draw_traffic(&mut rows, data);
    }
    data.members = rows;
}

fn draw_traffic(rows: &mut [Member], data: &Data) {
    let places: BTreeMap<_, _> =
        rows.iter().enumerate().map(|(at, row)| (row.node.as_str(), at)).collect();
    let blank = |row: &Member| vec![if row.state == "down" { b'x' } else { b' ' }; rows.len()];
    let mut cells: Vec<_> = rows.iter().map(blank).collect();
    let most = data.links.iter().map(|link| link.bytes_per_second).max().unwrap_or(0).max(1);
    for link in &data.links {
        let (Some(&from), Some(&to)) =
            (places.get(link.from.as_str()), places.get(link.to.as_str()))
        else {
            continue;
        };
        cells[from][to] = match (link.state.as_str(), rows[to].state.as_str()) {
            ("up", _) => b'0' + ((link.bytes_per_second as f64 / most as f64).sqrt() * 8.0) as u8,
            (_, "down") => b'x',
            (_, "left") => b' ',
            _ => b'!',
        };
    }
    for (row, cells) in rows.iter_mut().zip(cells) {
        row.traffic = String::from_utf8(cells).ok();
    }
}

/// Returns the state of the cluster in two sentences.
pub(crate) fn summary(data: &Data) -> String {
    let all = data.members.iter().filter(|member| member.state != "left").count();
    let nodes = match data.members.iter().filter(|member| member.state == "up").count() {
        1 if all == 1 => "The only node is up.".to_owned(),
        2 if all == 2 => "Both nodes are up.".to_owned(),
        up if up == all => format!("All {all} nodes are up."),
        up => format!("{up} of {all} nodes {} up.", if up == 1 { "is" } else { "are" }),
    };
    match data.attention.len() {
        0 => format!("{nodes} Nothing needs attention."),
        1 => format!("{nodes} 1 thing needs attention."),
        things => format!("{nodes} {} need attention.", count(things as u64, "thing")),
    }
}
