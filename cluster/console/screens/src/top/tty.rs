//! The terminal in raw mode, on its alternate screen.

use std::io::{self, Read, Write};

use tokio::sync::mpsc;

/// Switches to the alternate screen, hides the cursor and turns off line wrapping.
const ENTER: &str = "\x1b[?1049h\x1b[?25l\x1b[?7l";
const LEAVE: &str = "\x1b[?7h\x1b[?25h\x1b[?1049l";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Key {
    Char(char),
    Up,
    Down,
    Escape,
}

pub(super) struct Tty {
    #[cfg(unix)]
    before: rustix::termios::Termios,
    keys: mpsc::Receiver<Key>,
    drawn: Vec<String>,
    size: (usize, usize),
}

impl Tty {
    pub(super) fn open() -> io::Result<Self> {
        #[cfg(unix)]
        let before = {
            let before = rustix::termios::tcgetattr(io::stdin())?;
            let mut raw = before.clone();
            raw.make_raw();
            rustix::termios::tcsetattr(io::stdin(), rustix::termios::OptionalActions::Now, &raw)?;
            before
        };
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
        let tty = Self {
            #[cfg(unix)]
            before,
            keys,
            drawn: Vec::new(),
            size: (0, 0),
        };
        write(ENTER)?;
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
        let changed =
            frame.iter().enumerate().filter(|(at, line)| self.drawn.get(*at) != Some(line));
        let text: String =
            changed.map(|(at, line)| format!("\x1b[{};1H {line}\x1b[K", at + 1)).collect();
        self.drawn = frame.to_vec();
        write(&text)
    }
}

impl Drop for Tty {
    fn drop(&mut self) {
        let _ = write(LEAVE);
        #[cfg(unix)]
        let _ = rustix::termios::tcsetattr(
            io::stdin(),
            rustix::termios::OptionalActions::Now,
            &self.before,
        );
    }
}

fn write(text: &str) -> io::Result<()> {
    io::stdout().write_all(text.as_bytes())?;
    io::stdout().flush()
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
