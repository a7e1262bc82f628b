//! The check that the tools of a template run in its sandbox.

use std::time::Duration;

use crate::sandboxes::{Command, Done, Exit, SandboxError, SandboxRef};

/// The tools that reserve far more address space than they use.
pub(crate) const NEED_A_CGROUP: [&str; 4] = ["node", "java", "chromium", "playwright"];

/// The status of a program that is not installed.
const ABSENT: Exit = Exit::Code(127);
/// The time for the trial of a known tool, and for that of another one, which may never end.
const KNOWN_WITHIN: Duration = Duration::from_secs(50);
const OTHER_WITHIN: Duration = Duration::from_secs(10);

const IMPORT: &str = "import sys, importlib.util as u; name = sys.argv[1]
__import__(name) if '.' not in name and u.find_spec(name) else sys.exit(127)";

/// The command that opens an empty page, without a network.
const BROWSE: &str = "chromium --headless --no-sandbox --disable-gpu --no-proxy-server \
    --no-first-run --disable-background-networking --disable-component-update \
    --dump-dom about:blank";
const BROWSE_WITHIN: Duration = Duration::from_secs(180);

/// Returns the command that must succeed for a known tool.
fn trial(tool: &str) -> Option<Vec<&str>> {
    Some(match tool {
        "python3" | "pip" | "git" | "chromium" | "chromedriver" => vec![tool, "--version"],
        "java" | "javac" => vec![tool, "-version"],
        "node" => vec![tool, "-e", "0"],
        "jupyter" => vec![tool, "--paths"],
        _ => return None,
    })
}

/// Runs each tool inside the sandbox, which does not see all that the host has.
pub(crate) async fn check<F: Future<Output = Result<Done, SandboxError>>>(
    tools: &[String],
    run: impl Fn(Command) -> F,
) -> Result<(), SandboxError> {
    let (mut missing, mut faults) = (Vec::new(), Vec::new());
    for tool in tools {
        match try_tool(tool, &run).await? {
            None => {}
            Some(done) if done.exit == ABSENT => missing.push(tool.as_str()),
            Some(done) => faults.push(format!("cannot run {tool} ({}): repair it", reason(&done))),
        }
    }
    if !missing.is_empty() {
        let (names, commands) = (missing.join(", "), installation(&missing));
        faults.insert(0, format!("lacks {names}: install them below /usr ({commands})"));
    }
    if faults.is_empty() {
        return Ok(());
    }
    let faults = faults.join("; it ");
    Err(SandboxError::Unsupported(format!("the sandbox {faults}, or set Tools::Wanted")))
}

/// Returns the lacks that prevent only one use of the tools, and so fail no start.
pub(crate) async fn warnings<F: Future<Output = Result<Done, SandboxError>>>(
    tools: &[String],
    run: impl Fn(Command) -> F,
) -> Result<Vec<SandboxError>, SandboxError> {
    let has = |name| tools.iter().any(|tool| tool == name);
    let mut warnings = Vec::new();
    if has("jupyter") {
        let socket = Command::new(["python3", "-c", "import socket; socket.socket()"]);
        let done = run(socket.timeout(KNOWN_WITHIN)).await?;
        if done.exit != Exit::Code(0) {
            warnings.push(SandboxError::Unsupported(format!(
                "jupyter cannot start a kernel without sockets ({}): use isolation with namespaces",
                reason(&done)
            )));
        }
    }
    if has("selenium")
        && has("chromium")
        && let Some(done) = try_tool("chromedriver", &run).await?
    {
        warnings.push(SandboxError::Unsupported(format!(
            "selenium cannot control chromium ({}): {}",
            reason(&done),
            installation(&["chromedriver"])
        )));
    }
    Ok(warnings)
}

/// Opens a page, if a browser is among the tools. This takes too long for the start of a sandbox.
pub(crate) async fn check_browser(
    tools: &[String],
    sandbox: &SandboxRef,
) -> Result<(), SandboxError> {
    if !tools.iter().any(|tool| tool == "chromium") {
        return Ok(());
    }
    let done = sandbox.run(Command::new(BROWSE.split(' ')).timeout(BROWSE_WITHIN)).await?;
    if done.exit == Exit::Code(0) {
        return Ok(());
    }
    Err(SandboxError::Unsupported(format!(
        "chromium cannot open a page: {}; give it 512 processes and 1 GiB or more",
        reason(&done)
    )))
}

/// Returns the command that has failed, if there is one.
async fn try_tool<F: Future<Output = Result<Done, SandboxError>>>(
    tool: &str,
    run: &impl Fn(Command) -> F,
) -> Result<Option<Done>, SandboxError> {
    if let Some(trial) = trial(tool) {
        let done = run(Command::new(trial).timeout(KNOWN_WITHIN)).await?;
        return Ok((done.exit != Exit::Code(0)).then_some(done));
    }
    let program = run(Command::new([tool, "--version"]).timeout(OTHER_WITHIN)).await?;
    if program.exit != ABSENT {
        // The program may not know this flag, so only a crash or a refusal to start counts.
        let has_failed =
            matches!(program.exit, Exit::Code(126) | Exit::Signal(_) | Exit::OutOfMemory { .. });
        return Ok(has_failed.then_some(program));
    }
    let module = run(Command::new(["python3", "-c", IMPORT, tool]).timeout(OTHER_WITHIN)).await?;
    Ok((!matches!(module.exit, Exit::Code(0) | Exit::TimedOut)).then_some(module))
}

fn reason(done: &Done) -> String {
    let last = done.stderr.lines().rfind(|line| !line.trim().is_empty());
    let said = last.map(|line| format!("{line:.200}, and ")).unwrap_or_default();
    format!("{said}it ended with {:?}", done.exit)
}

/// Returns the commands that install tools on Debian.
fn installation(tools: &[&str]) -> String {
    let packages = tools.iter().map(|tool| match *tool {
        "node" => " nodejs".into(),
        "java" | "javac" => " default-jdk-headless".into(),
        "chromedriver" => " chromium-driver".into(),
        "jupyter" => " jupyter-client python3-ipykernel".into(),
        "pandas" => " python3-pandas python3-matplotlib".into(),
        "playwright" => " python3-pip".into(),
        "selenium" => " python3-selenium chromium-driver".into(),
        "pip" | "matplotlib" | "numpy" => format!(" python3-{tool}"),
        _ => format!(" {tool}"),
    });
    let pip = match tools.contains(&"playwright") {
        true => "; /usr/bin/pip install --break-system-packages playwright",
        false => "",
    };
    format!("apt-get install{}{pip}", packages.collect::<String>())
}
