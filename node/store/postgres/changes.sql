-- The function that keeps a relay's replica current. A relay runs this file after positions.sql, or at its start if the
-- function has no short path.

-- The rows of twofold.changes, and then part 3: positions, with their stored form (FORMAT.md, L38) in `name`.
CREATE OR REPLACE FUNCTION twofold.changes_with_positions(known pg_snapshot)
RETURNS TABLE (part bigint, id bigint, name bytea, owner bytea, epoch bigint, seq bigint, ms bigint, flags bigint,
               first_seq bigint, keys_since_ms bigint, appended_bytes bigint, trimmed_bytes bigint)
LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
DECLARE
    newer xid8 := pg_snapshot_xmax(known);
    running xid8[];
BEGIN
    -- Short path: no transaction was running at `known`, and only channels have changed since.
    IF pg_snapshot_xmin(known) = newer THEN
        SELECT (EXISTS (SELECT FROM twofold.garbage WHERE due <= now()))::integer INTO flags
        WHERE NOT EXISTS (SELECT FROM twofold.cursor WHERE changed >= newer) AND
              NOT EXISTS (SELECT FROM twofold.position WHERE changed >= newer);
        IF FOUND THEN
            part := 0;
            name := pg_current_snapshot()::text::bytea;
            ms := twofold.now_ms();
            RETURN NEXT;
            RETURN QUERY
            SELECT 1::bigint, c.id, c.name::bytea, NULL::bytea, c.epoch, c.head, c.head_ms,
                   (c.closed::integer + 2 * c.deleted::integer)::bigint, c.first_seq, c.keys_since_ms, c.appended_bytes,
                   c.trimmed_bytes
            FROM twofold.channel c WHERE changed >= newer ORDER BY c.id + 0;
            RETURN;
        END IF;
    END IF;
    running := ARRAY(SELECT pg_snapshot_xip(known));
    RETURN QUERY SELECT * FROM twofold.changes(known);
    part := 3;
    FOR name IN
        SELECT set_byte(decode('00', 'hex'), 0, length(p.sender)) || p.sender || int8send(p.lane) ||
               int8send(p.generation) || int8send(p.seq) || int8send(p.hash) || int8send(p.next) || int8send(p.lost) ||
               int8send(p.expired) || int8send(p.left_at) || int8send(p.conflicts) || int8send(p.conflict_ms) ||
               int8send(p.moved_ms) || int8send(p.target) || int8send(p.origin) || int8send(p.lost_ms)
        FROM (SELECT * FROM twofold.position WHERE changed >= newer
              UNION ALL SELECT * FROM twofold.position WHERE changed = ANY (running)) p
    LOOP
        RETURN NEXT;
    END LOOP;
END $$;
