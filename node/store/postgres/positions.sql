-- The positions of pushes (node/store/position.h). The relay runs this file and changes.sql in one transaction when
-- twofold.position does not exist. It only adds to the schema, and keeps its version.

-- generation = 0 marks a deleted position.
CREATE TABLE twofold.position (
    sender bytea NOT NULL,
    lane bigint NOT NULL,
    generation bigint NOT NULL,
    seq bigint NOT NULL,
    hash bigint NOT NULL,
    next bigint NOT NULL,
    lost bigint NOT NULL,
    expired bigint NOT NULL,
    left_at bigint NOT NULL,
    conflicts bigint NOT NULL,
    conflict_ms bigint NOT NULL,
    moved_ms bigint NOT NULL,
    target bigint NOT NULL,
    origin bigint NOT NULL,
    lost_ms bigint NOT NULL,
    changed xid8 NOT NULL DEFAULT pg_current_xact_id(),
    PRIMARY KEY (sender, lane)
);
CREATE INDEX position_changed ON twofold.position (changed);

-- Relays may have different roles.
DO $$
DECLARE
    g record;
BEGIN
    FOR g IN SELECT a.* FROM pg_class c, aclexplode(coalesce(c.relacl, acldefault('r', c.relowner))) a
             WHERE c.oid = 'twofold.cursor'::regclass LOOP
        EXECUTE format('GRANT %s ON twofold.position TO %s', g.privilege_type,
                       CASE g.grantee WHEN 0 THEN 'PUBLIC' ELSE g.grantee::regrole::text END);
    END LOOP;
END $$;

CREATE OR REPLACE FUNCTION twofold.stamp(generation bigint, hash bigint, next bigint) RETURNS bigint
LANGUAGE sql IMMUTABLE
RETURN CASE generation WHEN 0 THEN 0 ELSE hash # next # (generation << 48) END;

-- Sets a position if its stamp is `expected`. `v` has the columns from generation to lost_ms.
CREATE OR REPLACE FUNCTION twofold.set_position(who bytea, which bigint, expected bigint, v bigint[])
RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    IF v[1] = 0 THEN
        DELETE FROM twofold.position WHERE sender = who AND generation = 0 AND moved_ms < twofold.now_ms() - 86400000;
    END IF;
    UPDATE twofold.position
    SET (generation, seq, hash, next, lost, expired, left_at, conflicts, conflict_ms, moved_ms, target, origin, lost_ms,
         changed) =
        (v[1], v[2], v[3], v[4], v[5], v[6], v[7], v[8], v[9], v[10], v[11], v[12], v[13], pg_current_xact_id())
    WHERE sender = who AND lane = which AND twofold.stamp(generation, hash, next) = expected;
    IF FOUND OR expected <> 0 THEN
        RETURN FOUND;
    END IF;
    INSERT INTO twofold.position
    VALUES (who, which, v[1], v[2], v[3], v[4], v[5], v[6], v[7], v[8], v[9], v[10], v[11], v[12], v[13])
    ON CONFLICT DO NOTHING;
    RETURN FOUND;
END $$;

-- Like twofold.append. A message with runs[n] > 0 is pushed, and belongs to that element of the last three arrays. It has
-- outcome 6 unless its position is the expected one. It moves the position, and gets a key only `with_keys`.
CREATE OR REPLACE FUNCTION twofold.append_pushed(this_batch bigint, channels bigint[], lookups bigint[],
    instances bigint[], digests bigint[], times bigint[], expiries bigint[], origins bytea[], client_ids bytea[],
    metas bytea[], bodies bytea[], with_keys boolean, runs bigint[], source_seqs bigint[], hashes bigint[],
    senders bytea[], lanes bigint[], stamps bigint[])
RETURNS SETOF twofold.result LANGUAGE plpgsql SET enable_nestloop = off SET work_mem = '32MB' AS $$
DECLARE
    places tid[] := ARRAY(SELECT (SELECT p.ctid FROM twofold.position p
                                  WHERE p.sender = r.sender AND p.lane = r.lane AND p.generation <> 0 AND
                                        twofold.stamp(p.generation, p.hash, p.next) = r.stamp)
                          FROM unnest(senders, lanes, stamps) r (sender, lane, stamp));
