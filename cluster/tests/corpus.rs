//! Feeds malicious inputs to every parser of untrusted bytes. No parser may panic, hang, or use
//! much more memory than the frame size limit and the size of the input.
//!
//! The fuzz targets in `cluster/fuzz` search for more such inputs. Their saved corpus is also
//! tested here.
//!
//! These tests are a program of their own, because their allocator would slow all others down.
#![allow(unsafe_code, reason = "a counting allocator checks the memory limit")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use umbel_actors::codec::{self, DecodeError, Limits};
use umbel_cluster::__private::fuzzing::{DOORS, Door};

/// An allocator that counts the memory of the current thread. Each entry point does all its work on
/// the thread that calls it.
struct Counting;

thread_local! {
    static HELD: Cell<isize> = const { Cell::new(0) };
    static PEAK: Cell<isize> = const { Cell::new(0) };
}

fn count(bytes: isize) {
    // A thread that ends may free memory after its counters were destroyed.
    let _ = HELD.try_with(|held| {
        held.set(held.get() + bytes);
        let _ = PEAK.try_with(|peak| peak.set(peak.get().max(held.get())));
    });
}

// SAFETY: all calls are forwarded to the system's allocator, and counting does not allocate.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size() as isize);
        // SAFETY: the caller upholds the contract of `alloc`, which is the same for `System`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, at: *mut u8, layout: Layout) {
        count(-(layout.size() as isize));
        // SAFETY: the caller upholds the contract of `dealloc`, as above.
        unsafe { System.dealloc(at, layout) }
    }

    unsafe fn realloc(&self, at: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        count(bytes as isize - layout.size() as isize);
        // SAFETY: the caller upholds the contract of `realloc`, as above.
        unsafe { System.realloc(at, layout, bytes) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// The default maximum frame size of a node.
const FRAME_BYTES: usize = 1 << 20;

/// The memory use for an empty input: the buffers of a lane, an empty node, and a greeting.
const FIXED_BYTES: usize = 256 << 10;

/// The maximum memory use per input byte. A `Note` of one byte takes 48 bytes in a `Vec`, which
/// doubles as it grows, and the input itself is held twice.
const BYTES_PER_INPUT_BYTE: usize = 110;

/// The maximum processor time for one megabyte, without optimization.
const TIME_MAX: Duration = Duration::from_secs(20);

/// Returns the processor time of this thread, which other processes do not lengthen.
#[cfg(unix)]
fn processor_time() -> Duration {
    rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime).try_into().unwrap()
}

#[cfg(not(unix))]
fn processor_time() -> Duration {
    Duration::ZERO
}

/// Passes `bytes` to an entry point and checks the limits.
fn check(name: &str, target: Door, bytes: &[u8]) {
    let before = HELD.get();
    PEAK.set(before);
    let began = processor_time();
    target(bytes);
    let (took, peak) = (processor_time() - began, (PEAK.get() - before) as usize);
    let bound = FRAME_BYTES + FIXED_BYTES + BYTES_PER_INPUT_BYTE * bytes.len();
    assert!(peak <= bound, "{name}: {peak} bytes for {}", bytes.len());
    assert!(took <= TIME_MAX, "{name}: {took:?} for {} bytes", bytes.len());
}

fn check_all(name: &str, bytes: &[u8]) {
    for (target_name, target) in DOORS {
        check(&format!("{name} at {target_name}"), target, bytes);
    }
}

/// Returns `body` with its length in front.
fn frame(body: &[u8]) -> Vec<u8> {
    [&(body.len() as u32).to_le_bytes()[..], body].concat()
}

/// Returns a message with these asks for the actor of the `lane` entry point.
fn message(asks: &[u8], payload: &[u8]) -> Vec<u8> {
    let mut body = vec![1, u8::from(!asks.is_empty()), 1, 7, 0, 0, 0];
    if !asks.is_empty() {
        body.push(asks.len() as u8);
        body.extend_from_slice(asks);
    }
    body.extend_from_slice(payload);
    frame(&body)
}

fn greeting(body: &[u8]) -> Vec<u8> {
    [b"umbl", &frame(body)[..]].concat()
}

/// Returns a payload in each kind of frame that can contain it.
fn wrapped(payload: &[u8]) -> Vec<Vec<u8>> {
    let answer = frame(&[&[2, 0, 0][..], payload].concat());
    let publication = frame(&[&[6, 0, 1, b't', 7, 0, 0, 0][..], payload].concat());
    let refusal = frame(&[&[3, 0][..], payload].concat());
    let ended = frame(&[&[11, 1][..], payload].concat());
    vec![
        payload.to_vec(),
        frame(payload),
        message(&[], payload),
        answer,
        publication,
        refusal,
        ended,
        greeting(payload),
    ]
}

/// Malicious payloads and their names. bincode encodes a length up to 250 as one byte. The bytes
/// 251, 252 and 253 mean that a length of two, four or eight bytes follows.
fn payloads() -> Vec<(&'static str, Vec<u8>)> {
    let nested = [vec![2; 900 << 10], vec![0, 0]].concat();
    let wide = [vec![3, 252, 0, 0, 8, 0], vec![0; 512 << 10]].concat();
    let empty = [&[4, 253][..], &(1_u64 << 30).to_le_bytes()].concat();
    let empties = [vec![3, 251, 0xff, 0xff], [4, 250].repeat(0xffff)].concat();
    vec![
        ("a wrong string length", [&[1, 253][..], &[0xff; 8]].concat()),
        ("a wrong sequence length", [&[0, 253][..], &[0xff; 8]].concat()),
        ("a wrong map length", [&[5, 253][..], &[0xff; 8]].concat()),
        ("deep nesting", nested),
        ("half of the announced elements", wide),
        ("too many zero-sized elements", empty),
        ("many sequences of zero-sized elements", empties),
        ("trailing bytes", vec![0, 0, 1, 2, 3]),
        ("invalid text", vec![1, 2, 0xff, 0xfe, 0]),
        ("an invalid bool", [&[6, 0][..], &[0; 8], &[9, 1, 2, 3, 4]].concat()),
        ("an invalid variant", vec![0xfa]),
        ("an invalid char", vec![1, 0, 1, 0xff, 0xff, 0xff]),
    ]
}

/// Malicious inputs and their names.
fn inputs() -> Vec<(&'static str, Vec<u8>)> {
    let mut inputs = vec![
        ("nothing", vec![]),
        ("a wrong length", vec![0xff; 4]),
        ("a slightly wrong length", [&(1_u32 << 20).to_le_bytes()[..], &[1]].concat()),
        ("a wrong length within the control lane's limit", vec![0, 0, 0x3f, 0, 1]),
        ("a greeting with a wrong length", b"umbl\xff\xff\xff\xff".to_vec()),
        ("a truncated greeting", b"umbl\x00\x08\x00\x00\x01".to_vec()),
        ("a frame before the handshake", message(&[], &[0, 1, 2])),
        ("a greeting after the handshake", greeting(&[0; 32])),
        ("an unknown kind", frame(&[99, 1, 2, 3])),
        ("an empty frame", frame(&[])),
        ("endless empty frames", frame(&[]).repeat(1 << 16)),
        ("unknown flags", frame(&[1, 0xfc, 1, 0, 0, 0, 0])),
        ("an unknown mandatory field", frame(&[1, 2, 1, 7, 0, 0, 0, 3, 0x81, 1, 9])),
        ("a field with a wrong length", frame(&[1, 2, 1, 7, 0, 0, 0, 9, 1, 0xff, 9])),
        ("an endless number", frame(&[[5].as_slice(), &[0xff; 16]].concat())),
        ("a topic with a wrong length", frame(&[6, 0, 0xff, 0xff, 0xff, 0xff, 0x0f, b'x'])),
        ("a topic that is not valid text", frame(&[6, 0, 2, 0xff, 0xfe, 7, 0, 0, 0])),
        ("answers to unknown asks", frame(&[2, 0, 0x7f, 1, 2]).repeat(4096)),
        ("refusals of unknown asks", frame(&[3, 0x7f, 1, 2]).repeat(4096)),
        ("cancellations of unknown asks", frame(&[5, 0x7f]).repeat(4096)),
        ("ends of unknown watches", frame(&[11, 0x7f, 0]).repeat(4096)),
        ("a duplicate correlation id", message(&[5, 5], &[7, 2, 5, 5])),
        ("a correlation id that is in use", message(&[5], &[7, 1, 5]).repeat(2)),
        ("a correlation id out of bounds", frame(&[1, 1, 1, 7, 0, 0, 0, 1, 0xff, 0xff, 0x7f])),
        ("a reply that asks nothing", message(&[], &[7, 1, 9])),
        ("more asks than announced", frame(&[1, 1, 1, 7, 0, 0, 0, 0xff, 1])),
        ("an answer twice", frame(&[2, 0, 0, 0, 0]).repeat(2)),
        ("an answer that contains an ask", frame(&[2, 1, 0, 1, 9, 0])),
        (
            "credit that decreases",
            [frame(&[4; 9]), frame(&[[4].as_slice(), &[0; 8]].concat())].concat(),
        ),
        ("unlimited credit", frame(&[[4].as_slice(), &[0xff; 8]].concat()).repeat(4096)),
        ("messages to an unknown actor", frame(&[1, 0, 0x7e, 7, 0, 0, 0, 1]).repeat(4096)),
        ("messages of another type", frame(&[1, 0, 1, 8, 0, 0, 0, 1]).repeat(4096)),
    ];
    for (name, payload) in payloads() {
        inputs.extend(wrapped(&payload).into_iter().map(|bytes| (name, bytes)));
    }
    inputs
}

/// The message type of the entry points, without its asks.
#[derive(serde::Deserialize)]
#[allow(dead_code, reason = "only decoding is tested")]
enum Note {
    Bytes(Vec<u8>),
    Text(String, Option<char>),
    Nested(Box<Note>),
    Many(Vec<Note>),
    Empty(Vec<()>),
    Map(BTreeMap<String, Vec<u64>>),
    Numbers(i128, f64, bool, [u16; 4]),
}

#[test]
fn each_malicious_payload_is_refused_for_the_reason_in_its_name() {
    for (name, bytes) in payloads() {
        let refused = codec::decode::<Note>(&bytes, Limits::default());
        let why = refused.err().expect("each is refused");
        let as_named = match name {
            "deep nesting" => matches!(why, DecodeError::TooDeep { .. }),
            "too many zero-sized elements" | "many sequences of zero-sized elements" => {
                matches!(why, DecodeError::TooManyEmpty { .. })
            }
            "trailing bytes" => matches!(why, DecodeError::TrailingBytes { .. }),
            "a wrong string length"
            | "a wrong sequence length"
            | "a wrong map length"
            | "half of the announced elements" => matches!(why, DecodeError::Truncated),
            _ => matches!(why, DecodeError::Malformed(_)),
        };
        assert!(as_named, "{name}: {why:?}");
    }
}

#[test]
fn malicious_inputs_are_refused_within_the_time_and_memory_limits() {
    for (name, bytes) in inputs() {
        check_all(name, &bytes);
    }
}

#[test]
fn truncated_malicious_inputs_are_refused_within_the_limits() {
    for (name, bytes) in inputs() {
        for end in 0..bytes.len().min(umbel_testkit::size(16, 64)) {
            check_all(name, &bytes[..end]);
        }
        if bytes.len() > 1 {
            check_all(name, &bytes[..bytes.len() - 1]);
        }
    }
}

/// Returns the next value of a xorshift generator (G. Marsaglia, *Xorshift RNGs*, 2003), which is
/// the same on all systems.
fn next(state: &mut u64) -> u64 {
    *state ^= *state << 13;
    *state ^= *state >> 7;
    *state ^= *state << 17;
    *state
}

/// Returns the saved inputs of all fuzz targets.
fn corpus() -> Vec<(String, Vec<u8>)> {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz/corpus");
    let mut found = Vec::new();
    for (target, _) in DOORS {
        let kept = std::fs::read_dir(corpus.join(target)).expect("each target has a corpus");
        let mut files: Vec<_> = kept.map(|entry| entry.unwrap().path()).collect();
        files.sort();
        assert!(files.len() >= 10, "{target} has {} inputs", files.len());
        for file in files {
            found.push((file.display().to_string(), std::fs::read(&file).unwrap()));
        }
    }
    found
}

#[test]
fn saved_fuzz_inputs_and_their_mutations_stay_within_the_limits() {
    let mut state = 0x9e37_79b9_7f4a_7c15;
    for (name, bytes) in corpus() {
        check_all(&name, &bytes);
        for _ in 0..8 {
            let mut changed = bytes.clone();
            for _ in 0..=next(&mut state) % 3 {
                if let Some(at) = (next(&mut state) as usize).checked_rem(changed.len()) {
                    changed[at] = next(&mut state) as u8;
                }
            }
            check_all(&name, &changed);
        }
    }
}

#[test]
fn excessive_memory_use_is_detected() {
    let greedy: Door = |bytes| drop(vec![0_u8; 4 * FRAME_BYTES + bytes.len()]);
    let found = std::panic::catch_unwind(|| check("greedy", greedy, &[]));
    assert!(found.is_err());
}
