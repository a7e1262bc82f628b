//! `AppBuilder::migrate` runs what a start would run.

use tempfile::TempDir;
use umbel::database::{Migration, sqlx};
use umbel::modules::Module;

use crate::fixture::{self, stop};

/// Modules of this type have equal migrations, as a module has before and after a rename.
struct Branch(&'static str);

impl Module for Branch {
    fn name(&self) -> &str {
        self.0
    }

    fn migrations(&self) -> &[Migration] {
        const TILL: &[Migration] = &[
            Migration::new(1, "tills", "CREATE TABLE IF NOT EXISTS till (cents BIGINT)"),
            Migration::new(2, "first till", "INSERT INTO till (cents) VALUES (0)"),
        ];
        TILL
    }
}

#[tokio::test]
async fn a_module_that_runs_elsewhere_is_not_taken_for_the_former_name_of_a_new_one() {
    for is_registered in [true, false] {
        let folder = TempDir::new().unwrap();
        let shop = || fixture::app("shop", folder.path(), "app.mode = 'production'");
        let first = || shop().module(|| Branch("north"));
        let second = || {
            let program = if is_registered { first() } else { shop() };
            program.module(|| Branch("south")).with_runtime(|it| it.elsewhere("north"))
        };
        first().migrate().await.unwrap();
        second().migrate().await.unwrap();

        let app = second().start().await.unwrap();
        let tills = sqlx::query_scalar::<_, i64>("SELECT COUNT(*) FROM till");
        let tills = tills.fetch_one(app.database().pool()).await.unwrap();
        assert_eq!(tills, 2, "registered: {is_registered}");
        stop(&app).await;
    }
}
