-- Describes the table $2 of the schema $1 as JSON. Both are lists of spellings, the preferred one first.
-- It reads only catalogs, so it never waits for a lock on the table.
WITH RECURSIVE found AS (
    SELECT c.*, n.nspname FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
    WHERE n.nspname = ANY ($1::text[]::name[]) AND c.relname = ANY ($2::text[]::name[])
    ORDER BY n.nspname <> ($1::text[])[1], c.relname <> ($2::text[])[1] LIMIT 1
), tree AS (
    SELECT oid FROM found
    UNION ALL
    SELECT c.oid FROM tree JOIN pg_inherits i ON i.inhparent = tree.oid JOIN pg_class c ON c.oid = i.inhrelid AND c.relispartition
), indexes AS (
    SELECT i.indrelid, i.indisprimary, i.indisreplident, json_build_object(
        'is_deferrable', NOT i.indimmediate,
        'columns', json_agg(a.attname ORDER BY k.place),
        'comparisons', json_agg(json_build_array(
            format('%I OPERATOR(%s.=)', a.attname, o.opcnamespace::regnamespace),
            format_type(CASE WHEN t.typtype = 'd' THEN t.typbasetype ELSE t.oid END, -1)) ORDER BY k.place)
    ) AS description
    FROM tree JOIN pg_index i ON i.indrelid = tree.oid AND i.indisvalid AND (i.indisprimary OR i.indisreplident)
    CROSS JOIN unnest(i.indkey::int2[], i.indclass::oid[]) WITH ORDINALITY k (attnum, class, place)
    JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = k.attnum
    JOIN pg_type t ON t.oid = a.atttypid
    JOIN pg_opclass o ON o.oid = k.class
    GROUP BY i.indexrelid, i.indrelid, i.indisprimary, i.indisreplident, i.indimmediate
)
SELECT json_build_object(
    'oid', f.oid::int8, 'schema', f.nspname, 'name', f.relname, 'sql_name', f.oid::regclass, 'kind', f.relkind,
    'is_system_table', f.oid < 16384,
    'can_publish_generated', current_setting('server_version_num')::int >= 180000,
    'may_use_schema', has_schema_privilege(f.relnamespace, 'USAGE'),
    'is_owned', pg_has_role(f.relowner, 'USAGE'),
    'hides_rows', row_security_active(f.oid),
    'primary_key', (SELECT description FROM indexes WHERE indrelid = f.oid AND indisprimary),
    'columns', ARRAY(
        SELECT json_build_object(
            'name', attname, 'type_oid', atttypid::int8, 'type_modifier', atttypmod, 'is_captured', attgenerated = '',
            'generation', CASE attgenerated WHEN 's' THEN 'Stored' WHEN 'v' THEN 'Virtual' END,
            'may_select', has_column_privilege(f.oid, attnum, 'SELECT') IS TRUE)
        FROM pg_attribute WHERE attrelid = f.oid AND attnum > 0 AND NOT attisdropped ORDER BY attnum),
    'parts', ARRAY(
        SELECT json_build_object(
            'oid', c.oid::int8, 'sql_name', c.oid::regclass, 'is_logged', c.relpersistence = 'p' AND c.relkind <> 'f',
            'identity', c.relreplident,
            'has_primary_key', EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indisprimary AND indisvalid AND indimmediate),
            'identity_index', (SELECT description FROM indexes WHERE indrelid = c.oid AND indisreplident AND c.relreplident = 'i'))
        FROM tree JOIN pg_class c USING (oid) WHERE c.oid = f.oid OR c.relkind <> 'p' ORDER BY c.oid <> f.oid, c.oid)
)::text
FROM found f
