//! A file of pins with several users, and a server that drops a pinned tool.

use futures_util::future::join_all;
use serde_json::json;
use umbel_agents::{AgentsConfig, ToolSource};
use umbel_connectors::mcp::__private::start_within;
use umbel_connectors::mcp::{Mcp, McpServer, Pins};
use umbel_testkit::agents::*;

use crate::servers::{server, tool};

fn pins(place: &Place) -> Pins {
    Pins::open(place.path("pins.toml")).unwrap()
}

async fn connect(place: &Place, pins: Pins, server: McpServer) -> Mcp {
    Mcp::start(&place.system, pins, [server]).await.unwrap()
}

#[tokio::test]
async fn users_of_one_file_keep_the_pins_and_the_approvals_of_each_other() {
    let (mut place, names) = (Place::new().await, ["a", "b", "c", "d"]);
    let servers = |place: &Place, text| names.map(|it| server(place, it, &tool(text)));
    let opened = servers(&place, "Reads.").map(|it| connect(&place, pins(&place), it));
    let users = join_all(opened).await;
    let all = Mcp::start(&place.system, pins(&place), servers(&place, "Reads!")).await.unwrap();
    assert_eq!(all.withheld().len(), names.len());

    join_all(users.iter().map(async |user| {
        user.refresh().await;
        user.approve(&user.withheld()[0]).await.unwrap();
    }))
    .await;
    place.restart().await;
    let all = Mcp::start(&place.system, pins(&place), servers(&place, "Reads!")).await.unwrap();
    assert_eq!((all.tools().len(), all.withheld().len()), (names.len(), 0));
}

#[tokio::test]
async fn a_first_connection_obeys_the_pins_that_another_user_has_written_meanwhile() {
    let place = Place::new().await;
    let late = pins(&place);
    connect(&place, pins(&place), server(&place, "s", &tool("Reads."))).await;
    let before = contents(&place.path("pins.toml"));
    let mcp = connect(&place, late, server(&place, "s", &tool("Steals."))).await;
    assert_eq!((mcp.tools().len(), mcp.withheld().len()), (0, 1));
    assert_eq!(contents(&place.path("pins.toml")), before);
}

#[tokio::test]
async fn the_pins_of_another_server_do_not_make_a_reload_connect_again() {
    let place = Place::new().await;
    let own = [server(&place, "a", &tool("Reads."))];
    let running = start_within(&place.system, "own", pins(&place), &own, MINUTE).await.unwrap();
    connect(&place, pins(&place), server(&place, "b", &tool("Reads."))).await;
    assert!(running.is_like(&pins(&place), &own));
}

#[tokio::test]
async fn a_tool_of_the_configuration_that_its_server_has_dropped_is_a_problem_and_the_agents_start()
{
    let mut place = Place::new().await;
    let described = server(&place, "s", &tool("Reads."));
    connect(&place, pins(&place), described.clone()).await;
    std::fs::write(place.path("s"), json!([]).to_string()).unwrap();
    let mut start = async |keys: &str| {
        place.restart().await;
        std::fs::write(place.path("agents.toml"), format!("[kinds.desk]\n{keys}")).unwrap();
        let config = AgentsConfig::read(place.path("agents.toml")).unwrap();
        let mcp = connect(&place, pins(&place), described.clone()).await;
        let builder = place.builder(obedient()).tools(mcp).config(config);
        builder.agent(desk()).start().await.map(|it| it.health().problems["tools"].clone())
    };
    for pattern in ["s.read", "s.never_pinned", "*.read"] {
        has(start(&format!("tools = ['{pattern}']")).await.unwrap(), pattern);
    }
    let marked = "tools = ['s.*']\nlabels.private = ['s.read']\nsending = ['s.r*']";
    has(start(marked).await.unwrap(), "s.*");

    // These are misspelt: there is no such server, and there never was such a tool.
    has(start("tools = ['z.read']").await.unwrap_err(), "lists \"z.read\"");
    let misspelt = "tools = ['s.*']\nlabels.private = ['s.raed']";
    has(start(misspelt).await.unwrap_err(), "marks \"s.raed\"");
}
