//! The tests of notes and sessions in a database.

mod notes;
mod sessions;
mod stores;

use umbel_database::Database;
use umbel_testkit::agents::Place;

async fn sqlite(place: &Place) -> Database {
    Database::open(&place.database_url()).await.unwrap()
}
