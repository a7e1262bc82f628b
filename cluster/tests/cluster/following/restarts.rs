//! Nodes that restart, and links that are lost.

use std::sync::atomic::AtomicU64;

use umbel_cluster::ResolveError;
use umbel_testkit::cluster::Cluster;

use super::*;

#[tokio::test(start_paused = true)]
async fn an_ask_waits_for_the_restart_of_the_node_after_which_a_resolved_address_is_invalid() {
    let network = Network::default();
    let (a, b) = network.pair().await;
    let _old = Clerk::on(&b, "old").await;
    let (clerk, resolved) = (a.follow::<Job>("clerk"), a.resolve::<Job>("clerk").await.unwrap());
    assert_eq!(who(&clerk).await.unwrap(), "old");
    b.leave(SECOND).await;
    let left = a.resolve::<Job>("clerk").await.unwrap_err();
    assert!(!matches!(left, ResolveError::LinkLost { .. }), "the node has withdrawn it: {left}");
    let restart = async { Clerk::on(&network.node("b").await, "new").await };
    let (answer, _new) = tokio::join!(clerk.ask_within(LONG, |reply| Job::Do(0, reply)), restart);
    assert_eq!(answer.unwrap(), "new");
    assert_eq!(who(&resolved).await, Err(AskError::Unreachable("b".into())));
}

#[tokio::test(start_paused = true)]
async fn during_a_cut_errors_name_the_lost_node_and_afterwards_the_addresses_work_again() {
    let network = Network::default();
    let (a, b) = network.pair().await;
    let ((_, _ada), (_, bob)) = (Clerk::on(&a, "ada").await, Clerk::on(&b, "bob").await);
    until_clerks(&a, 2).await;
    let addresses = [(&a, "ada"), (&a, "bob"), (&b, "ada"), (&b, "bob")]
        .map(|(node, name)| (node.follow::<Job>(Query::tagged(name)), name));
    let all_answer = async || {
        for (clerk, name) in &addresses {
            assert_eq!(clerk.ask_within(LONG, |reply| Job::Do(0, reply)).await.unwrap(), *name);
        }
    };
    b.register("only-b", &bob).await.unwrap();
    a.resolve::<Job>("only-b").await.unwrap();
    all_answer().await;
    let before = (a.id(), b.id());

    network.cut(true);
    until_clerks(&a, 1).await;
    let lost = a.resolve_within::<Job>(LONG, "only-b").await.unwrap_err();
    let ResolveError::LinkLost { node, ago, .. } = &lost else { panic!("{lost}") };
    assert_eq!((node.as_str(), ago.as_secs()), ("b", LONG.as_secs()));
    let why = who(&addresses[1].0).await.unwrap_err().to_string();
    assert!(why.contains("node b had one until its link was lost 121.0s ago"), "{why}");
    let unknown = a.resolve::<Job>("unknown").await.unwrap_err();
    assert!(!matches!(unknown, ResolveError::LinkLost { .. }), "{unknown}");

    b.unregister("only-b", &bob).await;
    network.cut(false);
    all_answer().await;
    assert_ne!(before, (a.id(), b.id()), "one of the nodes has a new incarnation");
    let gone = a.resolve::<Job>("only-b").await.unwrap_err();
    assert!(matches!(gone, ResolveError::NotFound { .. }), "{gone}");
}

#[tokio::test(start_paused = true)]
async fn a_node_remembers_1024_lost_entries() {
    let network = Network::default();
    let (a, b) = network.pair().await;
    let actor = b.system().start(Clerk::new("bob")).await.unwrap();
    let names = Vec::from_iter((0..1030).map(|number| number.to_string()));
    for name in &names {
        b.register(name, &actor).await.unwrap();
    }
    a.resolve::<Job>("1029").await.unwrap();
    network.cut(true);
    until("the entries are lost", || a.registry_view().entries.is_empty()).await;
    let why = |name| a.follow(name).try_tell(Job::Note(0)).unwrap_err().to_string();
    assert_eq!(names.iter().filter(|name| why(*name).contains("node b had one")).count(), 1024);
}

#[tokio::test(start_paused = true)]
async fn a_request_whose_link_is_lost_is_not_given_to_another_actor() {
    let network = Network::default();
    let (a, b) = network.pair().await;
    let (far, _far) = Clerk::on(&b, "far").await;
    until_clerks(&a, 1).await;
    far.block(true);
    let clerk = a.follow::<Job>("clerk");
    let mut asked = Box::pin(clerk.ask(|reply| Job::Do(1, reply)));
    assert!((&mut asked).now_or_never().is_none());
    let (near, _near) = Clerk::on(&a, "near").await;
    network.cut(true);
    assert_eq!(asked.await, Err(AskError::LinkLost("b".into())));
    assert_eq!(clerk.ask(|reply| Job::Do(2, reply)).await.unwrap(), "near");
    assert_eq!(near.done(), [2]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn in_a_rolling_restart_under_load_no_acknowledged_ask_is_lost_and_none_is_doubled() {
    let cluster = Cluster::new();
    let client = cluster.node("client", None).await;
    // All clerks are clones of this one, and write to its list.
    let books = Clerk::new("any");
    let serve = async |name| {
        let node = cluster.node(name, Some(&client)).await;
        let address = node.system().start(books.clone()).await.unwrap();
        node.register("clerk", &address).await.unwrap();
        node
    };
    let (next, is_over) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicBool::new(false)));
    let callers = [(); 4].map(|()| {
        let (clerk, next, is_over) = (client.follow::<Job>("clerk"), next.clone(), is_over.clone());
        tokio::spawn(async move {
            let mut acknowledged = Vec::new();
            while !is_over.load(Ordering::SeqCst) {
                let number = next.fetch_add(1, Ordering::SeqCst);
                match clerk.ask_within(LONG, |reply| Job::Do(number, reply)).await {
                    Ok(_) => acknowledged.push(number),
                    // On a busy machine, a request can cross the goodbye of a node.
                    Err(why) => assert!(matches!(why, AskError::LinkLost(_)), "{why}"),
                }
            }
            acknowledged
        })
    });
    let under_load = async || {
        let enough = books.done.lock().len() + 100;
        until("more asks are handled", || books.done.lock().len() >= enough).await;
    };
    // With two nodes the name moves. With one, it is absent for a while.
    for names in [&["a", "b"][..], &["c"]] {
        let mut nodes = Vec::new();
        for name in names {
            nodes.push(serve(name).await);
        }
        for index in (0..names.len()).cycle().take(2 * names.len()) {
            under_load().await;
            nodes[index].leave(LONG).await;
            nodes[index] = serve(names[index]).await;
        }
        under_load().await;
        for node in nodes {
            node.leave(LONG).await;
        }
    }
    is_over.store(true, Ordering::SeqCst);
    let _last = serve("d").await;
    let mut acknowledged = BTreeSet::new();
    for caller in callers {
        acknowledged.extend(caller.await.unwrap());
    }
    let done = BTreeSet::from_iter(books.done());
    assert_eq!(done.len(), books.done().len(), "an ask was handled twice");
    assert!(acknowledged.is_subset(&done), "an acknowledged ask was lost");
    let failed = next.load(Ordering::SeqCst) - acknowledged.len() as u64;
    assert!(failed <= 4 * 9, "{failed} asks failed: more than one for each caller and goodbye");
}
