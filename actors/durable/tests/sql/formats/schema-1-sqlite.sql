INSERT INTO umbel_migrations (module, version, name, checksum)
    VALUES ('umbel-durable-schema', 1, 'facts about mail', '7e773d77a0ac63984a5e6f0dd0fb0be659e5b634aafe770f3b5a789931d20dd3');
UPDATE umbel_mail SET meta = '{"crashes":1}', error = '
turns that have begun and not ended: 1' WHERE due = 0;
