INSERT INTO umbel_migrations (module, version, name, checksum)
    VALUES ('umbel-durable-commits', 1, 'packed values', 'a5feabf2fc082eff8827d5456c70244376dcfb69f69462a14152d904df8b4ef6');
