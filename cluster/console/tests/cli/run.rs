//! `umbel run`.

use std::fs;
use std::process::Command;

/// Runs the command beside a script, which is also its standard input. Returns status and output.
fn run(arguments: &str, script: &str) -> (i32, String) {
    let directory = tempfile::tempdir().unwrap();
    for name in ["a.py", "a.ts", "a.txt"] {
        fs::write(directory.path().join(name), script).unwrap();
    }
    let mut command = Command::new(env!("CARGO_BIN_EXE_umbel"));
    command.arg("run").args(arguments.split(' ')).current_dir(&directory);
    let output =
        command.stdin(fs::File::open(directory.path().join("a.txt")).unwrap()).output().unwrap();
    (
        output.status.code().unwrap(),
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
    )
}

#[test]
fn run_reports_each_outcome_by_its_exit_status() {
    for (arguments, script, status, wanted) in [
        ("a.py", "print(input()[:5]); return_val([1])", 0, "print\n[1]\n"),
        ("--input [7] a.ts", "process.exit(input_data[0] as number)", 7, ""),
        ("--language js --json -", "console.log(1)", 0, r#""stdout":"1\n""#),
        ("a.py", "1 / 0", 1, r#"File "a.py", line 1"#),
        ("--check a.ts", "let a: = 1", 1, "a.ts:1:8: "),
        ("--timeout 200ms a.ts", "for (;;);", 124, "--timeout"),
        ("--memory 64M a.py", "b'x' * 100_000_000", 137, "64 MiB"),
        ("--max-output 3 a.py", "print('abcdef')", 153, "abc\numbel: "),
        ("--timeout 0s a.py", "1", 2, "above zero"),
        ("--serve 8000", "", 2, "such as 127.0.0.1:8000"),
        ("--serve 127.1:0", "", 2, "--private-network"),
        ("--serve 127.0.0.1:0 --runs-max 0", "", 2, "runs_max must be"),
        ("--serve 127.0.0.1:0 --queue 1000001", "", 2, "queue must be"),
        ("--serve 127.0.0.1:0 --warm 201", "", 2, "warm must be"),
        ("--warm 1 a.py", "1", 2, "cannot be used with"),
        ("--files . a.py", "1", 2, "not empty"),
        ("--memory 64 a.py", "1", 2, "from 32 MiB"),
        ("--memory lots a.py", "1", 2, "such as 512K"),
        ("a.txt", "1", 2, "--language"),
        ("b.py", "1", 2, "could not read b.py"),
        ("/dev/zero", "", 2, "longer than 1 MiB"),
    ] {
        let (got, text) = run(arguments, script);
        assert!(got == status && text.contains(wanted), "{arguments}: {got}: {text}");
    }
}

#[test]
fn run_saves_the_files_of_a_script_in_the_given_directory() {
    let directory = tempfile::tempdir().unwrap();
    let script = "import os; os.mkdir('a'); open('a/b', 'wb').write(bytes([0, 255]))";
    let outcome = run(&format!("--files {} a.py", directory.path().display()), script);
    assert_eq!(outcome, (0, String::new()));
    assert_eq!(fs::read(directory.path().join("a/b")).unwrap(), [0, 255]);

    let arguments = format!("--max-output 1 --files {}/more a.py", directory.path().display());
    let (status, text) = run(&arguments, script);
    assert!(status == 153 && text.contains("files"), "{text}");
}
