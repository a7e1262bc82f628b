//! The check that a sandbox has the tools of its template.

use crate::instance::Instance;
use crate::{Command, Exit, SandboxError};

/// Each search prints those of its arguments that it does not find.
const SEARCHES: [&[&str]; 2] = [
    &["/bin/sh", "-c", r#"for tool; do command -v "$tool" >/dev/null || echo "$tool"; done"#, "sh"],
    &[
        "python3",
        "-c",
        "import sys, importlib.util as u; print(*(t for t in sys.argv[1:] if '.' in t or not u.find_spec(t)))",
    ],
];

/// The tools that reserve far more address space than they use.
pub(crate) const NEED_A_CGROUP: [&str; 4] = ["node", "java", "chromium", "playwright"];

/// Looks for the tools inside the sandbox, which does not see all that the host has.
pub(crate) async fn check(instance: &Instance, tools: &[String]) -> Result<(), SandboxError> {
    let mut missing: Vec<_> = tools.iter().map(String::as_str).collect();
    for search in SEARCHES {
        if !missing.is_empty() {
            let done = instance.run(Command::new([search, &missing].concat()), None).await?;
            missing.retain(|tool| {
                done.exit != Exit::Code(0)
                    || done.stdout.split_whitespace().any(|word| word == *tool)
            });
        }
    }
    if missing.is_empty() {
        return Ok(());
    }
    Err(SandboxError::Unsupported(format!(
        "the sandbox lacks {}: install them below /usr ({}), or set Tools::Wanted",
        missing.join(", "),
        installation(&missing)
    )))
}

fn installation(tools: &[&str]) -> String {
    let packages = tools.iter().map(|tool| match *tool {
        "node" => " nodejs".into(),
        "playwright" => String::new(),
        "pip" | "pandas" | "numpy" | "selenium" => format!(" python3-{tool}"),
        _ => format!(" {tool}"),
    });
    let packages: String = packages.collect();
    let apt = (!packages.is_empty()).then(|| format!("apt-get install{packages}"));
    let pip = tools.contains(&"playwright").then(|| "pip install playwright".into());
    apt.into_iter().chain(pip).collect::<Vec<_>>().join("; ")
}
