INSERT INTO umbel_migrations (module, version, name, checksum)
    VALUES ('umbel-durable-schema', 1, 'facts about mail', 'ccd031f3063a352d8a947bd67ea1abe2b9c91c1eac4d535d8e7c49f820f9ff2d');
UPDATE umbel_mail SET meta = '{"crashes":1}', error = '
turns that have begun and not ended: 1' WHERE due = 0;
