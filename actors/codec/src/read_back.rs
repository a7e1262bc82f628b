//! The check of a value by its *copy*: the result of decoding it as its own type, and encoding it again.

use serde::Serialize;
use serde::de::DeserializeOwned;
use umbel_supervision::__private::contained;

use super::choice::{Encoding, Named, Write, encode_message};
use super::comparison::{self, Comparison, transcript};
use super::encoder::Encoder;
use super::fault::Fault;
use super::form::{Decoded, ESCAPE, MARK, Reader, Trial, after_mark};
use super::input::Input;
use super::output::{Output, Style};
use super::sites::{Known, Sites};
use super::{EncodeError, Limits, pass};

/// The style in which the copies from two encodings are compared.
const PACKED: Style = Style { packs_bytes: true, ..Style::PLAIN };

const WITH_SKIPPED: Style = Style { shows_skipped: true, ..Style::PLAIN };

const KEY_NEEDS_NAMES: &str = "its key would not be read as it was written; put a variant with serde's `skip` \
    last, and use no `tag`, `untagged` or `flatten` in a key";

/// Fails unless a key arrives by position. It uses the spare room of `buffer`.
pub(super) fn check_key<K: Serialize + DeserializeOwned>(
    key: &K,
    buffer: &mut Vec<u8>,
) -> Result<(), EncodeError> {
    if pass::is_trial() {
        return Ok(());
    }
    let start = buffer.len();
    encode_message(key, buffer, usize::MAX)?;
    let has_names = Reader::of_message::<K>().named(&buffer[start..], Limits::default()).is_some();
    buffer.truncate(start);
    if has_names { Err(EncodeError::Unencodable(KEY_NEEDS_NAMES.into())) } else { Ok(()) }
}

/// Fails if a value would be damaged in `named`, which [`encode_with_names`](super::encode_with_names) has written.
pub fn check_names<T: Serialize + DeserializeOwned>(
    value: &T,
    named: &[u8],
) -> Result<(), EncodeError> {
    let reader = Some(Reader::of_message::<T>());
    let encoding = Encoding { write: &|_, to| value.serialize(to), reader, bytes_max: usize::MAX };
    encoding.copy(named, Style::default()).map_or(Ok(()), |copy| encoding.check(named, &copy.bytes))
}

/// Fails if a message with this value would be refused as damaged. Other errors are left to its real encoding.
///
/// It has no effect on a link. A plain value with known sites is only written.
pub fn check_value<T: Serialize + DeserializeOwned>(value: &T) -> Result<(), EncodeError> {
    if pass::is_trial() {
        return Ok(());
    }
    let reader = Some(Reader::of_message::<T>());
    let encoding = Encoding { write: &|_, to| value.serialize(to), reader, bytes_max: usize::MAX };
    pass::trial(|| pass::one_message(|known| encoding.check_unless_plain(known))).unwrap_or(Ok(()))
}

/// Describes the damage to a value that is sent as `json`. It has no effect on a link.
///
/// The receiver decides on a value that `read` rejects, because its version of the type may differ.
pub fn damage_in_json<T: Serialize>(
    value: &T,
    json: &str,
    read: fn(&str) -> Option<T>,
    write: fn(&T) -> Option<String>,
) -> Option<String> {
    if pass::is_trial() {
        return None;
    }
    // A copy is dropped outside these trials, so a message that its `Drop` sends is a real one.
    let read = |json: &str| pass::trial(|| read(json))?;
    let write = |value: &T| pass::trial(|| write(value))?;
    contained::run(|| {
        let copy = read(json)?;
        let copier = |json: &str| read(json).and_then(|it| write(&it)).ok_or_else(rejected);
        let damage = Comparison::new(json, &write(&copy)?, &copier)?.damage()?;
        // In JSON, a field that the type skips on purpose looks lost. A value with such a field passes.
        let original = transcript_of(value, Style::default())?;
        let plain = transcript_of(&copy, Style::default())?;
        let with_skipped = transcript_of(&copy, WITH_SKIPPED)?;
        let skips = comparison::missing_fields(&original, &with_skipped)
            < comparison::missing_fields(&original, &plain);
        (!skips).then_some(damage)
    })
    .ok()?
}

