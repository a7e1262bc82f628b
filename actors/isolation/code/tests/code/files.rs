//! Files and charts as the results of a run.

use umbel_code::{Code, Done, Ended, Files, Isolation, Run, Streams};

use crate::start;

/// Programs that write the same files. The large one has several pieces.
const WRITERS: [(&str, &str); 2] = [
    (
        "py",
        "import os
open('empty', 'w'); open('.hidden', 'w'); os.symlink('/usr/bin/env', 'link')
left_open = open('é.bin', 'wb'); left_open.write(bytes(range(256)) * 100)
def fail(): os.chdir('/'); 1 / 0
fail()",
    ),
    (
        "js",
        "const fs = require('fs'); fs.writeFileSync('empty', ''); fs.writeFileSync('.hidden', '')
fs.writeFileSync('é.bin', Uint8Array.from({ length: 25600 }, (_, at) => at)); null.x",
    ),
];

async fn run(code: &Code, language: &str, text: &str) -> (Done, Files) {
    code.run_for_files(Run::new(language, text), Streams::default()).await.unwrap()
}

async fn check_writers(code: &Code) {
    let bytes = Vec::from_iter(0..=255).repeat(100);
    let wanted = Files::from([("empty".into(), vec![]), ("é.bin".into(), bytes)]);
    for (language, text) in WRITERS {
        let (done, files) = run(code, language, text).await;
        assert!(done.ended == Ended::Raised && files == wanted, "{done:?} {:?}", files.keys());
    }
}

#[tokio::test]
async fn the_files_of_a_run_come_back_unchanged_also_after_an_exception() {
    for isolation in [Isolation::Strongest, Isolation::Reduced] {
        check_writers(&start(|options| options.host.isolation = isolation).await).await;
    }
}

#[cfg(feature = "http")]
#[tokio::test]
async fn the_files_of_a_run_cross_http_unchanged() {
    use umbel_code::Language::{JavaScript, Python};

    let server = start(|_| {}).await.serve(crate::serving("127.0.0.1:0")).await.unwrap();
    let url = format!("http://{}", server.addresses()[0]);
    let code =
        start(|options| *options = options.clone().faas(Python, &url).faas(JavaScript, &url));
    check_writers(&code.await).await;
}

#[tokio::test]
async fn files_beyond_the_output_limit_cut_the_run_only_if_they_are_wanted() {
    let code = start(|options| options.limits.output_bytes = 20_000).await;
    let writing = |bytes| format!("open('a', 'w').write('a'); open('b', 'w').write('b' * {bytes})");
    let (done, files) = run(&code, "py", &writing(19_997)).await;
    assert_eq!((done.ended, files.len()), (Ended::Finished, 2));
    for bytes in [19_998, 1_000_000] {
        let (done, files) = run(&code, "py", &writing(bytes)).await;
        assert_eq!((done.ended, files), (Ended::OutputCut, [("a".into(), b"a".into())].into()));
    }
    assert_eq!(code.run(Run::new("py", writing(1_000_000))).await.unwrap().ended, Ended::Finished);

    let many = "import os; os.mkdir('d')\nfor n in range(1001): open(f'd/{n}', 'w').close()";
    let (done, files) = run(&code, "py", many).await;
    assert_eq!(
        (done.ended, files.len(), files.contains_key("d/0")),
        (Ended::OutputCut, 1000, true)
    );
}

#[tokio::test]
async fn a_virtual_environment_below_the_working_directory_is_not_among_the_files() {
    // The default name begins with a dot, which would hide the files anyway.
    let venv = tempfile::Builder::new().prefix("venv").tempdir_in("/tmp").unwrap();
    let mut create = std::process::Command::new("/usr/bin/python3");
    assert!(
        create
            .args(["-m", "venv", "--without-pip"])
            .arg(venv.path().join("v"))
            .status()
            .unwrap()
            .success()
    );
    let code = start(|options| options.python = Some(venv.path().join("v/bin/python"))).await;
    let (done, files) = run(&code, "py", "open('own', 'w')").await;
    assert_eq!((done.ended, files), (Ended::Finished, [("own".into(), vec![])].into()));
}

#[tokio::test]
async fn a_path_outside_the_working_directory_is_never_returned() {
    let code = start(|_| {}).await;
    for path in ["../a", "/a", "a/../../b"] {
        let frame = format!(r#"{{"File": "{path}"}}"#);
        let text =
            format!("import os; os.write(3, bytes([{}, 0, 0, 0]) + b'{frame}')", frame.len());
        let (done, files) = run(&code, "py", &text).await;
        assert_eq!((done.ended, files), (Ended::OutputCut, Files::new()));
    }
}

#[tokio::test]
async fn an_exit_that_skips_the_collection_of_files_is_reported() {
    let (done, _) = run(&start(|_| {}).await, "py", "import os; os._exit(0)").await;
    assert!(done.stderr.contains("before its files were collected"), "{done:?}");
}

#[tokio::test]
async fn shown_and_saved_charts_are_files_of_the_run() {
    // The host decides, because a fault of the isolation could hide the package from a run.
    let mut python = std::process::Command::new("/usr/bin/python3");
    let import = python.args(["-I", "-c", "import matplotlib"]).output().unwrap();
    if !import.status.success() && std::env::var_os("TEST_TEMPLATES").is_none() {
        return umbel_testkit::skip("templates", "apt-get install python3-matplotlib");
    }
    let code = start(|options| options.limits.memory_bytes = 1 << 30).await;
    let text = "import matplotlib.pyplot as plt, numpy
plt.plot([1, 2]); plt.savefig('chart-1.png'); plt.show(); plt.show()
plt.bar([1], [2]); plt.show(); return_val(numpy.int64(3))";
    let (done, files) = run(&code, "py", text).await;
    assert_eq!(
        Vec::from_iter(files.keys()),
        ["chart-1.png", "chart-2.png", "chart-3.png"],
        "{done:?}"
    );
    let [saved, shown, other] = [1, 2, 3].map(|number| &files[&format!("chart-{number}.png")]);
    assert!(saved.starts_with(b"\x89PNG") && saved == shown && shown != other);
    assert_eq!(done.ret_val.as_deref(), Some("3"));
}
