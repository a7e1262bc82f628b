-- Returns each reason for which the server would refuse the claims or the commits of this connection.
-- It locks no table of the store, runs no trigger, and writes no log.
SELECT 'the server is a standby, or `default_transaction_read_only` is on'
    WHERE current_setting('transaction_read_only') = 'on'
UNION ALL
SELECT format('the role %I lacks the right %s on %s', current_user, privilege, name)
    FROM (VALUES
        ('umbel_shard', '{SELECT, INSERT, UPDATE}'::text[]),
        ('umbel_state', '{SELECT, INSERT, UPDATE, DELETE}'),
        ('umbel_mail', '{SELECT, INSERT, DELETE}'),
        ('umbel_receipt', '{SELECT, INSERT}'),
        ('umbel_event', '{INSERT}')
    ) AS needed (name, privileges), unnest(privileges) AS privilege
    WHERE NOT has_table_privilege(name, privilege)
UNION ALL
SELECT format('the role %I lacks the right EXECUTE on %s', current_user, name)
    FROM unnest('{umbel_flush_1, umbel_claim_2, umbel_read_2, umbel_commit_4, umbel_queues_2}'::text[]) AS name
    WHERE NOT has_function_privilege(to_regproc(name)::oid, 'EXECUTE')
