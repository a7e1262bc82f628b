//! This node's part of an answer.

use tokio::time::Instant;
use umbel_actors::__private::inspect::ViewRow;

use crate::observe::history::FINE_MAX;
use crate::observe::observer::Observer;
use crate::observe::sample::TOPICS_MAX;
use crate::observe::schema::{Data, Instance, Item, Member, Request, SMALL_CLUSTER, Topic};
use crate::observe::text::{clean, short_type};
use crate::protocol::{EntryKey, EntryName, Profile};

/// The kinds of events in the overview.
const NEWS: [&str; 7] =
    ["member", "tree", "module", "certificate", "attention", "operator", "note"];

/// Returns a member's row with the facts of its profile.
pub(crate) fn member(node: &crate::protocol::NodeId, profile: &Profile) -> Member {
    Member {
        node: node.name.to_string(),
        incarnation: node.incarnation.0,
        roles: profile.roles().map(clean).collect(),
        version: clean(profile.program()),
        address: profile.endpoint().map(|it| clean(&it.to_string())).unwrap_or_default(),
        ..Member::default()
    }
}

impl Observer {
    pub(crate) async fn local(&self, request: &Request) -> Data {
        if !request.change.is_empty() {
            return self.change_here(request).await;
        }
        self.state.lock().asked_at = Some(Instant::now());
        self.take_failures();
        let mut data = match request.get.as_str() {
            "status" => self.overview(request).await,
            "why" => self.evidence(request).await,
            "links" => self.links_of(&request.name).await,
            "tree" => {
                let mut data = self.trees(request).await;
                data.events = self
                    .events(&Request { kinds: vec!["tree".to_owned()], ..request.clone() }, 20)
                    .events;
                data
            }
            "actors" => self.actors(request).await,
            "registry" => self.registry(request).await,
            "topics" => self.topics(request),
            "letters" => self.letters(request),
            "events" => self.events(request, request.rows_max()),
            "history" => self.history(request),
            "voters" => self.voters(),
            "entities" => self.entities(request),
            "durable" => self.durable(&request.name),
            "approvals" => self.approvals(request).await,
            "keys" | "inspect" => self.keys_here(request).await,
            "dead" => self.dead_here(request).await,
            _ => self.items(request),
        };
        crate::observe::collect::arrange(&mut data, request);
        data
    }

    fn events(&self, request: &Request, max: usize) -> Data {
        self.state.lock().events.select(request, max)
    }

    /// Returns the summary from which the asking node derives the state of the cluster.
    async fn overview(&self, request: &Request) -> Data {
        let Some(peering) = self.node.peering().await else {
            return Data::refusal("it is stopping");
        };
        let links = self.links(&peering);
        let (seconds, rows) =
            if peering.links.len() < SMALL_CLUSTER { (FINE_MAX, 8) } else { (40, 1) };
        let kinds = NEWS
            .map(str::to_owned)
            .into_iter()
            .filter(|it| request.kinds.is_empty() || request.kinds.contains(it))
            .collect();
        let events = self
            .events(
                &Request { kinds, ..Request::default() },
                if request.kinds.is_empty() { 14 } else { rows },
            )
            .events;
        let director = self.director.get();
        let (story, state) = (director.map(|it| it.story()), self.state.lock());
        let allows = self
            .options
            .allowed
            .iter()
            .map(|it| it.name())
            .chain(director.iter().flat_map(|_| ["kill", "pause"]));
        let me = Member {
            since: self.now().minus(self.uptime_ms()),
            allows: allows.map(str::to_owned).collect(),
            figures: Some(state.history.all().next().cloned().unwrap_or_default()),
            rates: state.history.rates(seconds),
            ..member(&peering.view.me, &self.profile)
        };
        let (mut attention, pass) = (state.findings.clone(), state.pass.clone());
        drop(state);
        // A rollout asks as soon as the node is linked, so this rule cannot wait for two samples.
        attention.retain(|it| it.rule != "starting");
        for (kind, view) in self.system.views().into_iter().filter(|it| it.0 == "cluster") {
            for trouble in view.troubles().into_iter().filter(|it| it.rule == "starting") {
                let mut finding = crate::observe::rules::trouble(&self.me, kind, trouble);
                finding.since = me.since;
                attention.push(finding);
            }
        }
        Data {
            story,
            attention,
            members: vec![me],
            links,
            actors: pass.top(&self.me, request, rows),
            events,
            ..self.durable("")
        }
    }

    async fn links_of(&self, node: &str) -> Data {
        let mut links = self.node.peering().await.map(|it| self.links(&it)).unwrap_or_default();
        links.retain(|link| node.is_empty() || link.to == node);
        Data { links, ..Data::default() }
    }

