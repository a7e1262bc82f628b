//! The cost of the observer: `cargo bench -p umbel-cli --bench observer [-- PART…]`.
//!
//! The parts are `tell`, `idle`, `ask` and `status`. Nodes run on one thread, whose
//! processor time is measured, so that other work on the machine matters little.

#[cfg(target_os = "linux")]
mod cost;
#[cfg(target_os = "linux")]
mod status;

#[cfg(target_os = "linux")]
fn main() {
    let wanted: Vec<_> = std::env::args().skip(1).filter(|it| !it.starts_with('-')).collect();
    let parts: [(&str, fn()); 4] = [
        ("tell", cost::tell),
        ("idle", cost::idle),
        ("ask", cost::ask),
        ("status", status::status),
    ];
    parts
        .iter()
        .filter(|(name, _)| wanted.is_empty() || wanted.iter().any(|it| it == name))
        .for_each(|(_, part)| part());
}

#[cfg(not(target_os = "linux"))]
fn main() {
    eprintln!("this benchmark needs Linux");
}
