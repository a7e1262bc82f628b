//! The comments by which other migration tools divide a file.

/// A comment that another tool gives a meaning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Marker {
    /// The following part is the migration.
    Up,
    /// The following part undoes the migration.
    Down,
    /// A heading that means [`Self::Down`] after [`Self::Up`].
    DownAfterUp,
    /// Any other heading "down".
    LikelyDown,
    /// A heading "up", which can also be an ordinary comment.
    MaybeUp,
    /// A number and "down". They are doubtful only after an "up".
    MaybeDown,
    /// The tool replaces variables in the following part.
    Variables,
}

impl Marker {
    pub(super) fn read(comment: &str) -> Option<Self> {
        let text = comment.trim().strip_prefix("--")?.to_ascii_lowercase();
        let words: Vec<_> = text.trim_matches(['-', '=', ' ']).split_whitespace().collect();
        let is_number = |word: &str| word.bytes().all(|it| it.is_ascii_digit());
        Some(match words[..] {
            // dbmate, Play, goose, sql-migrate, node-pg-migrate and rambler.
            ["migrate:up" | "!ups", ..]
            | ["+goose" | "+migrate", "up", ..]
            | ["up", "migration"]
            | ["rambler", "up"] => Self::Up,
            ["migrate:down" | "!downs", ..]
            | ["+goose" | "+migrate", "down", ..]
            | ["rambler", "down"] => Self::Down,
            // MyBatis and tern.
            ["//@undo", ..] | ["create", "above", "/", "drop", "below"] => Self::Down,
            ["down", "migration"] => Self::DownAfterUp,
            ["+goose", "envsub", "on"] => Self::Variables,
            // Mojo::Pg.
            [number, "up", ..] if is_number(number) => Self::MaybeUp,
            [number, "down", ..] if is_number(number) => Self::MaybeDown,
            _ if is_heading(&words, "up") => Self::MaybeUp,
            _ if is_heading(&words, "down") => Self::LikelyDown,
            _ => return None,
        })
    }
}

/// Returns whether a comment begins with `title` as a heading does, and not as a sentence such as "down to the cent".
fn is_heading(words: &[&str], title: &str) -> bool {
    let is_sign = |it: char| it.is_ascii_punctuation();
    let [first, rest @ ..] = words else { return false };
    let ends_title = |next: &&str| next.starts_with(is_sign) || next.starts_with("migration");
    first.trim_matches(is_sign) == title
        && (first.ends_with(is_sign) || rest.first().is_none_or(ends_title))
}
