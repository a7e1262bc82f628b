CREATE INDEX umbel_mail_plain ON umbel_mail (kind, shard, key) WHERE due = 0;
CREATE INDEX umbel_mail_timed ON umbel_mail (kind, shard, key, due) WHERE due > 0;
CREATE INDEX umbel_mail_retry ON umbel_mail (kind, shard, key, due)
    WHERE due > 0 AND due < 9223372036854775807 AND (attempts > 0 OR instr(error, 'postponed for ') = 1);
INSERT INTO umbel_migrations (module, version, name, checksum)
    VALUES ('umbel-durable-queues', 1, 'queues of keys', '1741b172d1198209feb9a94b44a8d795472cdc44c8c5b09991b13e7d22c970f4');
INSERT INTO umbel_pause (kind, key) VALUES ('Export', 'zoe'), ('Export', '');
INSERT INTO umbel_rate (name, until) VALUES ('Export', 9000000000000000000);
INSERT INTO umbel_kind (kind, keep_answers) VALUES ('Export', 60000);
