-- One JSON object for each table of the publication $1, with the members of `Description`.
-- Views that only later versions have are avoided, and so are their columns, except through JSON.
WITH publication AS (
    SELECT oid, xmin::text AS version, puballtables FROM pg_publication WHERE pubname = $1
), member AS MATERIALIZED (
    -- The tables and schemas that the publication lists.
    SELECT own.objid AS id, other.refobjid AS target
    FROM publication
    JOIN pg_depend AS own ON own.refclassid = 'pg_publication'::regclass AND own.refobjid = publication.oid
    JOIN pg_depend AS other ON (other.classid, other.objid) = (own.classid, own.objid) AND other.deptype = 'a'
        AND other.refclassid IN ('pg_class'::regclass, 'pg_namespace'::regclass)
)
SELECT json_build_object(
    'oid', c.oid::int8,
    'names', ARRAY[p.schemaname, p.tablename],
    'is_partitioned', c.relkind = 'p',
    'row_filter', options ->> 'rowfilter',
    'storage', c.relfilenode::int8,
    'toast', c.reltoastrelid::int8,
    'unlisted', CASE WHEN c.relkind = 'r' AND c.oid NOT IN (SELECT target FROM member) THEN json_build_object(
        'name', c.oid::regclass::text,
        'link', '',
        'storage', c.relfilenode::int8,
        'version', c.xmin::text::int8,
        'is_readable', has_table_privilege(c.oid, 'SELECT') IS TRUE) END,
    'memberships', ARRAY(
        SELECT id::int8 FROM member WHERE target = ANY (ARRAY[c.oid, c.relnamespace] || ARRAY(
            SELECT unnest(ARRAY[oid, relnamespace]) FROM pg_class
            WHERE oid = ANY (ARRAY(SELECT relid::oid FROM pg_partition_ancestors(c.oid)))))
        UNION SELECT publication.oid::int8 WHERE puballtables ORDER BY 1),
    'link', concat_ws(' ', publication.version, CASE WHEN NOT puballtables AND c.oid NOT IN (SELECT target FROM member)
        THEN concat_ws(' ', in_schema.xmin, parent.xmin) END),
    'created_in', ARRAY(
        SELECT id::int8 FROM member
        WHERE target = c.relnamespace AND in_schema.xmin = created.xmin AND in_schema.cmin = created.cmin
            OR target = parent.inhparent AND EXISTS (SELECT FROM pg_attribute
                WHERE attrelid = c.oid AND attinhcount > 0 AND xmin = created.xmin AND cmin = created.cmin)
        UNION SELECT publication.oid::int8 WHERE puballtables),
    'key', (
        SELECT json_build_object(
            'id', coalesce((SELECT oid FROM pg_constraint WHERE conrelid = c.oid AND conindid = indexrelid AND contype = 'p'), indexrelid)::int8,
            'columns', ARRAY(SELECT attname FROM pg_attribute
                WHERE attrelid = c.oid AND attnum = ANY ((indkey::int2[])[0:indnkeyatts - 1]) ORDER BY attnum))
        -- A deferrable key has duplicates within a transaction.
        FROM pg_index WHERE indrelid = c.oid AND indimmediate
            AND CASE c.relreplident WHEN 'i' THEN indisreplident ELSE indisprimary END),
    'columns', ARRAY(
        SELECT json_build_object(
            'number', attnum,
            'name', attname,
            'version', a.xmin::text,
            'base_type', base.type::int8,
            'modifier', atttypmod,
            'is_domain', base.type <> atttypid,
            'source_type', (
                -- A domain compares as its base type, and an array by its elements.
                WITH RECURSIVE chain (type, modifier, depth) AS (
                    SELECT atttypid, atttypmod, 0
                    UNION ALL SELECT CASE typtype WHEN 'd' THEN typbasetype ELSE typelem END, greatest(modifier, typtypmod), depth + 1
                    FROM chain JOIN pg_type ON oid = type WHERE typtype = 'd' OR typcategory = 'A' AND typelem <> 0)
                SELECT CASE
                    WHEN typtype = 'e' THEN 'enum' || coalesce((
                        SELECT '(' || string_agg('''' || replace(enumlabel, '''', '''''') || '''', ',' ORDER BY enumsortorder) || ')'
                        FROM pg_enum WHERE enumtypid = type), '')
                    WHEN typname = 'bpchar' AND modifier > 4 THEN 'char(' || modifier - 4 || ')'
                    WHEN typname IN ('bpchar', 'citext', 'interval') THEN typname::text
                    -- An array of a domain arrives as one text.
                    WHEN typname IN ('inet', 'jsonb', 'time', 'uuid', 'varchar') AND base.type < 16384 THEN typname::text
                    WHEN typcategory NOT IN ('B', 'D', 'N', 'S', 'V', 'Z') AND typname NOT IN ('bytea', 'uuid', 'json')
                        OR typname IN ('money', 'timetz') OR base.category = 'A' AND base.type >= 16384 THEN CASE WHEN EXISTS (
                        -- Equal values can differ in their text if those of a part can, through domains, arrays, rows and ranges.
                        WITH RECURSIVE held (id, typmod) AS (
                            SELECT chain.type, chain.modifier
                            UNION SELECT inside.id, inside.typmod FROM held JOIN pg_type AS t ON t.oid = held.id, LATERAL (
                                SELECT t.typbasetype, t.typtypmod
                                UNION ALL SELECT t.typelem, held.typmod WHERE t.typcategory = 'A'
                                UNION ALL SELECT m.atttypid, m.atttypmod FROM pg_attribute AS m WHERE m.attrelid = t.typrelid AND m.attnum > 0
                                UNION ALL SELECT r.rngsubtype, -1 FROM pg_range AS r
                                WHERE t.oid = r.rngtypid OR t.oid::text = to_jsonb(r) ->> 'rngmultitypid'
                            ) AS inside (id, typmod))
                        SELECT FROM held JOIN pg_type AS t ON t.oid = held.id
                        WHERE t.typname IN ('numeric', 'bpchar') AND held.typmod < 0
                            -- Floats have two zeros, and shapes are equal by their size or within a tolerance.
                            OR t.typname IN ('citext', 'interval', 'jsonb', 'float4', 'float8', 'box', 'circle', 'line', 'lseg', 'path')
                    ) THEN 'opaque(ambiguous)' ELSE 'opaque' END END
                FROM chain JOIN pg_type ON oid = type ORDER BY depth DESC LIMIT 1),
            'may_be_omitted', attstorage IN ('x', 'e') AND c.relreplident <> 'f',
            'is_generated', attgenerated <> '',
            'is_published', (attgenerated = '' OR current_setting('server_version_num')::int >= 180000)
                AND coalesce(nullif(options -> 'attnames', 'null') ? attname::text, true),
            'fills_old_rows', atthasmissing OR attname = ANY (tree.filled_columns),
            'is_respelled', parts.is_respelled IS TRUE,
            -- Some types become others without a rewrite. Only the string types all have the same text.
            'spellings', CASE base.category WHEN 'S' THEN 'text' ELSE base.type::text END || parts.spellings)
        FROM pg_attribute AS a, LATERAL (
            WITH RECURSIVE chain (type, next, category) AS (
                SELECT oid, typbasetype, typcategory FROM pg_type WHERE oid = atttypid
                UNION ALL SELECT oid, typbasetype, typcategory FROM chain JOIN pg_type ON oid = next)
            SELECT type, category FROM chain WHERE next = 0
        ) AS base, LATERAL (
            -- The types that its values are made of, through domains, arrays, rows and ranges.
            -- Built-in ones have lower ids, and never change.
            WITH RECURSIVE used (type) AS (
                SELECT a.atttypid WHERE a.atttypid >= 16384
                UNION SELECT part FROM used JOIN pg_type AS t ON t.oid = type, LATERAL (
                    SELECT unnest(ARRAY[typbasetype, typelem])
                    UNION ALL SELECT atttypid FROM pg_attribute WHERE attrelid = typrelid AND attnum > 0
                    UNION ALL SELECT refobjid FROM pg_depend WHERE typtype IN ('r', 'm')
                        AND classid = 'pg_type'::regclass AND objid = t.oid AND refclassid = classid
                ) AS inside (part) WHERE part >= 16384)
            SELECT array_agg(spelling ORDER BY spelling) AS spellings,
                bool_or(NOT (written_by = type_by AND command = type_command)
                    AND (age(written_by), -command) < (age(created.xmin), -created.cmin::text::int8)) AS is_respelled
            FROM used, LATERAL (
                SELECT typrelid, xmin AS type_by, cmin::text::int8 AS type_command FROM pg_type WHERE oid = type OFFSET 0
            ) AS t, LATERAL (
                SELECT oid || ' ' || xmin, xmin, cmin::text::int8 FROM pg_enum WHERE enumtypid = type
                UNION ALL SELECT concat_ws(' ', typrelid, attnum, atttypid, (SELECT relnatts FROM pg_class WHERE oid = typrelid)),
                    xmin, cmin::text::int8
                FROM pg_attribute WHERE attrelid = typrelid AND attnum > 0
            ) AS entry (spelling, written_by, command)
        ) AS parts
        WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped ORDER BY attnum),
    'partitions', coalesce(tree.partitions, '{}'),
    'children', ARRAY(
        SELECT oid::int8 FROM pg_inherits JOIN pg_class ON oid = inhrelid
        WHERE inhparent = c.oid AND c.relkind = 'r' AND relpersistence <> 't')
)::text
FROM publication
JOIN pg_publication_tables AS p ON p.pubname = $1
JOIN pg_namespace AS n ON n.nspname = p.schemaname
JOIN pg_class AS c ON c.relnamespace = n.oid AND c.relname = p.tablename
CROSS JOIN to_jsonb(p) AS options
-- The row of a system column is never updated, so it tells which command created the table.
JOIN pg_attribute AS created ON created.attrelid = c.oid AND created.attnum = -1
LEFT JOIN LATERAL (
    SELECT xmin, cmin FROM pg_depend
    WHERE classid = 'pg_class'::regclass AND objid = c.oid AND refclassid = 'pg_namespace'::regclass LIMIT 1
) AS in_schema ON true
LEFT JOIN pg_inherits AS parent ON parent.inhrelid = c.oid AND c.relispartition
CROSS JOIN LATERAL (
    WITH RECURSIVE below (relid, link) AS (
        SELECT inhrelid, xmin::text FROM pg_inherits WHERE inhparent = c.oid AND c.relkind = 'p'
        UNION ALL SELECT inhrelid, link || ' ' || xmin FROM below JOIN pg_inherits ON inhparent = relid)
    SELECT ARRAY(SELECT DISTINCT attname FROM pg_attribute
            WHERE attrelid = ANY (ARRAY(SELECT relid FROM below)) AND atthasmissing) AS filled_columns,
        (SELECT json_object_agg(relid, (
            SELECT json_build_object(
                -- The cast gives a number if the partition has been dropped since this query's snapshot.
                'name', coalesce(nullif(oid::regclass::text, oid::text), quote_ident(relname)),
                'link', link,
                'storage', relfilenode::int8,
                'version', pg_class.xmin::text::int8,
                'created_by', (SELECT xmin::text::int8 FROM pg_attribute WHERE attrelid = relid AND attnum = -1),
                'is_logged', relpersistence = 'p' AND relkind <> 'f' OR relkind = 'p',
                'is_readable', (has_table_privilege(oid, 'SELECT') AND has_schema_privilege(relnamespace, 'USAGE')) IS TRUE,
                -- ATTACH PARTITION updates every column's row, and PARTITION OF writes them as inherited.
                'was_attached', NOT EXISTS (SELECT FROM pg_attribute AS own, pg_attribute AS system
                    WHERE own.attrelid = relid AND own.attinhcount > 0 AND system.attrelid = relid AND system.attnum = -1
                        AND own.xmin = system.xmin AND own.cmin = system.cmin))
            FROM pg_class WHERE oid = relid)) FROM below) AS partitions
    OFFSET 0
) AS tree
ORDER BY c.oid
