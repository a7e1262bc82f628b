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
    /// That heading with further words, which can also be an ordinary comment.
    LikelyDown,
    /// The single word "up", which can also be an ordinary comment.
    MaybeUp,
    /// The single word "down".
    MaybeDown,
    /// The tool replaces variables in the following part.
    Variables,
}

impl Marker {
    pub(super) fn read(comment: &str) -> Option<Self> {
        let text = comment.trim().strip_prefix("--")?.to_ascii_lowercase();
        let words: Vec<_> = text.trim_matches(['-', '=', ' ']).split_whitespace().collect();
        Some(match words[..] {
            // dbmate, Play, goose, sql-migrate and node-pg-migrate.
            ["migrate:up" | "!ups", ..]
            | ["+goose" | "+migrate", "up", ..]
            | ["up", "migration"] => Self::Up,
            ["migrate:down" | "!downs", ..] | ["+goose" | "+migrate", "down", ..] => Self::Down,
            // MyBatis and tern.
            ["//@undo", ..] | ["create", "above", "/", "drop", "below"] => Self::Down,
            ["down", "migration"] => Self::DownAfterUp,
            ["up", second, ..] if second.starts_with("migration") => Self::MaybeUp,
            ["down", second, ..] if second.starts_with("migration") => Self::LikelyDown,
            ["+goose", "envsub", "on"] => Self::Variables,
            [word] => match word.trim_matches(|it: char| it.is_ascii_punctuation()) {
                "up" => Self::MaybeUp,
                "down" => Self::MaybeDown,
                _ => return None,
            },
            _ => return None,
        })
    }
}
