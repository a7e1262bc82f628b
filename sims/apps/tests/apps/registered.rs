//! The deadline of a reload for the health check of a registered actor.

use std::future::ready;

use umbel::App;
use umbel::app::Register;
use umbel::cluster::{HealthCheck, Offer};
use umbel_testkit::agents::{has, until};

use crate::machine::{on_machines, stop};

struct Pilot {
    generation: u64,
}

#[umbel::actor(remote)]
impl Pilot {
    pub fn generation(&self) -> u64 {
        self.generation
    }
}

#[test]
fn a_reload_is_refused_if_its_actor_fails_the_health_check() {
    on_machines(1, |machine| async move {
        let app = App::builder("shop").register(|module| {
            let generation = module.generation();
            let check = HealthCheck::custom(move || ready(generation != 2));
            module.registered_actor_with(
                "pilot",
                move || Pilot { generation },
                |_| Offer::new().check(check),
            );
            Ok(())
        });
        let app = machine.start(app).await;
        let pilot = PilotRef::follow(app.node(), "pilot");
        assert_eq!(pilot.generation().await, Ok(1));

        has(app.runtime().reload("shop").await.unwrap_err(), "has not become healthy");
        assert_eq!(pilot.generation().await, Ok(1));

        app.runtime().reload("shop").await.unwrap();
        // If the closure borrowed the handle, the script would not be `Send`.
        until(async move || pilot.generation().await == Ok(3)).await;
        stop(&app).await;
    });
}
