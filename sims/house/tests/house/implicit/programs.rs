//! The modules of the published programs, which [`Modules::read`] leaves out.

use std::path::Path;

use syn::Item;
use toml::Table;

use crate::modules::{Modules, has};
use crate::{files, root};

/// Adds each `src/main.rs` as the module `main` of its package.
pub(super) fn add_to(modules: &mut Modules) {
    for (place, text) in files(&root(), &["Cargo.toml"]) {
        let manifest: Table = text.parse().expect("a manifest is TOML");
        let Some(package) = manifest.get("package") else { continue };
        let sources = root().join(place).with_file_name("src");
        let program = sources.join("main.rs");
        if package.get("publish").is_none() && program.exists() {
            let name = package["name"].as_str().expect("a name is text").replace('-', "_");
            add_file(modules, &format!("{name}::main"), &program, &sources);
        }
    }
}

fn add_file(modules: &mut Modules, path: &str, file: &Path, folder: &Path) {
    let text = std::fs::read_to_string(file).expect("a module has a file");
    for item in syn::parse_file(&text).expect("the text is Rust").items {
        match item {
            Item::Mod(it) if has(&it.attrs, "cfg", "test") => {}
            Item::Mod(it) if it.content.is_none() => {
                let path = format!("{path}::{}", it.ident);
                let folder = folder.join(it.ident.to_string());
                add_file(modules, &path, &folder.with_extension("rs"), &folder);
            }
            _ => modules.0.entry(path.to_owned()).or_default().items.push(item),
        }
    }
}
