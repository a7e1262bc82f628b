-- Format 1 of stored events: two publications, and a subscriber's mail. The SQL of order 3 has committed.
INSERT INTO umbel_mail (layout, kind, shard, due, id, sent, attempts, key, message) VALUES
    (3, 'topic/placed', SHARD, 0, 2, 1700000000000, 0, 'k', '{"event-1":"{\"order\":1,\"later\":true}"}'),
    (3, 'topic/placed', SHARD, 0, 8, 1700000000000, 0, 'k', '{"event-1":"{\"number\":4}"}'),
    (3, 'events/billing/placed', SHARD, 0, 4, 1700000000000, 0, 'k',
        '{"id":4,"at":1700000000000,"body":{"event-1":"{\"order\":2}"},"trace":["00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01","a=1"]}'),
    (3, 'events/billing/placed', SHARD, 0, 6, 1700000000000, 0, 'k',
        '{"id":6,"at":1700000000000,"body":{"event-1":"{\"order\":3}"},"trace":null}'),
    (3, 'events/billing/placed', SHARD, 0, 10, 1700000000000, 0, 'k',
        '{"id":10,"at":1700000000000,"body":{"expired-1":5},"trace":null}');
INSERT INTO umbel_receipt (kind, key, id, digest, until, answer)
    VALUES ('$umbel/events/billing/placed', '0000000000000006', '1', 6, 1700086400000, 'null');
