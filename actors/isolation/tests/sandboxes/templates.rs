//! The built-in templates at their jobs, with the real tools, and the check of those tools.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::{fs, thread};

use umbel_isolation::sandboxes::{
    Create, Isolation, Level, SandboxError, SandboxRef, Template, Tools,
};

use crate::support::{Place, has_tools_or_skips, shell};

/// Serves the files of a directory until the tests end, and returns the port.
fn serve(directory: &Path) -> u16 {
    let (listener, directory) = (TcpListener::bind("127.0.0.1:0").unwrap(), directory.to_owned());
    let port = listener.local_addr().unwrap().port();
    let answer = move |mut socket: std::net::TcpStream| {
        let lines = BufReader::new(&socket).lines().map_while(Result::ok);
        let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
        let path = head.first()?.split([' ', '?']).nth(1)?.trim_start_matches('/');
        let kind = if path.ends_with(".html") { "text/html" } else { "text/plain" };
        let body = fs::read(directory.join(path));
        let status = if body.is_ok() { "200 OK" } else { "404 Not Found" };
        let head = format!("HTTP/1.0 {status}\r\nContent-Type: {kind}\r\n\r\n");
        socket.write_all(&[head.into_bytes(), body.unwrap_or_default()].concat()).ok()
    };
    thread::spawn(move || {
        for socket in listener.incoming().flatten() {
            let answer = answer.clone();
            thread::spawn(move || answer(socket));
        }
    });
    port
}

/// Runs a script on the host, in a new directory.
fn prepare(script: &str) -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    let mut shell = std::process::Command::new("sh");
    let output = shell.args(["-ec", script]).current_dir(&directory).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    directory
}

/// Returns a sandbox of a built-in template, or reports a skip.
async fn built_in(name: &str, level: Level, server: Option<u16>) -> Option<SandboxRef> {
    let place = Place::at(level, |_| {}).await.filter(Place::has_namespaces_or_skips)?;
    let template = place.sandboxes.templates().get(name).unwrap();
    let tools = Vec::from_iter(template.tools.iter().map(String::as_str));
    if !has_tools_or_skips(&tools) || (tools.contains(&"chromium") && !place.has_cgroup_or_skips())
    {
        return None;
    }
    let allow = |create: Create, port| create.allow(format!("127.0.0.1:{port}"));
    let create = server.into_iter().fold(Create::new("ada").template(name).level(level), allow);
    Some(place.sandboxes.create(create).await.unwrap())
}

#[tokio::test]
async fn basic_agent_installs_a_package_and_uses_it() {
    let index = prepare(
        r#"mkdir tea-1.dist-info
        echo 'def main(): print("tea")' >tea.py
        cd tea-1.dist-info
        printf 'Metadata-Version: 2.1\nName: tea\nVersion: 1\n' >METADATA
        printf 'Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n' >WHEEL
        printf '[console_scripts]\ntea = tea:main\n' >entry_points.txt
        touch RECORD
        cd ..
        /usr/bin/python3 -m zipfile -c tea-1-py3-none-any.whl tea.py tea-1.dist-info
        echo '<!DOCTYPE html><a href="tea-1-py3-none-any.whl">tea</a>' >index.html"#,
    );
    let port = serve(index.path());
    let Some(sandbox) = built_in("basic-agent", Level::Process, Some(port)).await else { return };
    let script = format!(
        "pip install -q --no-index --find-links http://localhost:{port}/index.html tea
        tea; python3 -c 'import tea; tea.main()'"
    );
    assert_eq!(shell(&sandbox, &script).await, "tea\ntea");
}

#[tokio::test]
async fn code_executor_clones_lists_and_runs_python_and_node() {
    let repository = prepare(
        "git init -q
        echo 'import multiprocessing as m; print(m.Pool(2).map(abs, [-1, -2]))' >a.py
        echo 'console.log(require(`fs`).statSync(`a.py`).isFile())' >b.js
        git add .
        git -c user.name=Ada -c user.email=ada@example.org -c commit.gpgsign=false commit -qm first
        git update-server-info",
    );
    let port = serve(repository.path());
    let Some(sandbox) = built_in("code-executor", Level::Container, Some(port)).await else {
        return;
    };
    let script = format!(
        "git clone -q http://localhost:{port}/.git work; cd work
        ls -l | grep -c '^-rw-r--r-- 1 sandbox'; python3 a.py; node b.js"
    );
    assert_eq!(shell(&sandbox, &script).await, "2\n[1, 2]\ntrue");
}

