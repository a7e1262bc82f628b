-- Version 2 of the schema's additions. Databases have the checksum of this file, so it never changes.

CREATE TABLE IF NOT EXISTS umbel_identity (version INTEGER PRIMARY KEY, identity INTEGER NOT NULL) STRICT;
