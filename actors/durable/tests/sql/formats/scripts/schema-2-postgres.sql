-- Version 2 of the schema's additions. Databases have the checksum of this file, so it never changes.

SET LOCAL lock_timeout = 200;

CREATE TABLE IF NOT EXISTS umbel_identity (version int PRIMARY KEY, identity bigint NOT NULL);
DO $$ BEGIN PERFORM umbel_grant_1('umbel_identity'); END $$;
