//! The catalog: a start compares the program with the one that has written the data.

mod edits;
mod indexes;
mod samples;
mod shops;
mod values;

use std::sync::atomic::{AtomicU64, Ordering};

use serde::{Deserialize, Serialize};
use serde_json::json;
use tempfile::TempDir;
use umbel::App;
use umbel::app::{AppBuilder, AppError, Register};
use umbel::database::sqlx;
use umbel_testkit::log::Warnings;
use umbel_testkit::postgres::Server;

use self::indexes::a_new_alias_is_refused_until_the_unique_index_reads_both_names;
use self::shops::{Shop, Subscriber, client, first, ticket};
use self::values::{Debt, Flat, Owed, Priced, Version, WithQuantity};
use crate::fixture::{self, SHORT_LEASE, stop};

/// The rows that the first version of the format has for [`Shop::FIRST`]. Each line has a key and its state.
const FIXTURE: &str = include_str!("catalog/catalog-1.txt");

/// A folder, and a server unless the database is a file in that folder.
struct Site(TempDir, Option<Server>);

impl Site {
    fn new(server: Option<Server>) -> Self {
        Self(TempDir::new().unwrap(), server)
    }

    fn with(&self, name: &str, settings: &str) -> AppBuilder {
        let url = self.1.as_ref().map(|it| format!("database.url = '{}'", it.url("postgres")));
        let settings =
            format!("cluster.lease = '{SHORT_LEASE}'\n{settings}\n{}", url.unwrap_or_default());
        fixture::app(name, self.0.path(), &settings)
    }

    /// Returns a single production process.
    fn alone(&self) -> AppBuilder {
        self.with("shop", "app.mode = 'production'")
    }

    /// Returns a node of a development cluster.
    fn node(&self) -> AppBuilder {
        self.with("shop", "app.mode = 'development'")
    }
}

/// Starts a program, and stops it again.
async fn run(program: AppBuilder) {
    stop(&program.start().await.unwrap()).await;
}

/// Runs the first version of the shop until it has data of each sort.
async fn fill(program: AppBuilder) {
    let app = Shop::FIRST.add_to(program).start().await.unwrap();
    Shop::fill(&app).await;
    stop(&app).await;
}

async fn refusal(program: AppBuilder) -> String {
    match program.start().await {
        Err(AppError::Start(why)) => why,
        other => panic!("the start was not refused: {other:?}"),
    }
}

/// Returns the value for `accept_change` in an error.
fn change_in(refusal: &str) -> &str {
    refusal.split(".accept_change(\"").nth(1).and_then(|it| it.split('"').next()).unwrap()
}

async fn rows(app: &App) -> String {
    let sql = "SELECT key || ' ' || CAST(state AS TEXT) FROM umbel_state WHERE kind = '$umbel/catalog/1' ORDER BY key";
    let rows: Vec<String> = sqlx::query_scalar(sql).fetch_all(app.database().pool()).await.unwrap();
    rows.join("\n")
}

async fn delete_catalog(app: &App) {
    let delete = sqlx::query("DELETE FROM umbel_state WHERE kind = '$umbel/catalog/1'");
    delete.execute(app.database().pool()).await.unwrap();
}

async fn the_check_refuses_what_the_start_refuses_and_writes_nothing(site: Site) {
    let old = Shop::FIRST.add_to(site.alone()).start().await.unwrap();
    Shop::fill(&old).await;
    let before = rows(&old).await;
    let renamed = Shop { kind: client::KIND, ..Shop::FIRST };
    let checked = renamed.add_to(site.alone()).check_changes().await;
    let Err(AppError::Incompatible(checked)) = checked else { panic!("{checked:?}") };
    assert!(checked.contains("`Client`") && checked.contains("`Customer`"), "{checked}");
    let accepted = renamed.add_to(site.alone()).accept_change(change_in(&checked));
    let accepted = accepted.check_changes().await.unwrap().warnings;
    assert!(accepted.iter().any(|it| it.contains("`Client` is accepted")), "{accepted:?}");
    assert_eq!(Shop::FIRST.add_to(site.alone()).check_changes().await.unwrap().warnings, [""; 0]);
    assert_eq!(rows(&old).await, before);
    assert_eq!(Shop::FIRST.buy(&old).await, [200; 3]);
    stop(&old).await;

    let refused = refusal(renamed.add_to(site.alone())).await;
    assert!(refused.ends_with(&checked), "{refused}");
    assert!(!refused.contains("empty data"), "{refused}");
}

