//! The causes of a method's error, after its caller has passed it on by `?`.

use umbel::methods::{DurableError, Error, ErrorClass};
use umbel_actors::__private::methods::class_of_durable;

use super::manual::{BOTH, assert_everywhere, assert_row};
use super::subject::{Handle, on};

const CAUSES: [&str; 2] = ["cannot pay", "the card has expired"];

fn causes(why: impl Into<anyhow::Error>) -> Vec<String> {
    why.into().chain().map(ToString::to_string).collect()
}

#[test]
fn an_error_of_any_type_keeps_its_causes() {
    assert_row("an error of any type, such as anyhow's", BOTH, async |site| {
        let (why, others) = on!(site.subject, it => {
            (it.pay_by_anyhow().await, [it.pay_by_box().await, it.pay_by_handle().await])
        });
        for other in others {
            assert_eq!(other.map_err(causes), why.clone().map_err(causes));
        }
        match (why.unwrap_err(), site.count().await) {
            (why @ Error::Failed(_), 3) => {
                assert_eq!(causes(why), CAUSES);
                "is `Failed`"
            }
            (Error::Durable(DurableError::Failed(why)), 0) => {
                assert_eq!(why, CAUSES.join(": "));
                "fails the turn"
            }
            other => panic!("{other:?}"),
        }
    });
}

#[test]
fn an_error_keeps_the_class_that_its_type_states() {
    assert_everywhere(ErrorClass::Unknown, async |site| {
        match on!(site.subject, it => it.pay_in_doubt().await.unwrap_err()) {
            Error::Classified(_, class) => class,
            Error::Durable(why) => class_of_durable(&why),
            other => panic!("{other}"),
        }
    });
}

#[test]
fn an_error_of_the_programs_own_type_keeps_its_causes_if_it_is_boxed() {
    assert_everywhere(CAUSES.map(String::from).to_vec(), async |site| {
        causes(on!(site.subject, it => it.pay().await.unwrap_err().boxed()))
    });
}
