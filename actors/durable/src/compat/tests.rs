//! Tests of the marks, against the texts that release 0.1.1 writes.

use super::*;

const FORMAT_1: &str = include_str!("../../tests/durable/traced-1.json");
const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

fn context(state: &str) -> TraceContext {
    PARENT.parse::<TraceContext>().unwrap().with_state(state).unwrap()
}

fn mail(message: &str) -> Mail {
    Mail::plain("key".into(), message.into())
}

#[test]
fn a_message_of_format_1_is_written_and_read() {
    let stored: String = serde_json::from_str(FORMAT_1).unwrap();
    let mut mail = mail("[7] ");
    mail.set_trace(Some(&context("a=1")));
    assert_eq!(*mail.message, *stored);
    assert_eq!((mail.json(), mail.trace()), ("[7] ", Some(context("a=1"))));
    assert_eq!(serde_json::from_str::<[u8; 1]>(&stored).unwrap(), [7]);
}

#[test]
fn other_white_space_is_no_context() {
    for (text, json) in [("[\n7\n]\n", "[\n7\n]\n"), ("7\n", "7\n"), ("7\n\t \n", "7")] {
        assert_eq!((untraced(text), trace_of(text)), (json, None));
    }
}

#[test]
fn a_message_of_the_maximum_length_gets_no_context() {
    assert_eq!(traced(&"7".repeat(VALUE_BYTES_MAX), &context("")), None);
}

#[test]
fn a_context_with_the_longest_state_is_read() {
    let longest = context(&format!("a={},b={}", "x".repeat(253), "x".repeat(254)));
    assert_eq!(longest.state().len(), TRACE_STATE_BYTES_MAX);
    assert_eq!(trace_of(&traced("7", &longest).unwrap()), Some(longest));
}

#[test]
fn postponed_mail_stays_so_with_a_number_of_crashes() {
    let error = mail("7").postponed(Duration::from_secs(1)).error_with_crashes(2);
    assert_eq!(&*error, "postponed for 1s\nturns that have begun and not ended: 2");
    assert_eq!(
        Meta::of("7", Some(&error)),
        Meta { is_postponed: true, crashes: 2, ..Meta::default() }
    );
}

#[test]
fn the_text_of_a_handler_is_no_mark() {
    let failed = mail("7").with_error(&format!("{POSTPONED}1s{MARK}2"));
    let mut tick = mail("7");
    tick.set_refusal(&failed);
    assert_eq!((failed.crashes(), tick.crashes(), tick.is_postponed()), (0, 0, false));
}