async fn the_rows_of_format_1_are_written_and_read(site: Site) {
    let app = Shop::FIRST.add_to(site.alone()).start().await.unwrap();
    assert_eq!(rows(&app).await, FIXTURE.trim_end());
    Shop::fill(&app).await;
    stop(&app).await;
    let renamed = Shop { projection: Some("revenue"), ..Shop::FIRST };
    assert!(refusal(renamed.add_to(site.alone())).await.contains("keep the name \"sales\""));
}

macro_rules! on_both {
    ($($name:ident),* $(,)?) => {$(
        mod $name {
            #[tokio::test]
            async fn sqlite() {
                super::$name(super::Site::new(None)).await;
            }

            #[tokio::test]
            async fn postgres() {
                let Some(server) = super::Server::start() else { return };
                super::$name(super::Site::new(Some(server))).await;
            }
        }
    )*};
}

on_both!(
    the_check_refuses_what_the_start_refuses_and_writes_nothing,
    the_rows_of_format_1_are_written_and_read,
    a_new_alias_is_refused_until_the_unique_index_reads_both_names,
);

#[tokio::test]
async fn the_check_reports_that_there_is_nothing_to_compare() {
    let site = Site::new(None);
    let missing = Shop::FIRST.add_to(site.alone()).check_changes().await.unwrap_err();
    assert!(matches!(missing, AppError::Start(_)), "{missing}");
    assert!(missing.to_string().ends_with("shop.db does not exist"), "{missing}");
    assert_eq!(site.0.path().read_dir().unwrap().count(), 0);
    run(site.alone()).await;
    let warnings = Shop::FIRST.add_to(site.alone()).check_changes().await.unwrap().warnings;
    assert!(warnings[0].contains("nothing was compared"), "{warnings:?}");
}

#[tokio::test]
async fn an_accepted_change_starts_and_rolls_back_and_the_next_one_is_refused() {
    let site = Site::new(None);
    fill(site.alone()).await;
    let second = Shop { projection: Some("revenue"), ..Shop::FIRST };
    let why = refusal(second.add_to(site.alone())).await;
    assert_eq!(refusal(second.add_to(site.alone())).await, why);
    let app = second.add_to(site.alone()).accept_change(change_in(&why)).start().await.unwrap();
    app.caught_up("revenue").await.unwrap();
    stop(&app).await;
    run(Shop::FIRST.add_to(site.alone())).await;
    run(second.add_to(site.alone())).await;
    let third = Shop { projection: Some("income"), ..Shop::FIRST };
    let why = refusal(third.add_to(site.alone()).accept_change(change_in(&why))).await;
    assert!(why.contains("`income`") && why.contains("`revenue`"), "{why}");
}

#[tokio::test]
async fn a_name_that_may_follow_one_that_an_earlier_release_has_removed_starts_with_a_warning() {
    let (site, warnings) = (Site::new(None), Warnings::record());
    fill(site.alone()).await;
    run(Shop { projection: None, module: None, ..Shop::FIRST }.add_to(site.alone())).await;
    let later = Shop { projection: Some("tops"), module: Some("mailer"), ..Shop::FIRST };
    run(later.add_to(site.alone())).await;
    for advice in ["keep the name \"sales\"", "keep the module's name \"billing\""] {
        assert!(warnings.text().contains(advice), "{}", warnings.text());
    }
}

