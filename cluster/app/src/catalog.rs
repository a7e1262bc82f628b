//! The catalog, in which the database keeps the names and types of the program that has written its data.
//!
//! A module declares an `entry` for each kind, projection and subscription. Before they do any work, `review`
//! compares them with the stored `rows`, and `reading` compares two types. `check` does the same before a deploy.

mod check;
mod defaults;
mod entry;
mod indexes;
mod reading;
mod review;
mod rows;

use std::collections::{BTreeMap, BTreeSet};
use std::slice;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{sleep, timeout};
use umbel_database::Database;

pub use self::check::CheckedChanges;
pub(crate) use self::entry::Entry;
use self::entry::Name;
use self::review::{Program, Review, Stage};
use self::rows::Rows;
use crate::app::App;
use crate::builder::AppBuilder;
use crate::modules::plan::Plan;
use crate::modules::{Failure, ModuleContext, ModuleState};
use crate::settings::{Deployment, Settings};

/// The pause after the database has failed, or another node has changed an entry first.
const RETRY_AFTER: Duration = Duration::from_millis(200);

impl AppBuilder {
    /// Lets the application start after a change that the catalog has refused. The error has the value for `change`.
    ///
    /// That value stands for one version of one kind, projection or subscription, so a later change is checked again.
    /// Remove the call when the program has started on all its databases. The setting `app.accept_changes` does the same
    /// without a new build.
    pub fn accept_change(mut self, change: impl Into<String>) -> Self {
        self.accepted.insert(change.into());
        self
    }
}

/// The state of one application.
#[derive(Default)]
pub(crate) struct Catalog {
    /// The modules of the start, in their order.
    order: OnceLock<Vec<String>>,
    /// The entries of each module's latest instance.
    declared: Mutex<BTreeMap<String, Arc<Declared>>>,
    /// The version with which each name has last passed a stage. So a restart or a reload needs no database.
    passed: Mutex<BTreeMap<(Stage, Name), Vec<String>>>,
    /// True if entries have passed and are not stored, because another module was about to be refused.
    has_postponed: AtomicBool,
    has_started: AtomicBool,
}

/// The entries of one instance of a module.
#[derive(Default)]
struct Declared(Mutex<Vec<Entry>>);

/// The comparisons that the parts of a module await.
pub(crate) struct Comparison {
    app: App,
    module: String,
    declared: Arc<Declared>,
}

/// The subject of one transaction.
#[derive(Clone, Copy)]
enum Subject<'a> {
    Entries(&'a [Entry], Stage),
    /// The stored names that the program lacks.
    Removals,
}

/// Adds an entry to a module.
pub(crate) fn declare(app: &App, module: &ModuleContext, entry: Entry) {
    let declared = module.local::<Declared>();
    let catalog = app.state::<Catalog>();
    let module = module.name().to_owned();
    let is_loaded_later = !catalog.order().contains(&module);
    declared.0.lock().push(Entry { module: module.clone(), is_loaded_later, ..entry });
    catalog.declared.lock().insert(module, declared);
}

impl Catalog {
    /// Takes the modules that the start will load.
    pub(crate) fn begin(app: &App, plan: &Plan) {
        app.state::<Self>().order.get_or_init(|| plan.order().map(str::to_owned).collect());
    }

    /// Stores the postponed entries. Marks the names that the program lacks, so that no later one is refused as their successor.
    pub(crate) async fn finish(app: &App) {
        let catalog = app.state::<Self>();
        catalog.has_started.store(true, Ordering::Relaxed);
        let program = catalog.program(app, &[]);
        if catalog.has_postponed.load(Ordering::Relaxed) {
            review(app, &program, Subject::Entries(&program.entries, Stage::Late)).await;
        }
        // An optional module that is down may have been refused.
        let is_whole = catalog.order().iter().all(|it| program.registered.contains(it));
        if is_whole && !program.entries.is_empty() {
            review(app, &program, Subject::Removals).await;
        }
    }

    fn order(&self) -> &[String] {
        self.order.get().map_or(&[], Vec::as_slice)
    }

