//! The command line of a benchmark.

use std::process::exit;

/// Number of rounds of a full run. A quick run has [`QUICK_ROUNDS`].
const ROUNDS: usize = 5;
const QUICK_ROUNDS: usize = 3;
/// A quick round has this fraction of the operations of a full one.
const QUICK_FRACTION: u64 = 20;

/// The options of the command line.
#[derive(Debug)]
pub struct Options {
    pub(super) json: bool,
    quick: bool,
    rounds: Option<usize>,
    /// The texts that select cases. Without any, all cases run.
    pub(super) only: Vec<String>,
    /// Runs one round of the case with this line and number of operations, for another process.
    pub(super) alone: Option<(String, u64)>,
    /// The given options that only this benchmark has.
    own: Vec<&'static str>,
}

/// An option of a single benchmark: its name, and its description in the help text.
pub type OwnOption = (&'static str, &'static str);

impl Options {
    /// Parses the command line. Prints the help text or an error and exits, if necessary.
    pub fn from_args(about: &str, own: &[OwnOption]) -> Self {
        match Self::parse(std::env::args().skip(1), own) {
            Ok(Some(options)) => options,
            Ok(None) => {
                print!("{about}\n\n{HELP}");
                own.iter().for_each(|(option, does)| println!("  {option:<13}{does}"));
                exit(0)
            }
            Err(why) => {
                eprintln!("error: {why}; see --help");
                exit(2)
            }
        }
    }

    /// Returns whether an option of this benchmark was given.
    pub fn has(&self, own: &str) -> bool {
        self.own.contains(&own)
    }

    fn parse(
        mut args: impl Iterator<Item = String>,
        own: &[OwnOption],
    ) -> Result<Option<Self>, String> {
        let mut options = Self {
            json: false,
            quick: false,
            rounds: None,
            only: Vec::new(),
            alone: None,
            own: Vec::new(),
        };
        while let Some(arg) = args.next() {
            let mut value = || args.next().ok_or(format!("{arg} needs a value"));
            match arg.as_str() {
                // Added by `cargo bench`.
                "--bench" => {}
                "--json" => options.json = true,
                "--quick" => options.quick = true,
                "--rounds" => {
                    let rounds = value()?;
                    let number = rounds.parse().ok().filter(|rounds| *rounds > 0);
                    options.rounds =
                        Some(number.ok_or(format!("--rounds needs a number, not {rounds:?}"))?);
                }
                "--only" => options.only.push(value()?),
                ALONE => {
                    let (line, ops) = (value()?, value()?);
                    let ops = ops.parse().map_err(|_| format!("{ops:?} is not a number"))?;
                    options.alone = Some((line, ops));
                }
                "-h" | "--help" => return Ok(None),
                _ => match own.iter().find(|(option, _)| *option == arg) {
                    Some((option, _)) => options.own.push(option),
                    None => return Err(format!("unknown argument {arg:?}")),
                },
            }
        }
        Ok(Some(options))
    }

    pub(super) fn rounds(&self) -> usize {
        self.rounds.unwrap_or(if self.quick { QUICK_ROUNDS } else { ROUNDS })
    }

    pub(super) fn ops(&self, full: u64) -> u64 {
        if self.quick { (full / QUICK_FRACTION).max(1) } else { full }
    }
}

/// The option that makes a process measure one round for another one. Its values are the line of
/// the case and the number of operations.
pub(super) const ALONE: &str = "--alone";

const HELP: &str = "\
usage: cargo bench ... -- [OPTIONS]

  --json         print one JSON object per line: bench, peer, params, ops, per_s, p50_us, p99_us,
                 cpu_ns, ratio (umbel's rate divided by this peer's, median of all rounds)
  --quick        short run to check that everything works; its figures mean little
  --rounds N     number of rounds (default: 5, with --quick 3); the median round is reported
  --only TEXT    run only cases whose line (`ask callers=64 umbel`) contains TEXT; repeat the
                 option to run the cases of several texts
  --help         print this help text
";