#[tokio::test]
async fn a_return_to_a_former_field_starts_with_a_warning_if_data_has_the_later_one() {
    let (site, warnings) = (Site::new(None), Warnings::record());
    let (former, later) = (Version::of::<Owed, 1>(), Version::of::<Debt, 1>());
    run((former.add_to)(site.alone())).await;
    let app = (later.add_to)(site.alone()).start().await.unwrap();
    (later.call)(&app, Some(json!({ "debt": 1000 }))).await;
    stop(&app).await;
    run((former.add_to)(site.alone())).await;
    assert!(warnings.text().contains("`state.debt` is now named `owed`"), "{}", warnings.text());
}

#[tokio::test]
async fn a_return_to_a_former_kind_starts_with_a_warning_if_the_later_one_has_data() {
    let (site, warnings) = (Site::new(None), Warnings::record());
    let former = Shop { kind: client::KIND, ..Shop::FIRST };
    run(former.add_to(site.alone())).await;
    fill(site.alone()).await;
    run(former.add_to(site.alone())).await;
    assert!(warnings.text().contains("name = \"Customer\""), "{}", warnings.text());
}

#[tokio::test]
async fn a_release_that_is_refused_in_a_later_module_changes_no_entry() {
    let site = Site::new(None);
    fill(site.alone()).await;
    let refused = Shop { kind: shops::kept_names::KIND, module: Some("invoicing"), ..Shop::FIRST };
    refusal(refused.add_to(site.alone())).await;
    let app = Shop::FIRST.add_to(site.alone()).start().await.unwrap();
    assert_eq!(rows(&app).await, FIXTURE.trim_end());
    stop(&app).await;
}

#[tokio::test]
async fn a_database_without_a_catalog_adopts_its_programs() {
    let site = Site::new(None);
    let other = Shop { projection: Some("tops"), ..Shop::FIRST };
    let both = other.add_to(site.alone()).projection::<first::Customer>("sales", shops::ignore);
    let app = both.start().await.unwrap();
    Shop::fill(&app).await;
    app.caught_up("sales").await.unwrap();
    delete_catalog(&app).await;
    stop(&app).await;
    // Each looks like the other after a rename, but both have run before.
    run(Shop::FIRST.add_to(site.alone())).await;
    run(other.add_to(site.alone())).await;
}

#[tokio::test]
async fn nodes_with_different_modules_and_two_applications_share_a_database() {
    let (site, warnings) = (Site::new(None), Warnings::record());
    let billing = Shop::FIRST.add_to(site.node()).start().await.unwrap();
    Shop::fill(&billing).await;
    let mailer = Shop { module: Some("mailer"), ..Shop::FIRST };
    run(mailer.add_to(site.node())).await;
    assert!(warnings.text().contains("keep the module's name \"billing\""), "{}", warnings.text());
    run(site.node().projection::<first::Customer>("tops", shops::ignore)).await;
    stop(&billing).await;
    run(site.with("reports", "app.mode = 'production'").durable::<client::Client>()).await;
    run(Shop::FIRST.add_to(site.node())).await;
}

#[tokio::test]
async fn a_development_node_refuses_a_rename_and_says_how_to_begin_with_empty_data() {
    let site = Site::new(None);
    fill(site.node()).await;
    let renamed = Shop { kind: client::KIND, ..Shop::FIRST };
    let why = refusal(renamed.add_to(site.node())).await;
    let file = site.0.path().join("shop.db");
    assert!(why.ends_with(&format!("delete the files {}*", file.display())), "{why}");
    for entry in site.0.path().read_dir().unwrap().map(Result::unwrap) {
        if entry.file_name().to_string_lossy().starts_with("shop.db") {
            std::fs::remove_file(entry.path()).unwrap();
        }
    }
    run(renamed.add_to(site.node())).await;
}

#[tokio::test]
async fn a_subscription_that_moves_to_another_module_is_refused_in_both_directions() {
    let idle = |name| move || Subscriber(name, |_| {});
    let moved = Shop { module: Some("invoicing"), ..Shop::FIRST };
    let site = Site::new(None);
    fill(site.node()).await;
    let from_earlier = moved.add_to(site.node().module(idle("billing")));
    let from_later = moved.add_to(site.node()).module(idle("billing"));
    for program in [from_earlier, from_later] {
        let why = refusal(program).await;
        assert!(why.contains("keep the module's name \"billing\""), "{why}");
    }
}

