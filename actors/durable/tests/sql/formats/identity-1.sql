CREATE TABLE umbel_identity (version INTEGER PRIMARY KEY, identity BIGINT NOT NULL);
INSERT INTO umbel_identity (version, identity) VALUES (1, 4711000000000000815);