    /// Returns everything that this node knows under a name.
    async fn evidence(&self, request: &Request) -> Data {
        let name = request.name.as_str();
        let mut data = self.links_of("").await;
        let ends = name.split_once("..");
        let is_node = name == self.me || data.links.iter().any(|link| link.to == name);
        data.links.retain(|it| {
            it.to == name || ends == Some((&it.from, &it.to)) || ends == Some((&it.to, &it.from))
        });
        for link in &mut data.links {
            link.silences_ms = self.state.lock().contacts.silences_ms(&link.to);
        }
        if !is_node && data.links.is_empty() && !name.is_empty() {
            data.actors = self.actors(request).await.actors;
            data.tree = self.trees(request).await.tree;
            data.tree.retain(|child| child.path == name && child.kind != "others");
            for part in [
                self.registry(request).await,
                self.topics(request),
                self.letters(request),
                self.items(request),
                // The findings on the database concern all kinds.
                self.durable(if name == "database" { "" } else { name }),
            ] {
                data.merge(part);
            }
        }
        if name == "voters" {
            data.merge(self.voters());
        }
        let rule = crate::observe::rules::NAMES.contains(&name).then(|| name.replace('_', " "));
        let is_about = |words: &str| {
            let mut words = words.split('\n');
            let [subject, text, reason] = [(); 3].map(|()| words.next().unwrap_or_default());
            let last_word = text.rsplit(' ').next().unwrap_or_default();
            [subject, last_word].contains(&name)
                || ends.is_some_and(|(a, b)| [(a, b), (b, a)].contains(&(subject, last_word)))
                || ends.is_some_and(|(a, b)| subject.split_once("..") == Some((b, a)))
                || (!is_node && subject.contains(name))
                || rule.as_deref() == Some(reason)
                || (name == "node_down" && text == "is down")
        };
        data.events = self.state.lock().events.select_by(request, 10, &is_about).events;
        data
    }

    /// Reads the registrations in pages, because lookups wait while the registry is locked.
    async fn registry(&self, request: &Request) -> Data {
        let mut data = Data::default();
        // No actor has the id 0.
        let mut after = Some(EntryKey { name: EntryName::cut(&request.name), actor: 0 });
        while let Some(from) = after.take() {
            let mut page = Vec::new();
            let room = request.rows_max().saturating_sub(data.registry.len());
            self.node.with_registry(&mut |registry| {
                let entries = registry.own_entries(Some(&from)).take(256);
                let mut last = None;
                for (key, entry) in
                    entries.take_while(|(key, _)| key.name.as_str().starts_with(&request.name))
                {
                    match page.len() < room {
                        true => page.push((key.clone(), entry.clone())),
                        false => data.left_out += 1,
                    }
                    last = Some(key);
                }
                after = last.cloned();
            });
            data.registry.extend(page.iter().map(|(key, entry)| Instance {
                name: clean(key.name.as_str()),
                node: self.me.clone(),
                actor: format!("{:x}", key.actor),
                message: short_type(entry.message_type().as_str()),
                health: format!("{:?}", entry.health()).to_lowercase(),
                load: entry.load().messages_least(),
                tags: entry.tags().iter().map(|tag| clean(tag.as_str())).collect(),
            }));
            tokio::task::yield_now().await;
        }
        data
    }

    fn topics(&self, request: &Request) -> Data {
        let mut data = Data::default();
        for (scope, topics) in [
            ("cluster", self.node.topics(TOPICS_MAX)),
            ("system", self.system.read_topics(TOPICS_MAX)),
        ] {
            data.topics.extend(topics.iter().map(|it| Topic {
                topic: clean(&it.name),
                node: self.me.clone(),
                scope: scope.to_owned(),
                subscribers: it.subscribers,
                published: it.published,
                lost: it.lost,
            }));
        }
        data.topics.retain(|it| it.topic.starts_with(&request.name));
        data
    }

    fn letters(&self, request: &Request) -> Data {
        let state = self.state.lock();
        let letters = state
            .letters
            .iter()
            .map(|(row, _)| row)
            .filter(|row| row.to.starts_with(&request.name));
        Data { letters: letters.cloned().collect(), ..Data::default() }
    }

    fn history(&self, request: &Request) -> Data {
        let state = self.state.lock();
        let history = match request.at {
            Some(moment) => state.history.at(moment).into_iter().cloned().collect(),
            None => state.history.all().take(request.rows_max()).cloned().collect(),
        };
        Data { history, events: state.events.select(request, 14).events, ..Data::default() }
    }

    fn items(&self, request: &Request) -> Data {
        let has_entities = ["owned", "why"].contains(&request.get.as_str());
        let mut data = if has_entities { self.entities(request) } else { Data::default() };
        let folds_shards = request.folds_shards && !data.entities.is_empty();
        for (_, view) in self
            .system
            .views()
            .iter()
            .filter(|(kind, _)| [kind, "why"].contains(&request.get.as_str()))
        {
            let visit = &mut |row: ViewRow| match row.name.starts_with(&request.name) {
                false => {}
                true if data.items.len() == request.rows_max() => data.left_out += 1,
                true => data.items.push(Item {
                    name: clean(&row.name),
                    holder: row.elsewhere.unwrap_or_else(|| self.me.clone()),
                    state: row.state,
                    epoch: row.epoch,
                    reason: clean(&row.reason),
                }),
            };
            if folds_shards { view.notable_rows(visit) } else { view.rows(visit) }
        }
        data
    }
}
