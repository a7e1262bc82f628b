CREATE INDEX umbel_mail_plain ON umbel_mail (kind, (shard + 0), key, n) WHERE due = 0 AND key <> '';
CREATE INDEX umbel_mail_timed ON umbel_mail (kind, (shard + 0), key, due, n) INCLUDE (shard) WHERE due > 0 AND key <> '';
CREATE INDEX umbel_mail_retry ON umbel_mail (kind, (shard * 1), key, due, n)
    WHERE due > 0 AND due < 9223372036854775807 AND (attempts > 0 OR error LIKE 'postponed for %');
INSERT INTO umbel_migrations (module, version, name, checksum)
    VALUES ('umbel-durable-queues', 1, 'queues of keys', '4c14151c32e434509b512f9f2bfbb3f39ab391472a26d8891ebcf2ce35767fc3');
INSERT INTO umbel_pause (kind, key) VALUES ('Export', 'zoe'), ('Export', '');
INSERT INTO umbel_rate (name, until) VALUES ('Export', 9000000000000000000);
INSERT INTO umbel_kind (kind, keep_answers) VALUES ('Export', 60000);
INSERT INTO umbel_gap (kind, shard, number) VALUES ('Export', 3, 7);
