-- Version 1 of the table of members, with its migration and the row of a node that was killed.
CREATE TABLE umbel_migrations (
    module TEXT NOT NULL,
    version BIGINT NOT NULL,
    name TEXT NOT NULL,
    checksum TEXT NOT NULL,
    ran_at TEXT NOT NULL DEFAULT (CAST(CURRENT_TIMESTAMP AS TEXT)),
    PRIMARY KEY (module, version)
);
INSERT INTO umbel_migrations (module, version, name, checksum)
    VALUES ('umbel-members', 1, 'members', '7d2c940e364aa3ca9ae96040d74c141c6ab2e0f4ac3c774f26e7adbfd42a8b21');
CREATE TABLE umbel_member (address TEXT PRIMARY KEY, node TEXT NOT NULL, seen TIMESTAMPTZ NOT NULL);
INSERT INTO umbel_member (address, node, seen) VALUES ('127.0.0.1:0', 'old', '2020-01-01');
