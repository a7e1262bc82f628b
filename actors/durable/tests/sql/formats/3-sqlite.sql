INSERT INTO umbel_migrations (module, version, name, checksum)
    VALUES ('umbel-durable', 3, 'one schema', '7f67a8743bdfb2fedbbb3cd0579a39376d4abf91fc0258ffc5806e7ce3f34f4f');
INSERT INTO umbel_mail (kind, shard, due, id, sent, attempts, key, message, layout, meta) VALUES ('counter', 0, 50, 2, 1, 0, 'a', '7', 3,
    '{"traceparent":"00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01","tracestate":"a=1","buffered":true,"postponed":true,"crashes":2}');
