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
    /// A comment that begins with the word "down".
    LikelyDown,
    /// A comment with the word "up", which can also be an ordinary one.
    MaybeUp,
    /// Two words that end with "down". They are doubtful only after an "up".
    MaybeDown,
    /// The tool replaces variables in the following part.
    Variables,
}

impl Marker {
    pub(super) fn read(comment: &str) -> Option<Self> {
        let text = comment.trim().strip_prefix("--")?.to_ascii_lowercase();
        let words: Vec<_> = text.trim_matches(['-', '=', ' ']).split_whitespace().collect();
        let is =
            |word: &str, wanted| word.trim_matches(|it: char| it.is_ascii_punctuation()) == wanted;
        Some(match words[..] {
            // dbmate, Play, goose, sql-migrate and node-pg-migrate.
            ["migrate:up" | "!ups", ..]
            | ["+goose" | "+migrate", "up", ..]
            | ["up", "migration"] => Self::Up,
            ["migrate:down" | "!downs", ..] | ["+goose" | "+migrate", "down", ..] => Self::Down,
            // MyBatis and tern.
            ["//@undo", ..] | ["create", "above", "/", "drop", "below"] => Self::Down,
            ["down", "migration"] => Self::DownAfterUp,
            ["+goose", "envsub", "on"] => Self::Variables,
            [first, ..] if is(first, "down") => Self::LikelyDown,
            // As `-- 1 up` and `-- 1 down` of Mojo::Pg.
            [word, ..] | [_, word] if is(word, "up") => Self::MaybeUp,
            [_, second] if is(second, "down") => Self::MaybeDown,
            _ => return None,
        })
    }
}