#[tokio::test]
async fn a_renamed_kind_is_refused_also_if_it_has_mail_or_has_moved_to_an_earlier_module() {
    let site = Site::new(None);
    let accounts = || Subscriber("accounts", |it| _ = it.durable::<first::Customer>());
    let app = site.alone().module(accounts).start().await.unwrap();
    app.get::<first::Customer>("ada").buy().await.unwrap();
    let mut transaction = app.database().begin().await.unwrap();
    let early = app.get::<client::Client>("ada");
    app.store().tell_in(&mut transaction, early.buy()).await.unwrap();
    transaction.commit().await.unwrap();
    stop(&app).await;
    let moved = site.alone().durable::<client::Client>().module(|| Subscriber("accounts", |_| {}));
    assert!(refusal(moved).await.contains("name = \"Customer\""));
}

#[tokio::test]
async fn a_module_that_is_loaded_after_the_start_is_compared_at_its_load() {
    let site = Site::new(None);
    let app = site.alone().durable::<first::Customer>().start().await.unwrap();
    let sales =
        || Subscriber("reports", |it| _ = it.projection::<first::Customer>("sales", shops::ignore));
    app.runtime().load(sales).await.unwrap();
    app.get::<first::Customer>("ada").buy().await.unwrap();
    app.caught_up("sales").await.unwrap();
    stop(&app).await;

    let app = site
        .alone()
        .durable::<first::Customer>()
        .projection::<first::Customer>("tops", shops::ignore);
    let app = app.start().await.unwrap();
    let revenue = || {
        Subscriber("reports", |it| _ = it.projection::<first::Customer>("revenue", shops::ignore))
    };
    let why = app.runtime().load(revenue).await.unwrap_err().to_string();
    assert!(why.contains("keep the name \"sales\""), "{why}");
    stop(&app).await;
}

#[tokio::test]
async fn a_correction_of_the_version_that_a_rollback_has_restored_starts() {
    let site = Site::new(None);
    fill(site.alone()).await;
    let wider = Shop { kind: shops::kept_names::KIND, ..Shop::FIRST };
    run(wider.add_to(site.alone())).await;
    run(Shop::FIRST.add_to(site.alone())).await;
    // Its events are those of the first version, and so narrower than the newest ones.
    run(Shop { kind: shops::corrected::KIND, ..Shop::FIRST }.add_to(site.alone())).await;
}

#[tokio::test]
async fn a_change_that_the_types_show_only_in_part_starts_with_a_warning() {
    let (site, warnings) = (Site::new(None), Warnings::record());
    let priced = Version::of::<Priced, 1>();
    let app = (priced.add_to)(site.alone()).start().await.unwrap();
    (priced.call)(&app, Some(json!({ "price": "1.50" }))).await;
    stop(&app).await;
    run((Version::of::<WithQuantity, 1>().add_to)(site.alone())).await;
    assert!(warnings.text().contains("`state.quantity` is new; make sure"), "{}", warnings.text());

    run((Version::of::<Flat<Debt>, 1>().add_to)(site.alone())).await;
    run((Version::of::<Flat<Owed>, 1>().add_to)(site.alone())).await;
    assert!(warnings.text().contains("`state.debt` is missing"), "{}", warnings.text());
}

#[tokio::test]
async fn a_name_without_data_can_change_freely() {
    let site = Site::new(None);
    run(Shop::FIRST.add_to(site.alone())).await;
    let renamed = Shop {
        kind: client::KIND,
        projection: Some("revenue"),
        module: Some("invoicing"),
        ..Shop::FIRST
    };
    run(renamed.add_to(site.alone())).await;
}