/// Returns whether the copy `one` has kept a part of the original that the copy `other` has changed.
pub(super) fn keeps_more<T: Serialize>(original: &T, one: &T, other: &T) -> bool {
    let text = |value| transcript_of(value, PACKED);
    let [Some(original), Some(one), Some(other)] = [original, one, other].map(text) else {
        return false;
    };
    comparison::keeps_more(&original, &one, &other)
}

impl Encoding<'_> {
    fn check_unless_plain(&self, known: &Known) -> Result<(), EncodeError> {
        let Some(reader) = self.reader else { return Ok(()) };
        let limits = Limits::default();
        let mut bytes = Vec::new();
        let mut output = Output::new(&mut bytes, self.bytes_max, &limits);
        output.sites = Sites::new(known, reader.0 as usize);
        let is_written = (self.write)(None, Encoder::new(&mut output)).is_ok();
        if is_written && (output.sites.are_known() || !self.needs_names(&output)) {
            return Ok(());
        }
        match self.read_back(1) {
            Ok((named, Some(copy))) => self.check(&named.bytes, &copy.bytes),
            _ => Ok(()),
        }
    }

    /// Tries the bytes by position, and returns whether the named form must replace them.
    #[cold]
    #[inline(never)]
    pub(super) fn needs_names(&self, output: &Output<'_>) -> bool {
        let Some(reader) = self.reader else { return false };
        let plain = output.bytes();
        let mut is_exact = false;
        let mut copy = None;
        let trial =
            reader.inspect_positions(Input::new(plain, Limits::default()), &mut |decoded| {
                is_exact = self.rewrite(decoded, |it| it.writes(plain)) == Some(true);
                if !is_exact {
                    copy = self.rewrite(decoded, |it| it.write_names(1, PACKED));
                }
            });
        // A value that needs names and is too large for them must fail, so the trial has no limit.
        let unlimited = Self { bytes_max: usize::MAX, ..*self };
        let has_passed = trial == Trial::Passed;
        let needs_names = match trial {
            Trial::NeedsNames => true,
            Trial::Passed if is_exact && !output.may_have_tag => false,
            _ => {
                let copy = copy.filter(|_| has_passed);
                contained::run(|| unlimited.is_better_with_names(plain, copy, has_passed))
                    == Ok(Some(true))
            }
        };
        if !needs_names && has_passed {
            output.sites.remember();
        }
        needs_names
    }

    /// Returns whether names restore a part of the value that `plain` does not. `by_position` is the copy of that.
    fn is_better_with_names(
        &self,
        plain: &[u8],
        by_position: Option<Named>,
        has_passed: bool,
    ) -> Option<bool> {
        // serde's buffer cannot read packed bytes, and a type that has passed uses none.
        let style = if has_passed { PACKED } else { Style::default() };
        let named = self.write_names(1, style).ok()?;
        let bare = || self.write_names(1, Style { omits_some: true, ..style }).ok();
        let by_name = self.copy(&named.bytes, style).or_else(|| self.copy(&bare()?.bytes, style));
        let by_variants = || Some(self.reader?.needs_names(plain, &named.bytes));
        let (by_position, by_name) = match (by_position, by_name) {
            (Some(by_position), Some(by_name)) => (by_position, by_name),
            (None, Some(_)) if !has_passed => return Some(true),
            _ => return by_variants(),
        };
        if by_position.bytes == by_name.bytes {
            return Some(false);
        }
        // The value was written twice. If it has changed meanwhile, only its variants can be compared.
        if !pass::with_names(|| self.writes(plain)).is_ok_and(|is_same| is_same) {
            return by_variants();
        }
        let [original, by_name, by_position] =
            [named, by_name, by_position].map(|it| text_of(&it.bytes));
        Some(comparison::keeps_more(&original?, &by_name?, &by_position?))
    }

    /// Returns the named form, and its copy if there is one. The receiver decides on a value that the type
    /// rejects, because its version of the type may differ.
    pub(super) fn read_back(
        &self,
        escapes: usize,
    ) -> Result<(Named, Option<Named>), Fault<EncodeError>> {
        let style = Style::default();
        let named = self.write_names(escapes, style)?;
        let copy = self.copy(&named.bytes, style);
        // A type that is made for JSON reads `Some(None)` only from a bare null. Others would lose the `Some`.
        if self.reader.is_some() && copy.is_none() && named.somes > 0 {
            let bare = self.write_names(escapes, Style { omits_some: true, ..style })?;
            if let Some(copy) = self.copy(&bare.bytes, style).filter(|it| it.somes == named.somes) {
                return Ok((bare, Some(copy)));
            }
        }
        Ok((named, copy))
    }

    /// Fails if the copy shows that the value would arrive damaged.
    pub(super) fn check(&self, named: &[u8], copy: &[u8]) -> Result<(), EncodeError> {
        if self.damage(named, copy, Style::default()).is_none() {
            return Ok(());
        }
        // The type knows a field that it leaves out of the copy, so it has skipped that one on purpose.
        let style = WITH_SKIPPED;
        match self.copy(named, style).and_then(|copy| self.damage(named, &copy.bytes, style)) {
            Some(damage) => Err(EncodeError::Unencodable(format!("it {damage}"))),
            None => Ok(()),
        }
    }

    fn damage(&self, named: &[u8], copy: &[u8], style: Style) -> Option<String> {
        let tokens = |bytes| after_mark(bytes, Limits::default()).map(|mut it| it.rest());
        if transcript::has_same_tokens(tokens(named)?, tokens(copy)?) {
            return None;
        }
        let copier = |text: &str| {
            let mut named = [&[ESCAPE], MARK].concat();
            transcript::restore(text, &mut named)
                .and_then(|()| text_of(&self.copy(&named, style)?.bytes))
                .ok_or_else(rejected)
        };
        Comparison::new(&text_of(named)?, &text_of(copy)?, &copier)?.damage()
    }

    /// Returns the copy of a named form, if the type reads it and the reader can write.
    fn copy(&self, named: &[u8], style: Style) -> Option<Named> {
        let mut copy = None;
        self.reader?.inspect_names(after_mark(named, Limits::default())?, &mut |decoded| {
            copy = self.rewrite(decoded, |it| it.write_names(1, style));
        })?;
        copy
    }

    /// Encodes the value that a trial has decoded.
    fn rewrite<R>(
        &self,
        decoded: Decoded<'_>,
        encode: impl FnOnce(&Encoding<'_>) -> Result<R, Fault<EncodeError>>,
    ) -> Option<R> {
        let write: Write<'_> = &|_, encoder| match decoded {
            Decoded::Message(write) => write(encoder),
            Decoded::Answer(answer) => (self.write)(Some(answer), encoder),
        };
        pass::trial(|| encode(&Encoding { write, reader: None, bytes_max: usize::MAX }).ok())?
    }

    /// Returns whether the value has these bytes by position.
    fn writes(&self, plain: &[u8]) -> Result<bool, Fault<EncodeError>> {
        let mut bytes = Vec::new();
        let limits = Limits::default();
        let mut output = Output::new(&mut bytes, plain.len(), &limits);
        (self.write)(None, Encoder::new(&mut output))?;
        Ok(output.bytes() == plain)
    }
}

fn rejected() -> String {
    "the type rejects the text".to_owned()
}

fn transcript_of<T: Serialize>(value: &T, style: Style) -> Option<String> {
    let encoding =
        Encoding { write: &|_, to| value.serialize(to), reader: None, bytes_max: usize::MAX };
    text_of(&pass::trial(|| encoding.write_names(1, style))?.ok()?.bytes)
}

fn text_of(named: &[u8]) -> Option<String> {
    transcript::of(after_mark(named, Limits::default())?)
}
