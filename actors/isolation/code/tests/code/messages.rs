//! The texts that the author of some code gets to read.

use umbel_code::Run;

use crate::start;

#[tokio::test]
async fn a_failure_points_at_the_code_that_the_user_wrote() {
    let code = start(|_| {}).await;
    let stderr = async |language, text| code.run(Run::new(language, text)).await.unwrap().stderr;
    if cfg!(feature = "typescript") {
        let text = "interface A {\n b: any\n}\n\nfunction f(a: A) {\n\n  return a.b.c }\ntype B = 1\nf({} as A)";
        let trace = stderr("ts", text).await;
        assert!(trace.contains("at f (script:7:") && trace.contains("script:9:"), "{trace}");
    }
    let trace = stderr("py", "return_val({1})").await;
    assert!(trace.matches("File ").count() == 1 && trace.contains("TypeError"), "{trace}");
    assert!(stderr("js", "require('net')").await.contains("has only assert,"));
    assert_eq!(
        stderr("js", "console.table([1]); console.assert(0, 'a')").await,
        "Assertion failed: a\n"
    );
    let error = code.run(Run::new("", "1")).await.unwrap_err().to_string();
    assert!(error.starts_with("the language is missing"), "{error}");
}

#[tokio::test]
async fn the_output_is_cut_between_two_characters() {
    let code = start(|options| options.limits.output_bytes = 5).await;
    assert_eq!(code.run(Run::new("py", "print('é' * 9)")).await.unwrap().stdout, "éé");
}