BEGIN
    RETURN QUERY
    WITH target AS MATERIALIZED (
        SELECT *, times[array_position(channels, id)] < least(keys_since_ms, twofold.now_ms() - 60000) AS is_stale,
               (SELECT true FROM twofold.key k WHERE k.channel = id LIMIT 1) AS has_keys
        FROM twofold.channel WHERE id = ANY (channels) AND NOT deleted
    ), op AS (
        SELECT o.*, c.epoch, c.head, c.appended_bytes, c.closed, c.is_stale, c.head_ms, c.keys_since_ms,
               places[run] AS place,
               CASE WHEN has_keys THEN (SELECT k FROM twofold.key k WHERE k.channel = o.channel AND k.origin = o.origin
                                        AND k.client_id = o.client_id) END AS prior
        FROM (SELECT generate_series(1, cardinality(channels)) AS n, unnest(channels) AS channel,
                     unnest(lookups) <> 0 AS is_lookup, unnest(instances) AS instance, unnest(digests) AS digest,
                     unnest(times) AS proposed_ms, unnest(expiries) AS expires_ms, unnest(origins) AS origin,
                     unnest(client_ids) AS client_id, unnest(metas) AS meta, unnest(bodies) AS body,
                     unnest(runs) AS run) o
        LEFT JOIN target c ON c.id = o.channel
        OFFSET 0
    ), judged AS MATERIALIZED (
        SELECT op.*, length(client_id) + length(meta) + length(body) AS size,
               CASE WHEN head IS NULL THEN 3
                    WHEN run > 0 AND place IS NULL THEN 6
                    WHEN run > 0 AND closed THEN 2
                    WHEN (prior).stored_ms >= keys_since_ms OR (prior).batch = this_batch THEN 1
                    WHEN closed OR is_lookup THEN 2 WHEN is_stale AND run = 0 THEN 5 ELSE 0 END AS outcome
        FROM op
    ), fresh AS MATERIALIZED (
        SELECT n, channel, epoch, instance, digest, expires_ms, origin, client_id, meta, body, size, run,
               head + row_number() OVER w AS seq, greatest(head_ms, keys_since_ms, max(proposed_ms) OVER w) AS stored_ms,
               appended_bytes + sum(size) OVER w - size AS bytes_before
        FROM judged WHERE outcome = 0
        WINDOW w AS (PARTITION BY channel ORDER BY n ROWS UNBOUNDED PRECEDING)
    ), messages AS (
        INSERT INTO twofold.message
        SELECT channel, seq, epoch, stored_ms, expires_ms, instance, bytes_before, origin, client_id, meta, body
        FROM fresh
    ), keys AS (
        INSERT INTO twofold.key
        SELECT channel, seq, epoch, stored_ms, digest, this_batch, origin, client_id FROM fresh WHERE run = 0 OR with_keys
        ON CONFLICT (channel, origin, client_id) DO UPDATE
        SET seq = excluded.seq, epoch = excluded.epoch, stored_ms = excluded.stored_ms, digest = excluded.digest,
            batch = excluded.batch
    ), heads AS (
        UPDATE twofold.channel c
        SET head = t.head, head_ms = t.head_ms, appended_bytes = c.appended_bytes + t.size,
            changed = pg_current_xact_id()
        FROM (SELECT channel, max(seq) AS head, max(stored_ms) AS head_ms, sum(size) AS size
              FROM fresh GROUP BY channel) t
        WHERE c.id = t.channel AND c.id = ANY (channels)
    ), moved AS (
        UPDATE twofold.position p
        SET seq = source_seqs[t.last], hash = hashes[t.last], next = source_seqs[t.last] + 1, moved_ms = times[t.last],
            expired = least(p.expired + source_seqs[t.last] + 1 - least(p.next, source_seqs[t.first]) - t.taken,
                            1::bigint << 40),
            changed = pg_current_xact_id()
        FROM (SELECT place, min(n) AS first, max(n) AS last, count(*) AS taken
              FROM judged WHERE run > 0 AND outcome <= 1 GROUP BY place) t
        WHERE p.ctid = t.place AND p.ctid = ANY (places)
    )
    SELECT r.outcome::bigint, r.seq, r.epoch, r.stored_ms, r.digest
    FROM (SELECT n, 0 AS outcome, seq, epoch, stored_ms, digest FROM fresh
          UNION ALL
          SELECT n, CASE WHEN outcome = 1 AND (prior).batch = this_batch AND NOT is_lookup THEN 0 ELSE outcome END,
                 (prior).seq, (prior).epoch, (prior).stored_ms, (prior).digest
          FROM judged WHERE outcome <> 0) r
    ORDER BY r.n;
END $$;

-- Like twofold.commit_group, for a group that uses positions. They are locked after the channels, and the results of the
-- ops that set them come last. When it is repeated, pushes find their positions moved, and their senders ask again.
CREATE OR REPLACE FUNCTION twofold.commit_pushes(this_batch bigint, channels bigint[], lookups bigint[],
    instances bigint[], digests bigint[], times bigint[], expiries bigint[], origins bytea[], client_ids bytea[],
    metas bytea[], bodies bytea[], op_kinds bytea[], op_channels bigint[], op_epochs bigint[], op_values bigint[],
    op_times bigint[], op_owners bytea[], op_names bytea[],
    with_keys bigint, runs bigint[], source_seqs bigint[], hashes bigint[], senders bytea[], lanes bigint[], stamps bigint[],
    set_senders bytea[], set_lanes bigint[], set_stamps bigint[], set_values bigint[])
RETURNS SETOF twofold.result LANGUAGE plpgsql
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
BEGIN
    IF 'create'::bytea = ANY (op_kinds) THEN
        PERFORM FROM twofold.store FOR NO KEY UPDATE;
    END IF;
    PERFORM FROM twofold.channel WHERE id = ANY (channels || op_channels) ORDER BY id FOR NO KEY UPDATE;
    PERFORM (SELECT true FROM twofold.position p WHERE p.sender = r.sender AND p.lane = r.lane FOR UPDATE)
    FROM (SELECT DISTINCT * FROM unnest(senders || set_senders, lanes || set_lanes) u (sender, lane) ORDER BY 1, 2) r;
    IF cardinality(channels) > 0 THEN
        RETURN QUERY SELECT * FROM twofold.append_pushed(this_batch, channels, lookups, instances, digests, times, expiries,
            origins, client_ids, metas, bodies, with_keys <> 0, runs, source_seqs, hashes, senders, lanes, stamps);
    END IF;
    IF cardinality(op_kinds) > 0 THEN
        RETURN QUERY SELECT * FROM twofold.commit_group(this_batch, '{}', '{}', '{}', '{}', '{}', '{}', '{}', '{}', '{}',
            '{}', op_kinds, op_channels, op_epochs, op_values, op_times, op_owners, op_names);
    END IF;
    FOR i IN 1 .. cardinality(set_lanes) LOOP
        RETURN NEXT (CASE WHEN twofold.set_position(set_senders[i], set_lanes[i], set_stamps[i],
                                                    set_values[13 * i - 12 : 13 * i]) THEN 0 ELSE 6 END::bigint,
                     0::bigint, 0::bigint, 0::bigint, 0::bigint);
    END LOOP;
END $$;
