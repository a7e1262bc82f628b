-- Format 1 of durable actors. Databases have the checksum of this file, so it never changes.
-- Times are milliseconds since 1970. A table with long values has a rowid, so that no index has the values.

CREATE TABLE umbel_shard (
    kind TEXT, shard INTEGER, stamp INTEGER NOT NULL, version INTEGER NOT NULL, events INTEGER NOT NULL,
    PRIMARY KEY (kind, shard)
) STRICT, WITHOUT ROWID;

CREATE TABLE umbel_state (
    kind TEXT NOT NULL, key TEXT NOT NULL, format INTEGER NOT NULL, state TEXT NOT NULL
) STRICT;
CREATE UNIQUE INDEX umbel_state_key ON umbel_state (kind, key);

CREATE TABLE umbel_mail (
    kind TEXT NOT NULL, shard INTEGER NOT NULL, due INTEGER NOT NULL, n INTEGER PRIMARY KEY AUTOINCREMENT,
    id INTEGER NOT NULL, sent INTEGER NOT NULL, attempts INTEGER NOT NULL, key TEXT NOT NULL,
    name TEXT, repeat TEXT, error TEXT, message TEXT NOT NULL
) STRICT;
CREATE INDEX umbel_mail_due ON umbel_mail (kind, shard, due);
CREATE UNIQUE INDEX umbel_mail_name ON umbel_mail (kind, key, name) WHERE name IS NOT NULL;

CREATE TABLE umbel_receipt (
    kind TEXT NOT NULL, key TEXT NOT NULL, id TEXT NOT NULL,
    digest INTEGER NOT NULL, until INTEGER NOT NULL, answer TEXT NOT NULL
) STRICT;
CREATE UNIQUE INDEX umbel_receipt_id ON umbel_receipt (kind, key, id);
CREATE INDEX umbel_receipt_until ON umbel_receipt (kind, until);

CREATE TABLE umbel_event (
    kind TEXT NOT NULL, shard INTEGER NOT NULL, number INTEGER NOT NULL, at INTEGER NOT NULL, key TEXT NOT NULL,
    event TEXT NOT NULL
) STRICT;
CREATE UNIQUE INDEX umbel_event_number ON umbel_event (kind, shard, number);

CREATE TABLE umbel_cursor (
    kind TEXT, name TEXT, cursor TEXT NOT NULL, missed INTEGER NOT NULL,
    PRIMARY KEY (kind, name)
) STRICT, WITHOUT ROWID;
