//! Changes that stored values survive, but that alter a unique index or the id of a call.

use serde::{Deserialize, Serialize};
use umbel::database::Migration;
use umbel_testkit::log::Warnings;

use super::{Site, change_in, refusal, run};
use crate::fixture::stop;

const MIGRATIONS: &[Migration] = &[
    Migration::new(
        1,
        "mail",
        "CREATE UNIQUE INDEX user_mail ON umbel_state ((state->>'mail')) WHERE kind = 'User'",
    ),
    Migration::new(
        2,
        "email",
        "DROP INDEX user_mail;
        CREATE UNIQUE INDEX user_email ON umbel_state (coalesce(state->>'email', state->>'mail')) WHERE kind = 'User'",
    ),
];

/// A nested struct whose field has the name of the indexed one.
#[derive(Default, Serialize, Deserialize)]
struct Deputy {
    mail: String,
}

macro_rules! user {
    ($module:ident, $(#[$alias:meta])? $field:ident) => {
        mod $module {
            #[derive(Default, super::Serialize, super::Deserialize)]
            pub(super) struct User {
                $(#[$alias])?
                $field: String,
                deputy: super::Deputy,
            }

            #[umbel::actor(durable)]
            impl User {
                pub fn set(&mut self, address: String) {
                    self.$field = address;
                }
            }
        }
    };
}

user!(first, mail);
user!(
    second,
    #[serde(alias = "email")]
    mail
);
user!(
    third,
    #[serde(alias = "mail")]
    email
);

pub(super) async fn a_new_alias_is_refused_until_the_unique_index_reads_both_names(site: Site) {
    let (old, new) =
        (|| site.alone().migrations(&MIGRATIONS[..1]), || site.alone().migrations(MIGRATIONS));
    let app = old().durable::<first::User>().start().await.unwrap();
    app.get::<first::User>("ada").set("a@example.com".to_owned()).await.unwrap();
    stop(&app).await;

    let warnings = old().durable::<second::User>().check_changes().await.unwrap().warnings;
    assert!(warnings.iter().any(|it| it.contains("`user_mail`")), "{warnings:?}");
    let why = refusal(old().durable::<second::User>()).await;
    assert!(why.contains("the unique index `user_mail`"), "{why}");

    run(new().durable::<second::User>()).await;
    let app = new().durable::<third::User>().start().await.unwrap();
    let bob = app.get::<third::User>("bob");
    assert!(bob.set("a@example.com".to_owned()).await.is_err());
    bob.set("b@example.com".to_owned()).await.unwrap();
    stop(&app).await;
}

#[tokio::test]
async fn a_new_alias_is_refused_if_the_unique_index_reads_only_the_new_name() {
    const ONLY_NEW: &[Migration] = &[Migration::new(
        1,
        "email",
        "CREATE UNIQUE INDEX user_email ON umbel_state ((state->>'email')) WHERE kind = 'User'",
    )];
    let site = Site::new(None);
    run(site.alone().durable::<first::User>()).await;
    let why = refusal(site.alone().migrations(ONLY_NEW).durable::<second::User>()).await;
    assert!(why.contains("the unique index `user_email`"), "{why}");
}

/// The kind `User` of [`first`] under another name.
#[derive(Default, Serialize, Deserialize)]
struct Member {
    mail: String,
    deputy: Deputy,
}

#[umbel::actor(durable)]
impl Member {
    pub fn set(&mut self, address: String) {
        self.mail = address;
    }
}

#[tokio::test]
async fn a_renamed_kind_warns_of_a_unique_index_that_names_only_the_old_one() {
    const RENAME: &[Migration] = &[
        MIGRATIONS[0],
        Migration::new(2, "rows", "UPDATE umbel_state SET kind = 'Member' WHERE kind = 'User'"),
    ];
    let site = Site::new(None);
    let with = |count: usize| site.alone().migrations(&RENAME[..count]);
    let app = with(1).durable::<first::User>().start().await.unwrap();
    app.get::<first::User>("ada").set("a@example.com".to_owned()).await.unwrap();
    stop(&app).await;

    let warnings = Warnings::record();
    run(with(2).durable::<Member>()).await;
    let text = warnings.text();
    assert!(text.contains("the unique index `user_mail` covers only the kind `User`"), "{text}");
}

/// The kind `User` of [`first`] with a higher format.
#[derive(Default, Serialize, Deserialize)]
struct User {
    mail: String,
    deputy: Deputy,
}

#[umbel::actor(durable)]
impl User {
    const FORMAT: u32 = 2;

    pub fn set(&mut self, address: String) {
        self.mail = address.to_lowercase();
    }
}

#[tokio::test]
async fn a_higher_format_warns_of_a_unique_index() {
    let site = Site::new(None);
    let program = || site.alone().migrations(&MIGRATIONS[..1]);
    let app = program().durable::<first::User>().start().await.unwrap();
    app.get::<first::User>("ada").set("A@example.com".to_owned()).await.unwrap();
    stop(&app).await;
    let checked = program().durable::<User>().check_changes().await.unwrap();
    let [warning] = checked.warnings.as_slice() else { panic!("{checked:?}") };
    assert!(warning.contains("converts a field of the unique index `user_mail`"), "{warning}");
}

mod other_deputy {
    use super::{Deserialize, Serialize};

    #[derive(Default, Serialize, Deserialize)]
    struct Deputy {
        #[serde(alias = "email")]
        mail: String,
    }

    #[derive(Default, Serialize, Deserialize)]
    pub(super) struct User {
        mail: String,
        deputy: Deputy,
    }

    #[umbel::actor(durable)]
    impl User {
        pub fn set(&mut self, address: String) {
            self.mail = address;
        }
    }
}

#[tokio::test]
async fn a_nested_field_with_the_name_of_an_indexed_one_can_get_an_alias() {
    let site = Site::new(None);
    let program = || site.alone().migrations(&MIGRATIONS[..1]);
    run(program().durable::<first::User>()).await;
    let checked = program().durable::<other_deputy::User>().check_changes().await.unwrap();
    assert_eq!(checked.warnings, [""; 0]);
}

macro_rules! customer {
    ($module:ident $(, #[$alias:meta])?) => {
        mod $module {
            #[derive(Default, super::Serialize, super::Deserialize)]
            struct Contact {
                $(#[$alias])?
                mail: String,
            }

            #[derive(Default, super::Serialize, super::Deserialize)]
            pub(super) struct Customer {
                #[serde(rename = "contact info")]
                contact: Contact,
            }

            #[umbel::actor(durable)]
            impl Customer {
                pub fn set(&mut self, address: String) {
                    self.contact.mail = address;
                }
            }
        }
    };
}

customer!(nested);
customer!(nested_with_alias, #[serde(alias = "email")]);

#[tokio::test]
async fn a_new_alias_of_a_nested_indexed_field_is_refused() {
    const NESTED: &[Migration] = &[Migration::new(
        1,
        "mail",
        "CREATE UNIQUE INDEX contact_mail ON umbel_state ((state->'contact info'->>'mail')) WHERE kind = 'Customer'",
    )];
    let site = Site::new(None);
    let program = || site.alone().migrations(NESTED);
    run(program().durable::<nested::Customer>()).await;
    let why = refusal(program().durable::<nested_with_alias::Customer>()).await;
    assert!(why.contains("the unique index `contact_mail`"), "{why}");
}

#[tokio::test]
async fn a_setting_accepts_a_change_without_a_new_build() {
    let site = Site::new(None);
    let app = site.alone().durable::<third::User>().start().await.unwrap();
    app.get::<third::User>("ada").set("a@example.com".to_owned()).await.unwrap();
    stop(&app).await;
    let why = refusal(site.alone().durable::<first::User>()).await;
    let settings = format!("app.mode = 'production'\napp.accept_changes = ['{}']", change_in(&why));
    run(site.with("shop", &settings).durable::<first::User>()).await;
}

macro_rules! payment {
    ($module:ident $(, $field:ident)?) => {
        mod $module {
            #[derive(super::Serialize, super::Deserialize)]
            pub(super) struct Invoice {
                cents: u32,
                $($field: Option<String>,)?
            }

            #[derive(Default, super::Serialize, super::Deserialize)]
            pub(super) struct Payment(u32);

            #[umbel::actor(durable)]
            impl Payment {
                pub fn charge(&mut self, invoice: Invoice) {
                    self.0 += invoice.cents;
                }
            }
        }
    };
}

payment!(plain);
payment!(with_coupon, coupon);

#[tokio::test]
async fn a_new_field_inside_an_argument_warns_even_without_stored_messages() {
    let site = Site::new(None);
    run(site.alone().durable::<plain::Payment>()).await;
    let checked = site.alone().durable::<with_coupon::Payment>().check_changes().await.unwrap();
    let [warning] = checked.warnings.as_slice() else { panic!("{checked:?}") };
    assert!(warning.contains("`message.charge.invoice.coupon` is new"), "{warning}");
    assert!(warning.contains("skip_serializing_if"), "{warning}");
}
