-- Version 1 of the schema's additions. Databases have the checksum of this file, so it never changes.

CREATE VIEW umbel_schema AS SELECT '0.1.1' AS oldest_release;

ALTER TABLE umbel_mail ADD COLUMN meta TEXT;
