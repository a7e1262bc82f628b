//! The terminal in raw mode, on its alternate screen.
//!
//! This module reads the keys itself. If the terminal is closed, the reader of crossterm 0.29 never
//! returns, and keeps a core busy. It also reports two quick presses of Escape as one.

use std::io::{self, Read, Write};

use crossterm::cursor::{Hide, MoveTo, Show};
use crossterm::style::Print;
use crossterm::terminal::ClearType::UntilNewLine;
use crossterm::terminal::{
    self, Clear, DisableLineWrap, EnableLineWrap, EnterAlternateScreen, LeaveAlternateScreen,
};
use crossterm::{execute, queue};
use tokio::sync::mpsc;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Key {
    Char(char),
    Up,
    Down,
    Escape,
}

pub(super) struct Tty {
    keys: mpsc::Receiver<Key>,
    drawn: Vec<String>,
    size: (usize, usize),
}

impl Tty {
    pub(super) fn open() -> io::Result<Self> {
        terminal::enable_raw_mode()?;
        let (sender, keys) = mpsc::channel(64);
        std::thread::spawn(move || {
            let mut bytes = [0; 1024];
            while let Ok(read @ 1..) = io::stdin().read(&mut bytes) {
                if decode(&String::from_utf8_lossy(&bytes[..read]))
                    .into_iter()
                    .any(|key| sender.blocking_send(key).is_err())
                {
                    return;
                }
            }
        });
        let tty = Self { keys, drawn: Vec::new(), size: (0, 0) };
        execute!(io::stdout(), EnterAlternateScreen, Hide, DisableLineWrap)?;
        Ok(tty)
    }

    /// Returns the height and the width.
    pub(super) fn size() -> (usize, usize) {
        let (height, width) = console::Term::stdout().size();
        (height.into(), width.into())
    }

    /// Returns the next key, or `None` if the terminal was closed.
    pub(super) async fn key(&mut self) -> Option<Key> {
        self.keys.recv().await
    }

    /// Writes the lines that have changed, so that text in the others can be selected.
    pub(super) fn draw(&mut self, frame: &[String]) -> io::Result<()> {
        if std::mem::replace(&mut self.size, Self::size()) != self.size {
            self.drawn.clear();
        }
        // One write for the whole frame, so that the screen does not flicker.
        let mut output = Vec::new();
        for (row, line) in (0..=u16::MAX).zip(frame) {
            if self.drawn.get(usize::from(row)) != Some(line) {
                queue!(output, MoveTo(0, row), Print(' '), Print(line), Clear(UntilNewLine))?;
            }
        }
        self.drawn = frame.to_vec();
        io::stdout().write_all(&output)?;
        io::stdout().flush()
    }
}

impl Drop for Tty {
    fn drop(&mut self) {
        let _ = execute!(io::stdout(), EnableLineWrap, Show, LeaveAlternateScreen);
        let _ = terminal::disable_raw_mode();
    }
}

fn decode(input: &str) -> Vec<Key> {
    let (mut characters, mut keys) = (input.chars().peekable(), Vec::new());
    while let Some(character) = characters.next() {
        keys.push(match character {
            '\x1b' if characters.next_if(|it| ['[', 'O'].contains(it)).is_some() => {
                match characters.find(|it| ('@'..='~').contains(it)) {
                    Some('A') => Key::Up,
                    Some('B') => Key::Down,
                    _ => continue,
                }
            }
            '\x1b' => Key::Escape,
            _ => Key::Char(character),
        });
    }
    keys
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_letters_in_an_unknown_sequence_are_no_keys() {
        assert_eq!(
            decode("\x1bOP\x1b[1;5Bö\x1b[A\x1b"),
            [Key::Down, Key::Char('ö'), Key::Up, Key::Escape]
        );
    }
}
