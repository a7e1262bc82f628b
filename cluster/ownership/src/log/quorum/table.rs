/// The replicated state. Each voter has a copy, and all copies are equal after the same command.
///
/// The first byte of a command or a snapshot counts as its version. A voter that lacks that version never gets it.
pub trait Table: Send + Sync + 'static {
    /// Executes a command and returns its answer. `index` is the number of the command, which
    /// increases by one from 1. Only a [`Recovery`](super::Recovery) can skip numbers.
    ///
    /// The result must depend only on the arguments and on earlier commands. A command from a newer
    /// or a faulty node must have an answer, too: this method never panics.
    fn apply(&mut self, index: u64, command: &[u8]) -> Vec<u8>;

    /// Encodes the whole state.
    fn snapshot(&self) -> Vec<u8>;

    /// Replaces the state by that of a snapshot.
    ///
    /// # Errors
    /// Returns the reason why the snapshot cannot be read. The state must then be unchanged.
    fn restore(&mut self, snapshot: &[u8]) -> Result<(), String>;
}
