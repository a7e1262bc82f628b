//! The calls of a store of durable actors, for the stores that tests wrap around another one.

/// Passes the signatures of a store's calls for the mail of single keys to the macro `$each`.
#[macro_export]
macro_rules! calls_for_keys {
    ($each:ident) => {
        $each! {
            read_queues(read: &'a umbel::durable::store::Read, share: umbel::durable::store::Share)
                -> umbel::durable::store::Heads;
            mail_of(kind: &'a str, key: &'a str, limit: usize) -> Vec<umbel::durable::store::Waiting>;
            set_crashes(kind: &'a str, counts: &'a [umbel::durable::store::Crashes]) -> ();
            pause(kind: &'a str, key: &'a str) -> ();
            resume(kind: &'a str, key: &'a str) -> ();
            paused(kind: &'a str, after: Option<&'a str>, limit: usize) -> Vec<std::sync::Arc<str>>;
            is_paused(kind: &'a str, key: &'a str) -> bool;
            erase(erase: &'a umbel::durable::store::Erase) -> umbel::durable::store::Erased;
            purged(kind: &'a str, ranges: &'a [umbel::durable::store::Numbers]) -> u64;
            reserve(name: &'a str, now: i64, span: i64, wait_max: i64) -> i64;
            set_keep_answers(kind: &'a str, ms: i64) -> ();
            keep_answers(kind: &'a str) -> Option<i64>;
        }
    };
}