#[tokio::test]
async fn data_analyst_draws_a_chart_from_a_csv_file_in_a_jupyter_kernel() {
    if !has_tools_or_skips(&["ipykernel", "matplotlib"]) {
        return;
    }
    let Some(sandbox) = built_in("data-analyst", Level::Process, None).await else { return };
    let script = r#"printf 'day,cups\n1,3\n2,5\n' >tea.csv
cat >chart.py <<END
import pandas
table = pandas.read_csv("tea.csv")
table.plot.bar(x="day", color="red").figure.savefig("chart.png")
from matplotlib.image import imread
print(table.cups.sum(), (imread("chart.png") == (1, 0, 0, 1)).all(axis=2).mean() > 0.1)
END
# This is `jupyter run`, which has no option to wait for more than 10 s.
python3 -c 'from jupyter_client import runapp as r; r.OUTPUT_TIMEOUT = None; r.main()' chart.py"#;
    assert!(shell(&sandbox, script).await.starts_with("8 True"));
}

/// Runs Python in `web-navigator`, which must print the title that the page at `url` computes.
async fn browse(level: Level, code: &str) {
    let site = prepare("echo '<script>document.title = 6 * 7</script>' >page.html");
    let port = serve(site.path());
    let Some(sandbox) = built_in("web-navigator", level, Some(port)).await else { return };
    let script = format!(
        "python3 - <<END
from shutil import which
url = 'http://localhost:{port}/page.html'
flags = ['--no-proxy-server', '--disable-gpu', '--disable-background-networking']
{code}
END"
    );
    assert_eq!(shell(&sandbox, &script).await, "42");
}

#[tokio::test]
async fn web_navigator_opens_a_page_on_a_local_server_with_playwright() {
    let code = "from playwright.sync_api import sync_playwright
with sync_playwright() as playwright:
    page = playwright.chromium.launch(executable_path=which('chromium'), args=flags, timeout=0).new_page()
    page.goto(url, timeout=0)
    print(page.title())";
    browse(Level::Container, code).await;
}

#[tokio::test]
async fn web_navigator_opens_a_page_on_a_local_server_with_selenium() {
    let code = "from selenium.webdriver import Chrome, ChromeOptions
from selenium.webdriver.chrome.service import Service
options = ChromeOptions()
for flag in flags + ['--headless', '--no-sandbox']: options.add_argument(flag)
with Chrome(options=options, service=Service(which('chromedriver'))) as driver:
    driver.get(url)
    print(driver.title)";
    if has_tools_or_skips(&["chromedriver"]) {
        browse(Level::Process, code).await;
    }
}

#[tokio::test]
async fn with_reduced_isolation_data_analyst_runs_pandas() {
    if !has_tools_or_skips(&["jupyter", "pandas"]) {
        return;
    }
    let place = Place::new(|options| options.host.isolation = Isolation::Reduced).await;
    let script = "exec python3 -c 'import pandas; print(pandas.Series([3, 5]).sum())'";
    assert_eq!(shell(&place.create("data-analyst").await, script).await, "8");
}

/// Starts a built-in template with stand-ins for its tools. Returns the check of the host.
async fn start_with_stand_ins(place: &Place, name: &str, tools: &[&str]) -> String {
    let directory = tempfile::tempdir_in("/var/tmp").unwrap();
    fs::set_permissions(&directory, fs::Permissions::from_mode(0o755)).unwrap();
    symlink("/usr/bin/python3", directory.path().join("python3")).unwrap();
    for tool in tools {
        symlink("/bin/true", directory.path().join(tool)).unwrap();
    }
    let templates = place.sandboxes.templates();
    let mut template = templates.get(name).unwrap();
    template.isolation = Level::Process;
    template.readable.push(directory.path().into());
    template.env.insert("PATH".into(), directory.path().display().to_string());
    templates.register(name, template).unwrap();
    // The check would take seconds for the real tools of the other templates.
    for other in templates.all().into_keys().filter(|other| other != name && other != "small") {
        place.register(&other, "");
    }
    place.create(name).await;
    place.sandboxes.check_host().await.to_string()
}

