-- Format 1 of the queues of single keys. Databases have the checksum of this file, so it never changes.
-- The indexes are in `additions/indexes.rs`.

CREATE TABLE IF NOT EXISTS umbel_pause (kind TEXT, key TEXT, PRIMARY KEY (kind, key)) STRICT, WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS umbel_rate (name TEXT PRIMARY KEY, until INTEGER NOT NULL) STRICT, WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS umbel_kind (kind TEXT PRIMARY KEY, keep_answers INTEGER NOT NULL) STRICT, WITHOUT ROWID;

-- The numbers of purged events, which a reader has not missed.
CREATE TABLE IF NOT EXISTS umbel_gap (
    kind TEXT, shard INTEGER, number INTEGER, PRIMARY KEY (kind, shard, number)
) STRICT, WITHOUT ROWID;
