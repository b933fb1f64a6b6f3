-- Describes each table with one of the ids $1 as JSON. The further columns are not part of its signature.
-- It reads only catalogs, so it never waits for a lock on a table.
SELECT (
    WITH RECURSIVE tree AS (
        SELECT f.oid, NULL::xid AS attached_by
        UNION ALL
        SELECT c.oid, CASE WHEN age(tree.attached_by) BETWEEN 0 AND age(i.xmin) THEN tree.attached_by ELSE i.xmin END
        FROM tree JOIN pg_inherits i ON i.inhparent = tree.oid JOIN pg_class c ON c.oid = i.inhrelid AND c.relispartition
    ), indexes AS (
        SELECT i.indrelid, i.indisprimary, i.indisreplident, (
            SELECT json_build_object(
                'is_deferrable', NOT i.indimmediate,
                'columns', json_agg(a.attname ORDER BY k.place),
                'comparisons', json_agg(json_build_array(
                    format('%I OPERATOR(%s.=)', a.attname, (SELECT opcnamespace::regnamespace FROM pg_opclass WHERE oid = k.class)),
                    (SELECT format_type(CASE WHEN typtype = 'd' THEN typbasetype ELSE oid END, -1) FROM pg_type WHERE oid = a.atttypid)
                ) ORDER BY k.place))
            FROM unnest(i.indkey::int2[], i.indclass::oid[]) WITH ORDINALITY k (attnum, class, place)
            JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = k.attnum AND k.class IS NOT NULL
        ) AS description
        FROM pg_index i
        WHERE i.indrelid = ANY (ARRAY(SELECT oid FROM tree)) AND i.indisvalid AND (i.indisprimary AND i.indrelid = f.oid OR i.indisreplident)
    ), foreign_keys AS (
        -- Partitions can have foreign keys that their table lacks.
        SELECT k.oid, k.conname, k.confrelid,
            ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = k.conrelid AND attnum = ANY (k.conkey)
                  ORDER BY array_position(k.conkey, attnum)) AS columns,
            ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = k.confrelid AND attnum = ANY (k.confkey)
                  ORDER BY array_position(k.confkey, attnum)) AS parent_columns
        FROM pg_constraint k WHERE k.conrelid = ANY (ARRAY(SELECT oid FROM tree)) AND k.contype = 'f' AND k.conparentid = 0
    )
    SELECT json_build_object(
        'oid', f.oid::int8, 'schema', n.nspname, 'name', f.relname, 'sql_name', f.oid::regclass, 'kind', f.relkind,
        'is_system_table', f.oid < 16384,
        'can_publish_generated', current_setting('server_version_num')::int >= 180000,
        'has_ambiguous_encoding', starts_with(getdatabaseencoding(), 'EUC'),
        'may_use_schema', has_schema_privilege(f.relnamespace, 'USAGE') IS TRUE,
        'is_owned', pg_has_role(f.relowner, 'USAGE'),
        'hides_rows', row_security_active(f.oid),
        'primary_key', (SELECT description FROM indexes WHERE indrelid = f.oid AND indisprimary),
        'columns', ARRAY(
            SELECT json_build_object(
                'id', attnum, 'name', attname, 'type_oid', atttypid::int8, 'type_modifier', atttypmod,
                'not_null', attnotnull AND attnum <> ALL (ARRAY(
                    SELECT conkey[1] FROM pg_constraint WHERE conrelid = f.oid AND contype = 'n' AND NOT convalidated)),
                'is_captured', attgenerated = '',
                'generation', CASE attgenerated WHEN 's' THEN 'Stored' WHEN 'v' THEN 'Virtual' END,
                'may_select', has_column_privilege(f.oid, attnum, 'SELECT') IS TRUE,
                'altered_by', a.xmin::text::int8,
                'default_oid', CASE WHEN atthasdef THEN (SELECT oid::int8 FROM pg_attrdef WHERE adrelid = f.oid AND adnum = attnum) END,
                'fills_old_rows', attname = ANY (ARRAY(
                    SELECT attname FROM pg_attribute WHERE attrelid = ANY (ARRAY(SELECT oid FROM tree)) AND atthasmissing)),
                'labels', CASE WHEN atttypid < 16384 THEN '{}' ELSE ARRAY(
                    SELECT enumlabel FROM pg_type t JOIN pg_enum e ON e.enumtypid IN (t.oid, t.typelem, t.typbasetype)
                    WHERE t.oid = atttypid ORDER BY e.oid) END)
            FROM pg_attribute a WHERE attrelid = f.oid AND attnum > 0 AND NOT attisdropped ORDER BY attnum),
        'foreign_keys', ARRAY(
            SELECT DISTINCT ON (columns, confrelid, parent_columns) json_build_object(
                'name', conname, 'columns', columns, 'parent_columns', parent_columns,
                'parent', (SELECT json_build_object('name', relname, 'namespace', nullif(nspname, 'public'))
                           FROM pg_class c JOIN pg_namespace s ON s.oid = c.relnamespace WHERE c.oid = confrelid))
            FROM foreign_keys ORDER BY columns, confrelid, parent_columns, oid),
        'parts', ARRAY(
            SELECT json_build_object(
                'oid', c.oid::int8, 'sql_name', c.oid::regclass, 'is_logged', c.relpersistence = 'p' AND c.relkind <> 'f',
                'identity', c.relreplident, 'file', c.relfilenode::int8,
                'altered_by', c.xmin::text::int8, 'attached_by', tree.attached_by::text::int8,
                'may_select', (has_table_privilege(c.oid, 'SELECT') AND has_schema_privilege(c.relnamespace, 'USAGE')) IS TRUE,
                -- Only for the signature: a new version of a collation reorders the keys, and needs a REINDEX.
                'key_files', ARRAY(SELECT (SELECT relfilenode FROM pg_class WHERE oid = indexrelid) FROM pg_index
                                   WHERE indrelid = c.oid AND (indisprimary OR indisreplident) ORDER BY 1),
                'has_primary_key', (SELECT count(*) > 0 FROM pg_index WHERE indrelid = c.oid AND indisprimary AND indisvalid AND indimmediate),
                'identity_index', (SELECT description FROM indexes WHERE indrelid = c.oid AND indisreplident AND c.relreplident = 'i'))
            FROM tree JOIN pg_class c USING (oid)
            WHERE c.oid = ANY (ARRAY(SELECT oid FROM tree)) AND (c.oid = f.oid OR c.relkind <> 'p') ORDER BY c.oid <> f.oid, c.oid)
    )::text
), pg_snapshot_xmin(pg_current_snapshot())::text::int8 AS horizon,
    (CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_flush_lsn() END - '0/0')::int8 AS position,
    (CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_insert_lsn() END - '0/0')::int8 AS unflushed_end,
    f.relnatts::int8 AS last_column,
    ARRAY(SELECT attnum::int8 FROM pg_attribute WHERE attrelid = f.oid AND (
        attcollation >= 16384 AND (SELECT NOT collisdeterministic FROM pg_collation WHERE oid = attcollation)
        OR atttypid >= 16384 AND (SELECT proname = 'citextout' FROM pg_type t JOIN pg_proc p ON p.oid = typoutput WHERE t.oid = atttypid)
    )) AS folded_columns
FROM pg_class f JOIN pg_namespace n ON n.oid = f.relnamespace
WHERE f.oid = ANY ($1)
