//! JavaScript gives the same results as in Node, or throws. Only the locale methods fall back.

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
async fn a_locale_method_with_an_unknown_locale_or_option_gives_the_result_of_the_engine() {
    let code = start(|_| {}).await;
    for (call, wanted) in [
        ("1234.5.toLocaleString('de-DE')", "1234.5"),
        ("1234.5.toLocaleString(null, null)", "1234.5"),
        ("1234.5.toLocaleString('en', { style: 'currency', currency: 'CHF' })", "1234.5"),
        ("1234.5.toLocaleString('en', { maximumFractionDigits: 30 })", "1234.5"),
        ("1234n.toLocaleString('fr')", "1234"),
        ("[1000, 2].toLocaleString('en', { notation: 'compact' })", "1000,2"),
        ("Uint16Array.of(1000, 2).toLocaleString('de')", "1000,2"),
        ("date.toLocaleDateString('en-GB')", "01/05/2024"),
        ("date.toLocaleDateString('en', { year: 'numeric', day: 'numeric' })", "01/05/2024"),
        ("date.toLocaleTimeString('en', { timeZone: 'Asia/Tokyo' })", "01:07:09 PM"),
        ("date.toLocaleString('en', { hour: '2-digit' })", "01/05/2024, 01:07:09 PM"),
        ("new Date('0000-01-05').toLocaleDateString()", "01/05/0000"),
        ("'I'.toLocaleLowerCase('tr') + 'i'.toLocaleUpperCase('tr')", "iI"),
        ("'a'.localeCompare('b', null, { sensitivity: 'none', usage: 'sort' })", "-1"),
    ] {
        let text = format!("const date = new Date('2024-01-05T13:07:09Z'); return_val({call})");
        let done = code.run(Run::new("js", text)).await.unwrap();
        assert_eq!((done.ret_val.as_deref(), &*done.stderr), (Some(wanted), ""), "{call}");
    }
}

#[tokio::test]
async fn texts_of_any_scripts_have_one_consistent_order() {
    let text = r"const words = ['', ...'a B á ß Ø я Б й ё Θ ϴ 李 한 が か 😀 ’ 7 a10 a9я \0 \ud800 \u0323'.split(' ')]
words.push(...words.slice(1).map((word) => 'x' + word))
for (const numeric of [false, true]) {
  const compare = (a, b) => a.localeCompare(b, 'ru', { numeric })
  words.sort(compare)
  words.forEach((a, i) => words.forEach((b, j) => compare(a, b) === Math.sign(i - j) || console.log(a, b)))
}";
    let done = start(|_| {}).await.run(Run::new("js", text)).await.unwrap();
    assert_eq!((done.ended, &*done.stdout), (Ended::Finished, ""), "{done:?}");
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
