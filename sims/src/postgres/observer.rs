//! The simulator's own connection, by which it reads the server between two steps of its world.

use std::io;

use super::backends::{Backends, Id};
use super::protocol::{self, Message, Messages, NoRows};

/// The simulator's own connection.
pub(super) struct Observer {
    id: Id,
    /// The answer to the last request, as far as it has arrived.
    answer: Vec<Message>,
    messages: Messages,
}

impl Backends {
    /// Runs SQL of the simulator. Returns the first column of its rows.
    ///
    /// The program does not run meanwhile. So a query that waits for it fails with [`NoRows::Locked`], and so do later ones
    /// until that wait has ended.
    pub(crate) fn query(&mut self, sql: &str) -> io::Result<Result<Vec<String>, NoRows>> {
        let known = self.observer.take();
        let mut observer = match known.and_then(|it| it.receive(self)) {
            Some(observer) => observer,
            None => Observer::open(self)?,
        };
        let mut rows = Err(NoRows::Locked);
        if observer.is_ready() {
            observer.answer.clear();
            self.send(observer.id, &protocol::query(sql))?;
            observer = observer.receive(self).ok_or_else(refused)?;
            if observer.is_ready() {
                rows = protocol::rows(&mut observer.answer);
            }
        }
        self.observer = Some(observer);
        Ok(rows)
    }
}

impl Observer {
    fn open(backends: &mut Backends) -> io::Result<Self> {
        let (id, _) = backends.open()?;
        backends.send(id, &protocol::startup())?;
        let observer = Self { id, answer: Vec::new(), messages: Messages::default() };
        observer.receive(backends).ok_or_else(refused)
    }

    /// Returns `None` if the session has ended. A program can end all sessions.
    fn receive(mut self, backends: &mut Backends) -> Option<Self> {
        let output = backends.take_output(self.id);
        if output.has_ended {
            backends.remove(self.id);
            return None;
        }
        self.answer.extend(self.messages.add(&output.bytes));
        Some(self)
    }

    fn is_ready(&self) -> bool {
        self.answer.iter().any(|it| it.kind == b'Z')
    }
}

fn refused() -> io::Error {
    io::Error::other("PostgreSQL has ended the simulator's connection")
}
