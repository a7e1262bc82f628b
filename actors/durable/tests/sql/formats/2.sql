ALTER TABLE umbel_cursor ADD COLUMN followed INTEGER NOT NULL DEFAULT 0;
ALTER TABLE umbel_cursor ADD COLUMN error TEXT;
INSERT INTO umbel_migrations (module, version, name, checksum)
    VALUES ('umbel-durable', 2, 'followed projections', '75d753180953b0f44a99098e3fc56dee43eadd9e20e91320739980c1637296cf');
UPDATE umbel_cursor SET followed = 1, error = 'the report is full';
