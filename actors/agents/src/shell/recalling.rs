//! The step that searches the memory.

use std::time::Duration;

use crate::trail::Entry;
use crate::trail::digest;

use super::work::{Work, guarded};
use crate::decision::turn::Step;
use crate::runtime::mail::{Done, Purpose};
use crate::session::Change;
use crate::store::space_of;
use crate::text::clip;
use crate::{Action, Labels, Recalled};

const RECALL_WITHIN: Duration = Duration::from_secs(30);

impl Work {
    pub(super) async fn recall(&mut self) {
        let turn = self.session.turn.as_ref().expect("a turn is open");
        if self.agent.kind.agent.rewrites_queries && turn.query.is_none() {
            return self.prepare(|window| (window.query_request(), Purpose::Query));
        }
        let question = clip(
            turn.query.as_ref().filter(|it| !it.is_empty()).unwrap_or(&turn.prompt.text),
            4096,
        );
        let (mut spaces, mut warnings) = (Vec::new(), Vec::new());
        let (kind, tags) = (self.agent.kind.clone(), turn.prompt.tags.clone());
        for space in kind.agent.reached(Action::Recall) {
            match self
                .admit(self.policy_request(Action::Recall, space), &digest::random::<8>())
                .await
            {
                Ok(()) => spaces.push(space_of(self.agent.name(), space)),
                Err(why) => warnings.push(format!("the space {space} was not searched: {why}")),
            }
        }
        if spaces.is_empty() {
            return self.change(Change::Recalled(Recalled { warnings, ..Recalled::default() }));
        }
        let memory = self.agent.setup.memory.clone().expect("the builder has checked the memory");
        let within = RECALL_WITHIN.min(self.remaining().time);
        self.plan(Step::Recall, self.span.clone(), async move {
            let search = async {
                memory.recall_tagged(&spaces, &question, tags).await.map_err(|why| why.to_string())
            };
            let mut recalled = guarded(within, search).await.flatten().unwrap_or_else(|why| {
                warnings.push(format!("the memory was not searched: {why}"));
                Recalled::default()
            });
            recalled.warnings.extend(warnings);
            Done::Recall(recalled)
        });
    }

    pub(super) fn recalled(&mut self, mut recalled: Recalled) {
        self.window().fit(&mut recalled.notes);
        // The author of a shared note may be forgotten, so its name stays out of this session.
        recalled.notes.iter_mut().for_each(|it| it.author.clear());
        let labels: Labels = recalled.notes.iter().flat_map(|it| it.labels.clone()).collect();
        self.audit(Entry {
            labels: labels.into_iter().collect(),
            ..self.session.entry("result", "memory", "done")
        });
        self.change(Change::Recalled(recalled));
    }
}
