//! Mistakes in the function of a projection.

use umbel::app::Projection;
use umbel::database::sqlx::AnyConnection;
use umbel::durable::Page;
use umbel::services::Failure;

fn register(apply: impl Projection) {}

async fn totals(connection: &mut AnyConnection, page: &Page) -> Result<(), Failure> {
    Ok(())
}

fn with_the_failure_of_services() {
    register(totals); //~ not the `Failure` of services
}

fn without_types() {
    register(async |connection, page| Ok(())); //~ not general enough
}

fn with_types() {
    register(async |connection: &mut AnyConnection, page: &Page| Ok(()));
    register(async |connection: &mut AnyConnection, page: &Page| panic!());
}
