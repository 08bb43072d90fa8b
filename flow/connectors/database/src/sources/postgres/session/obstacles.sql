-- What speaks against publishing the tables $1, their partitions and their children: one sentence each.
-- PostgreSQL accepts such a publication, and then refuses the application's own UPDATE and DELETE.
WITH RECURSIVE tree (oid) AS (
    SELECT unnest($1::oid[]) UNION SELECT inhrelid FROM pg_inherits JOIN tree ON inhparent = tree.oid
), tables AS (
    SELECT c.oid, c.oid::regclass::text AS name, relreplident, relpersistence, relkind, relispartition, relowner,
        current_setting('server_version_num')::int >= 180000 AS checks_generated
    FROM tree JOIN pg_class AS c USING (oid)
)
SELECT cause FROM tables AS t, LATERAL (
    SELECT format('table %s needs a primary key or REPLICA IDENTITY FULL; otherwise publishing it would make its updates fail. '
        'A deferrable key does not count', name)
    WHERE relreplident <> 'f' AND NOT EXISTS (SELECT FROM pg_index WHERE indrelid = t.oid AND indisvalid AND indimmediate
        AND CASE relreplident WHEN 'i' THEN indisreplident WHEN 'd' THEN indisprimary END)
    UNION ALL
    SELECT format('table %s has REPLICA IDENTITY FULL and the virtual generated column "%s", so publishing it would make its updates fail; '
        'give it a primary key and REPLICA IDENTITY DEFAULT, or make that column STORED', name, attname)
    FROM pg_attribute WHERE attrelid = t.oid AND NOT attisdropped AND attgenerated = 'v' AND relreplident = 'f'
    UNION ALL
    SELECT format('table %s cannot be captured: its key column "%s" is generated, and not published (PostgreSQL 18 can publish stored ones)',
        name, attname)
    FROM pg_index JOIN pg_attribute ON attrelid = indrelid AND attnum = ANY ((indkey::int2[])[0:indnkeyatts - 1])
    WHERE indrelid = t.oid AND indimmediate AND attgenerated <> '' AND NOT checks_generated
        AND CASE relreplident WHEN 'i' THEN indisreplident ELSE indisprimary END
    UNION ALL
    SELECT format('table %s is unlogged, so PostgreSQL does not send its changes; run ALTER TABLE %1$s SET LOGGED', name)
    WHERE relpersistence = 'u' AND NOT relispartition
    UNION ALL
    SELECT format('user %s must be owner of table %s to publish it; let the owner create a publication, and name that', current_user, name)
    WHERE NOT relispartition AND NOT pg_has_role(relowner, 'USAGE')
) AS found (cause)
ORDER BY name, cause
