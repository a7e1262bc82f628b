//! JavaScript gives the same results as in Node, or throws.

use umbel_code::{Ended, Run};

use crate::start;

#[tokio::test]
async fn programs_with_the_idioms_of_node_print_what_node_prints() {
    let (code, mut differences) = (start(|_| {}).await, String::new());
    for case in include_str!("node.txt").split("### ").skip(1) {
        let (name, rest) = case.split_once('\n').unwrap();
        let (text, wanted) = rest.split_once("\n--- ").unwrap();
        let done = code.run(Run::new("js", text).stdin("3\n1 2 é\n")).await.unwrap();
        let got = format!("{}\n{}", done.exit_code, done.stdout);
        if got != wanted {
            differences += &format!("### {name}\n{wanted}--- Umbel: {got}{}\n", done.stderr);
        }
    }
    assert!(differences.is_empty(), "{differences}");
}

#[tokio::test]
async fn an_option_or_a_function_that_is_missing_throws() {
    let code = start(|_| {}).await;
    for (text, error) in [
        ("(1).toLocaleString('de-DE')", "the locale de-DE"),
        ("[1].toLocaleString('en', { notation: 'compact' })", "the option notation"),
        ("new Date().toLocaleTimeString('en', { timeZone: 'Asia/Tokyo' })", "Asia/Tokyo"),
        ("'я'.localeCompare('Б')", "the character я"),
        ("'I'.toLocaleLowerCase('tr')", "the locale tr"),
        ("require('util').inspect({}, { sorted: true })", "the option sorted"),
        ("require('fs').writeFileSync('a', '', { flag: 'wx' })", "the option flag"),
        ("require('fs').createReadStream('a')", "not a function"),
        ("require('node:http')", "Cannot find module"),
        ("new TextDecoder('gbk')", "decoding gbk"),
        ("process.version", "process.version"),
        ("process.on('uncaughtException', () => {}); await new Promise(() => {})", "never settle"),
    ] {
        let done = code.run(Run::new("js", text)).await.unwrap();
        assert!(done.ended == Ended::Raised && done.stderr.contains(error), "{text}: {done:?}");
    }
}

#[tokio::test]
async fn the_code_may_declare_the_names_of_globals() {
    let text = "const Map = 1, Object = 2, Array = 3, Uint8Array = 4, process = require('process')
function Buffer() {} var module = 5, structuredClone = 6
require('assert').deepEqual([Map], [1])
console.log([require('buffer').Buffer.from('a'), module, structuredClone, Buffer, 1e3.toLocaleString()])";
    let done = start(|_| {}).await.run(Run::new("js", text)).await.unwrap();
    assert_eq!(done.stdout, "[ <Buffer 61>, 5, 6, [Function: Buffer], '1,000' ]\n", "{done:?}");
}
