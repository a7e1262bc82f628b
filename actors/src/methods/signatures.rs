//! The test that an interface still fits its earlier versions.
//!
//! A `record` has the shapes of all methods, which [`trace`] finds, and `text` is its file. `review` compares
//! two records, and `difference` two shapes.

mod difference;
pub(crate) mod record;
pub(crate) mod review;
pub(crate) mod text;

use std::io::ErrorKind;
use std::path::Path;
use std::{env, fs};

use self::record::Record;
use self::review::Review;
use crate::methods::Remote;
use crate::shapes::{shape, trace};

const VARIABLE: &str = "UMBEL_SIGNATURES";

/// Checks that nodes with this version of the interface `A` can work with nodes of its earlier versions.
///
/// `file` has the signatures of those versions, and belongs in your repository. A relative path starts at
/// the working directory, which for `cargo test` is the folder of the package. For a trait, `A` is its handle.
///
/// ```no_run
/// struct Account(i64);
///
/// #[umbel::actor(remote)]
/// impl Account {
///     pub fn balance(&self) -> i64 {
///         self.0
///     }
/// }
///
/// // In a test:
/// umbel::methods::assert_compatible::<Account>("tests/account.signatures");
/// ```
///
/// The function compares the structure that `Deserialize` reads, down to the fields and variants of nested
/// types. It writes the file only if the environment variable `UMBEL_SIGNATURES` is set:
///
/// * `update` creates the file, or records safe changes, such as a new method.
/// * `accept:Account::withdraw,Account::audit` also records the breaking changes of these methods.
///
/// It cannot see a change of meaning, or the fields of `T` in a `Reply<T>` within another type.
/// The file shows `?` for any other part that it cannot see.
///
/// # Panics
/// Panics after a breaking change, and if the file is missing, unreadable or lacks a safe change. Also
/// panics after writing the file, so that a run never passes with a file that is not in the repository.
#[track_caller]
pub fn assert_compatible<A: Remote>(file: impl AsRef<Path>) {
    let setting = env::var_os(VARIABLE).unwrap_or_default();
    if let Err(why) = check(&Record::of::<A>(), file.as_ref(), &setting.to_string_lossy()) {
        panic!("{why}");
    }
}

/// Compares `current` with the file. `setting` is the value of the environment variable.
pub fn check(current: &Record, file: &Path, setting: &str) -> Result<(), String> {
    let (accepted, name) = (accepted(setting)?, file.display());
    let unreadable = |why: String| format!("cannot read {name}: {why}");
    let review = match fs::read_to_string(file) {
        Ok(text) => {
            let recorded = text::parse(&text).map_err(unreadable)?;
            Review::of(&recorded, current, accepted.as_deref().unwrap_or_default())
        }
        Err(why) if why.kind() == ErrorKind::NotFound => Review::first(current),
        Err(why) => return Err(unreadable(why.to_string())),
    };
    if !review.breaks.is_empty() {
        let mut subjects: Vec<_> = review.breaks.iter().map(|(subject, _)| &**subject).collect();
        subjects.dedup();
        subjects.extend(accepted.unwrap_or_default());
        return Err(format!(
            "this version cannot run beside those in {name}:\n{}\n\
             if no node of those versions will meet this one, run the test with {VARIABLE}=accept:{}",
            list(review.breaks.iter().map(|(subject, why)| format!("{subject}: {why}"))),
            subjects.join(","),
        ));
    }
    if review.updates.is_empty() {
        return Ok(());
    }
    let updates = list(review.updates);
    if accepted.is_none() {
        return Err(format!(
            "{name} is not up to date:\n{updates}\n\
             run the test with {VARIABLE}=update, and commit the file"
        ));
    }
    file.parent()
        .map_or(Ok(()), fs::create_dir_all)
        .and_then(|()| fs::write(file, review.next.to_string()))
        .map_err(|why| format!("cannot write {name}: {why}"))?;
    Err(format!("{name} was written:\n{updates}\ncommit the file, and run the test again"))
}

/// Returns the subjects whose breaking changes are accepted, or `None` if the file must stay as it is.
fn accepted(setting: &str) -> Result<Option<Vec<&str>>, String> {
    match (setting, setting.strip_prefix("accept:")) {
        ("", _) => Ok(None),
        ("update", _) => Ok(Some(Vec::new())),
        (_, Some(subjects)) => Ok(Some(subjects.split(',').map(str::trim).collect())),
        _ => {
            Err(format!("{VARIABLE} is `{setting}`: set it to `update` or `accept:Actor::method`"))
        }
    }
}

fn list(items: impl IntoIterator<Item = String>) -> String {
    items.into_iter().map(|item| format!("\n* {}\n", item.replace('\n', "\n  "))).collect()
}