#[tokio::test]
async fn an_unrelated_kind_in_the_place_of_another_starts_with_a_warning() {
    let (site, warnings) = (Site::new(None), Warnings::record());
    fill(site.alone()).await;
    run(site.alone().durable::<ticket::Ticket>()).await;
    assert!(warnings.text().contains("the kind `Customer` is missing"), "{}", warnings.text());
}

/// Declares a kind whose `Default` is `$default`.
macro_rules! trial {
    ($module:ident, $default:expr, stores_default: $stores:literal) => {
        mod $module {
            use super::{Deserialize, Serialize};

            #[derive(Serialize, Deserialize)]
            pub(super) struct Trial {
                days: u64,
            }

            impl Default for Trial {
                fn default() -> Self {
                    Self { days: $default }
                }
            }

            #[umbel::actor(durable)]
            impl Trial {
                const STORES_DEFAULT: bool = $stores;

                pub fn set(&mut self, days: u64) {
                    self.days = days;
                }

                pub fn days(&self) -> u64 {
                    self.days
                }
            }
        }
    };
}

fn next_number() -> u64 {
    static CALLS: AtomicU64 = AtomicU64::new(0);
    CALLS.fetch_add(1, Ordering::Relaxed)
}

trial!(month, 30, stores_default: false);
trial!(stored_month, 30, stores_default: true);
trial!(week, 7, stores_default: false);
trial!(varying, super::next_number(), stores_default: false);

#[tokio::test]
async fn a_default_that_has_changed_or_varies_is_reported() {
    let (site, warnings) = (Site::new(None), Warnings::record());
    run(site.alone().durable::<month::Trial>()).await;
    run(site.alone().durable::<month::Trial>()).await;
    assert!(!warnings.text().contains("`Default`"), "{}", warnings.text());
    run(site.alone().durable::<week::Trial>()).await;
    assert!(warnings.text().contains("`state.days` was 30, and is 7"), "{}", warnings.text());
    run(site.alone().durable::<stored_month::Trial>()).await;
    assert!(warnings.text().contains("`state.days` was 7, and is 30"), "{}", warnings.text());
    run(site.alone().durable::<varying::Trial>()).await;
    assert!(warnings.text().contains("differs from call to call"), "{}", warnings.text());
}

#[tokio::test]
async fn a_changed_default_is_reported_also_with_a_higher_format() {
    let site = Site::new(None);
    run((Version::of::<u64, 1>().add_to)(site.alone())).await;
    let checked =
        (Version::of::<Vec<u64>, 2>().add_to)(site.alone()).check_changes().await.unwrap();
    assert!(checked.warnings.concat().contains("its `Default` has changed"), "{checked:?}");
}

#[tokio::test]
async fn after_the_rollback_of_a_higher_format_only_a_known_type_starts() {
    let (site, first) = (Site::new(None), Version::of::<Debt, 1>());
    let app = (first.add_to)(site.alone()).start().await.unwrap();
    (first.call)(&app, Some(json!({ "debt": 1000, "note": "late" }))).await;
    stop(&app).await;
    run((Version::of::<Vec<Debt>, 2>().add_to)(site.alone())).await;
    run((first.add_to)(site.alone())).await;
    let why = refusal((Version::of::<Owed, 1>().add_to)(site.alone())).await;
    assert!(why.contains("a type that has never started"), "{why}");
}

#[tokio::test]
async fn a_kind_that_stores_its_default_keeps_a_write_when_the_default_changes() {
    let site = Site::new(None);
    let app = site.alone().durable::<stored_month::Trial>().start().await.unwrap();
    app.get::<stored_month::Trial>("written").set(30).await.unwrap();
    assert_eq!(app.get::<stored_month::Trial>("read").days().await.unwrap(), 30);
    stop(&app).await;
    let app = site.alone().durable::<week::Trial>().start().await.unwrap();
    for (key, days) in [("written", 30), ("read", 7)] {
        assert_eq!(app.get::<week::Trial>(key).days().await.unwrap(), days);
    }
    stop(&app).await;
}
