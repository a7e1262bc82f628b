CREATE INDEX umbel_mail_plain ON umbel_mail (kind, (shard + 0), key, n) WHERE due = 0 AND key <> '';
CREATE INDEX umbel_mail_timed ON umbel_mail (kind, (shard + 0), key, due, n) INCLUDE (shard) WHERE due > 0 AND key <> '';
CREATE INDEX umbel_mail_retry ON umbel_mail (kind, (shard * 1), key, due, n)
    WHERE due > 0 AND due < 9223372036854775807 AND (attempts > 0 OR error LIKE 'postponed for %');
INSERT INTO umbel_migrations (module, version, name, checksum)
    VALUES ('umbel-durable-queues', 1, 'queues of keys', '123e904dd3257ae284ceed504666b0d7d596c61ce60ea358670bee2f0f4da785');
INSERT INTO umbel_pause (kind, key) VALUES ('Export', 'zoe'), ('Export', '');
INSERT INTO umbel_rate (name, until) VALUES ('Export', 9000000000000000000);
INSERT INTO umbel_kind (kind, keep_answers) VALUES ('Export', 60000);