#[tokio::test]
async fn without_chromedriver_web_navigator_starts_and_the_check_names_the_lack() {
    let place = Place::new(|_| {}).await;
    if place.has_cgroup_or_skips() {
        let tools = ["playwright", "selenium", "chromium"];
        let check = start_with_stand_ins(&place, "web-navigator", &tools).await;
        assert!(check.contains("apt-get install chromium-driver"), "{check}");
    }
}

#[tokio::test]
async fn without_sockets_data_analyst_starts_and_the_check_names_the_lack() {
    let place = Place::new(|options| options.host.isolation = Isolation::Reduced).await;
    let check = start_with_stand_ins(&place, "data-analyst", &["jupyter", "pandas", "numpy"]).await;
    assert!(check.contains("template data-analyst: jupyter cannot start a kernel"), "{check}");
}

#[tokio::test]
async fn a_built_in_template_can_be_replaced_once() {
    let place = Place::new(|_| {}).await;
    place.register("basic-agent", "env.DRINK = 'tea'");
    assert_eq!(shell(&place.create("basic-agent").await, "echo $DRINK").await, "tea");
    let again = place.sandboxes.templates().register("basic-agent", Template::default());
    assert_eq!(again, Err(SandboxError::NameTaken("basic-agent".into())));
}

#[tokio::test]
async fn a_tool_that_is_installed_but_cannot_run_fails_the_start() {
    let tools = tempfile::tempdir_in("/var/tmp").unwrap();
    fs::set_permissions(&tools, fs::Permissions::from_mode(0o755)).unwrap();
    for (name, text) in [
        ("git", "#!/bin/sh\necho no settings >&2; exit 2"),
        ("crashing", "#!/bin/sh\nkill -SEGV $$"),
        ("without-version", "#!/bin/sh\nexit 2"),
        ("unusable.py", "raise OSError('no data')"),
    ] {
        fs::write(tools.path().join(name), text).unwrap();
        fs::set_permissions(tools.path().join(name), fs::Permissions::from_mode(0o755)).unwrap();
    }
    let place = Place::new(|options| options.host.isolation = Isolation::Reduced).await;
    let path = tools.path().display();
    place.register(
        "broken",
        &format!(
            "tools = ['git', 'crashing', 'without-version', 'unusable']
            readable = ['{path}']
            env = {{ PATH = '{path}:/usr/bin', PYTHONPATH = '{path}' }}"
        ),
    );
    let error = place.sandboxes.acquire("broken", "ada").await.unwrap_err().to_string();
    for part in ["git (no settings", "crashing (", "unusable (OSError: no data"] {
        assert!(error.contains(&format!("cannot run {part}")), "{error}");
    }
    assert!(!error.contains("without-version"), "{error}");
}

#[tokio::test]
async fn the_check_of_a_host_names_each_lack_with_its_remedy_and_leaves_no_sandbox() {
    let place = Place::new(|options| {
        (options.host.isolation, options.tools) = (Isolation::Reduced, Tools::Wanted)
    })
    .await;
    place.register("basic-agent", "tools = ['sh']");
    place.register("data-analyst", "isolation = 'vm'\ntools = ['no-such-tool']");
    let check = place.sandboxes.check_host().await;
    let text = check.to_string();
    for line in [
        "level process: ready (Landlock",
        "level container needs namespaces: run as root",
        "template basic-agent: ready\n",
        "template data-analyst: level vm needs namespaces",
        "the sandbox lacks no-such-tool: install them below /usr (apt-get install no-such-tool)",
        "only a cgroup can limit the memory of playwright",
    ] {
        assert!(text.contains(line), "{text}");
    }
    assert!(!check.is_complete() && place.sandboxes.list().is_empty());
}