    /// Returns the program, as far as its loaded modules and those in `loading` show it.
    fn program(&self, app: &App, loading: &[String]) -> Program {
        let Settings { name, accepted, .. } = &*app.0.settings;
        let mut registered: BTreeSet<_> = loading.iter().cloned().collect();
        let mut others: BTreeSet<_> = self.order().iter().cloned().collect();
        for module in app.runtime().modules() {
            match module.state {
                ModuleState::Running | ModuleState::Restarting => registered.insert(module.name),
                _ => others.insert(module.name),
            };
        }
        let mut entries = Vec::new();
        for module in &registered {
            others.remove(module);
            if let Some(declared) = self.declared.lock().get(module) {
                entries.extend(declared.0.lock().iter().cloned());
            }
        }
        let is_alone = app.is_alone();
        Program {
            name: name.clone(),
            registered,
            others,
            entries,
            is_alone,
            has_started: self.has_started.load(Ordering::Relaxed),
            accepted: accepted.clone(),
        }
    }
}

impl Comparison {
    pub(crate) fn of(app: &App, module: &ModuleContext) -> Self {
        Self { app: app.clone(), module: module.name().to_owned(), declared: module.local() }
    }

    /// Compares the module's kinds. Call it before they start, because `on_startup` can call their actors.
    pub(crate) async fn before_start(&self) -> Result<(), Failure> {
        self.run(Stage::Early).await
    }

    /// Compares and stores all its entries. Call it when all modules have registered, because each may have had a former name.
    pub(crate) async fn before_work(&self) -> Result<(), Failure> {
        self.run(Stage::Late).await
    }

    async fn run(&self, stage: Stage) -> Result<(), Failure> {
        let Self { app, module, declared } = self;
        let catalog = app.state::<Catalog>();
        let key = |entry: &Entry| (stage, entry.name.clone());
        let is_due = |entry: &&Entry| {
            (stage == Stage::Late || entry.name.is_kind())
                && catalog.passed.lock().get(&key(entry)) != Some(&entry.known)
        };
        let entries: Vec<_> = declared.0.lock().iter().filter(is_due).cloned().collect();
        if entries.is_empty() {
            return Ok(());
        }
        let program = catalog.program(app, slice::from_ref(module));
        let review = review(app, &program, Subject::Entries(&entries, stage)).await;
        for warning in &review.warnings {
            tracing::warn!(target: "umbel", module, "{warning}");
        }
        if !review.refusals.is_empty() {
            return Err(Failure::new(refusal(&review.refusals, &app.0.settings)));
        }
        catalog.has_postponed.fetch_or(review.is_postponed, Ordering::Relaxed);
        catalog.passed.lock().extend(entries.into_iter().map(|it| (key(&it), it.known)));
        Ok(())
    }
}

/// Makes a review, and stores its outcome. An outage must not refuse a program, so it ends in a warning.
async fn review(app: &App, program: &Program, subject: Subject<'_>) -> Review {
    let mut last = "the database has not answered".to_owned();
    let attempts = async {
        loop {
            match review_once(app.database(), program, subject).await {
                Ok(review) => return review,
                Err(why) => last = why.to_string(),
            }
            sleep(RETRY_AFTER).await;
        }
    };
    let outcome = timeout(app.0.settings.start_within() / 2, attempts).await;
    outcome.unwrap_or_else(|_| Review {
        warnings: vec![format!("the program starts without a comparison with its catalog: {last}")],
        ..Review::default()
    })
}

async fn review_once(
    database: &Database,
    program: &Program,
    subject: Subject<'_>,
) -> Result<Review, Failure> {
    let mut transaction = rows::begin(database).await?;
    let mut rows = Rows::read(database, &mut transaction, program).await?;
    let mut review = match subject {
        Subject::Entries(entries, stage) => rows.review(entries, stage).await?,
        Subject::Removals => review::removals(program, &rows.entries),
    };
    // A release that will not start must not become the newest version.
    if !program.has_started && !review.writes.is_empty() {
        review.is_postponed =
            !rows.review(&program.entries, Stage::Late).await?.refusals.is_empty();
    }
    if review.refusals.is_empty() && !review.is_postponed {
        rows.write(&review.writes).await?;
    }
    transaction.commit().await?;
    Ok(review)
}

/// Returns the text of the error.
fn refusal(reasons: &[String], settings: &Settings) -> String {
    let reasons: String = reasons.iter().map(|it| format!("\n* {it}")).collect();
    let text = format!("this program does not fit its stored data:{reasons}");
    if settings.deployment != Deployment::Development {
        return text;
    }
    match settings.database().as_ref().and_then(|it| it.url.path()) {
        Some(file) => format!(
            "{text}\nTo begin with empty data, stop all nodes and delete the files {}*",
            file.display()
        ),
        None => format!("{text}\nTo begin with empty data, use a new database"),
    }
}
