CREATE INDEX umbel_mail_plain ON umbel_mail (kind, shard, key) WHERE due = 0;
CREATE INDEX umbel_mail_timed ON umbel_mail (kind, shard, key, due) WHERE due > 0;
CREATE INDEX umbel_mail_retry ON umbel_mail (kind, shard, key, due)
    WHERE due > 0 AND due < 9223372036854775807 AND (attempts > 0 OR instr(error, 'postponed for ') = 1);
INSERT INTO umbel_migrations (module, version, name, checksum)
    VALUES ('umbel-durable-queues', 1, 'queues of keys', '76c386718f1d3b44f6f65261a9f5561006dfb147e6cd09f467236354a39d020c');
INSERT INTO umbel_pause (kind, key) VALUES ('Export', 'zoe'), ('Export', '');
INSERT INTO umbel_rate (name, until) VALUES ('Export', 9000000000000000000);
INSERT INTO umbel_kind (kind, keep_answers) VALUES ('Export', 60000);
INSERT INTO umbel_gap (kind, shard, number) VALUES ('Export', 3, 7);
