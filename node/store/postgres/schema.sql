-- Version 1 of the schema. The relay runs this file, commit.sql, reads.sql and resume.sql in one transaction when
-- twofold.store does not exist.
--
-- Unsigned 64-bit values are stored with the same bits in a bigint. Times are milliseconds since 1970 UTC.
-- A writer locks twofold.store if it creates a channel, and then its channels in the order of their ids. The locks last
-- until the commit, so ids and seqs become visible in order. Each write is one call, so that a frozen relay holds no lock.
-- The functions fix their planner settings, because a plan that is cached while a table is empty must still use its index.

CREATE TABLE twofold.store (
    version integer NOT NULL,
    id uuid NOT NULL DEFAULT gen_random_uuid(),
    last_channel bigint NOT NULL DEFAULT 0
);
-- A table in a publication cannot be updated without a primary key or another replica identity.
ALTER TABLE twofold.store REPLICA IDENTITY FULL;
INSERT INTO twofold.store (version) VALUES (1);

-- `changed` is the last transaction that wrote the row. A deleted row stays for a day, so that every relay sees it.
CREATE TABLE twofold.channel (
    id bigint PRIMARY KEY,
    epoch bigint NOT NULL,
    first_seq bigint NOT NULL DEFAULT 1,
    head bigint NOT NULL DEFAULT 0,
    head_ms bigint NOT NULL DEFAULT 0,
    keys_since_ms bigint NOT NULL DEFAULT 0,
    appended_bytes bigint NOT NULL DEFAULT 0,
    trimmed_bytes bigint NOT NULL DEFAULT 0,
    changed xid8 NOT NULL DEFAULT pg_current_xact_id(),
    closed boolean NOT NULL DEFAULT false,
    deleted boolean NOT NULL DEFAULT false,
    name text COLLATE "C" NOT NULL
);
CREATE UNIQUE INDEX channel_name ON twofold.channel (name) WHERE NOT deleted;
CREATE INDEX channel_changed ON twofold.channel (changed);

CREATE TABLE twofold.message (
    channel bigint NOT NULL,
    seq bigint NOT NULL,
    epoch bigint NOT NULL,
    stored_ms bigint NOT NULL,
    expires_ms bigint NOT NULL,
    instance bigint NOT NULL,
    bytes_before bigint NOT NULL, -- the channel's appended_bytes before this message
    origin bytea NOT NULL,
    client_id bytea NOT NULL,
    meta bytea NOT NULL,
    body bytea NOT NULL,
    PRIMARY KEY (channel, seq)
);

-- Deduplication keys, which outlive their messages. `batch` lets a relay recognize a commit whose reply it lost.
CREATE TABLE twofold.key (
    channel bigint NOT NULL,
    seq bigint NOT NULL,
    epoch bigint NOT NULL,
    stored_ms bigint NOT NULL,
    digest bigint NOT NULL,
    batch bigint NOT NULL,
    origin bytea NOT NULL,
    client_id bytea NOT NULL,
    PRIMARY KEY (channel, origin, client_id)
);
-- The predicate is always true. It keeps the planner from using this index to find a client id.
CREATE INDEX key_age ON twofold.key (channel, stored_ms) WHERE seq > 0;

-- next = 0 marks a deleted cursor.
CREATE TABLE twofold.cursor (
    channel bigint NOT NULL,
    epoch bigint NOT NULL,
    next bigint NOT NULL,
    moved_ms bigint NOT NULL,
    changed xid8 NOT NULL DEFAULT pg_current_xact_id(),
    owner bytea NOT NULL,
    name bytea NOT NULL,
    PRIMARY KEY (channel, owner, name)
);
CREATE INDEX cursor_changed ON twofold.cursor (changed);

-- Rows that are no longer served and that any relay may delete: messages by seq and keys by time, from low to below high.
CREATE TABLE twofold.garbage (
    channel bigint NOT NULL,
    kind text NOT NULL CHECK (kind IN ('messages', 'keys', 'tombstones')),
    low bigint,
    high bigint,
    due timestamptz NOT NULL DEFAULT now()
) WITH (vacuum_truncate = off); -- it keeps its pages, so that a trim needs no free space
ALTER TABLE twofold.garbage REPLICA IDENTITY FULL;
CREATE INDEX garbage_due ON twofold.garbage (due);

CREATE FUNCTION twofold.now_ms() RETURNS bigint LANGUAGE sql
RETURN floor(extract(epoch FROM clock_timestamp()) * 1000);

CREATE FUNCTION twofold.random_epoch() RETURNS bigint LANGUAGE sql
RETURN ('x' || left(md5(gen_random_uuid()::text), 16))::bit(64)::bigint;

-- Ids follow the clock, so that none is given out again after a failover has lost the newest channels.
CREATE FUNCTION twofold.next_channel() RETURNS bigint LANGUAGE sql AS $$
    UPDATE twofold.store SET last_channel = greatest(last_channel + 1, twofold.now_ms() * 16) RETURNING last_channel
$$;

-- The result of one op. outcome: 0 done, 1 duplicate, 2 closed (or, for a lookup, no key), 3 no channel, 4 limit reached,
-- 5 accepted so long ago that it may be stored with its key forgotten.
CREATE TYPE twofold.result AS (outcome bigint, seq bigint, epoch bigint, stored_ms bigint, digest bigint);

-- The fast way for new messages of one open channel. It fails with unique_violation if a key exists.
CREATE FUNCTION twofold.append_new(c twofold.channel, this_batch bigint, instances bigint[], digests bigint[],
                                   times bigint[], expiries bigint[], origins bytea[], client_ids bytea[],
                                   metas bytea[], bodies bytea[])
RETURNS SETOF twofold.result LANGUAGE plpgsql AS $$
DECLARE
    last bigint := c.head + cardinality(times);
    ms bigint := greatest(c.head_ms, (SELECT max(t) FROM unnest(times) t));
    total bigint;
BEGIN
    INSERT INTO twofold.key
    SELECT c.id, generate_series(c.head + 1, last), c.epoch, ms, unnest(digests), this_batch, unnest(origins),
           unnest(client_ids);
    INSERT INTO twofold.message
    SELECT c.id, seq, c.epoch, ms, expires_ms, instance,
           c.appended_bytes + sum(length(client_id) + length(meta) + length(body)) OVER (ROWS UNBOUNDED PRECEDING) -
           (length(client_id) + length(meta) + length(body)), origin, client_id, meta, body
    FROM (SELECT generate_series(c.head + 1, last) AS seq, unnest(expiries) AS expires_ms, unnest(instances) AS instance,
                 unnest(origins) AS origin, unnest(client_ids) AS client_id, unnest(metas) AS meta,
                 unnest(bodies) AS body) o;
    SELECT bytes_before + length(client_id) + length(meta) + length(body) INTO total
    FROM twofold.message WHERE channel = c.id AND seq = last;
    UPDATE twofold.channel SET head = last, head_ms = ms, appended_bytes = total, changed = pg_current_xact_id()
    WHERE id = c.id;
    RETURN QUERY SELECT 0::bigint, generate_series(c.head + 1, last), c.epoch, ms, unnest(digests);
END $$;

CREATE FUNCTION twofold.append(this_batch bigint, channels bigint[], lookups bigint[], instances bigint[],
                               digests bigint[], times bigint[], expiries bigint[], origins bytea[],
                               client_ids bytea[], metas bytea[], bodies bytea[])
RETURNS SETOF twofold.result LANGUAGE plpgsql SET enable_nestloop = off SET work_mem = '32MB' AS $$
BEGIN
    RETURN QUERY
    WITH target AS MATERIALIZED (
        SELECT *, times[array_position(channels, id)] < least(keys_since_ms, twofold.now_ms() - 60000) AS is_stale
        FROM twofold.channel WHERE id = ANY (channels) AND NOT deleted
    ), op AS (
        SELECT o.*, (SELECT k FROM twofold.key k
                     WHERE k.channel = o.channel AND k.origin = o.origin AND k.client_id = o.client_id) AS prior
        FROM (SELECT generate_series(1, cardinality(channels)) AS n, unnest(channels) AS channel,
                     unnest(lookups) <> 0 AS is_lookup, unnest(instances) AS instance, unnest(digests) AS digest,
                     unnest(times) AS proposed_ms, unnest(expiries) AS expires_ms, unnest(origins) AS origin,
                     unnest(client_ids) AS client_id, unnest(metas) AS meta, unnest(bodies) AS body) o
        OFFSET 0
    ), judged AS MATERIALIZED (
        SELECT op.*, c.epoch, c.head, c.appended_bytes, greatest(c.head_ms, c.keys_since_ms) AS least_ms,
               length(client_id) + length(meta) + length(body) AS size,
               CASE WHEN c.id IS NULL THEN 3
                    WHEN (prior).stored_ms >= c.keys_since_ms OR (prior).batch = this_batch THEN 1
                    WHEN c.closed OR is_lookup THEN 2 WHEN c.is_stale THEN 5 ELSE 0 END AS outcome
        FROM op LEFT JOIN target c ON c.id = op.channel
    ), fresh AS MATERIALIZED (
        SELECT n, channel, epoch, instance, digest, expires_ms, origin, client_id, meta, body, size,
               (prior).seq IS NOT NULL AS replaces, head + row_number() OVER w AS seq,
               greatest(least_ms, max(proposed_ms) OVER w) AS stored_ms,
               appended_bytes + sum(size) OVER w - size AS bytes_before
        FROM judged WHERE outcome = 0
        WINDOW w AS (PARTITION BY channel ORDER BY n ROWS UNBOUNDED PRECEDING)
    ), messages AS (
        INSERT INTO twofold.message
        SELECT channel, seq, epoch, stored_ms, expires_ms, instance, bytes_before, origin, client_id, meta, body
        FROM fresh
    ), new_keys AS (
        INSERT INTO twofold.key
        SELECT channel, seq, epoch, stored_ms, digest, this_batch, origin, client_id FROM fresh WHERE NOT replaces
    ), forgotten_keys AS (
        INSERT INTO twofold.key
        SELECT channel, seq, epoch, stored_ms, digest, this_batch, origin, client_id FROM fresh WHERE replaces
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
    )
    SELECT r.outcome::bigint, r.seq, r.epoch, r.stored_ms, r.digest
    FROM (SELECT n, 0 AS outcome, seq, epoch, stored_ms, digest FROM fresh
          UNION ALL
          SELECT n, CASE WHEN outcome = 1 AND (prior).batch = this_batch AND NOT is_lookup THEN 0 ELSE outcome END,
                 (prior).seq, (prior).epoch, (prior).stored_ms, (prior).digest
          FROM judged WHERE outcome <> 0) r
    ORDER BY r.n;
END $$;

-- Returns the id in `seq`.
CREATE FUNCTION twofold.create_channel(wanted text, new_epoch bigint) RETURNS twofold.result LANGUAGE plpgsql AS $$
DECLARE
    c twofold.channel;
BEGIN
    SELECT * INTO c FROM twofold.channel WHERE name = wanted AND NOT deleted;
    IF NOT FOUND THEN
        INSERT INTO twofold.channel (id, epoch, name) VALUES (twofold.next_channel(), new_epoch, wanted)
        RETURNING * INTO c;
    END IF;
    RETURN (0::bigint, c.id, c.epoch, 0::bigint, 0::bigint);
END $$;

CREATE FUNCTION twofold.set_cursor(target bigint, who bytea, label bytea, new_epoch bigint, new_next bigint, at_ms bigint)
RETURNS bigint LANGUAGE plpgsql AS $$
BEGIN
    IF new_next = 0 THEN
        UPDATE twofold.cursor SET next = 0, moved_ms = twofold.now_ms(), changed = pg_current_xact_id()
        WHERE channel = target AND owner = who AND name = label AND next > 0;
        IF FOUND THEN
            INSERT INTO twofold.garbage VALUES (target, 'tombstones', NULL, NULL, now() + interval '25 hours');
        END IF;
        RETURN 0;
    END IF;
    IF NOT EXISTS (SELECT FROM twofold.cursor WHERE channel = target AND owner = who AND name = label AND next > 0) THEN
        IF (SELECT count(*) FROM twofold.cursor WHERE channel = target AND next > 0) >= 1024 THEN
            RETURN 4;
        END IF;
    END IF;
    INSERT INTO twofold.cursor AS c (channel, epoch, next, moved_ms, owner, name)
    VALUES (target, new_epoch, new_next, at_ms, who, label)
    ON CONFLICT (channel, owner, name) DO UPDATE
    SET epoch = new_epoch, next = new_next, moved_ms = at_ms, changed = pg_current_xact_id()
    WHERE c.epoch <> new_epoch OR c.next < new_next;
    RETURN 0;
END $$;

-- Closes, trims or deletes a channel, forgets its keys or sets its epoch. `value` is a seq or a time.
CREATE FUNCTION twofold.change_channel(c twofold.channel, kind text, op_epoch bigint, value bigint)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    first bigint := c.first_seq;
    since bigint := c.keys_since_ms;
BEGIN
    IF kind = 'trim' AND op_epoch IN (0, c.epoch) THEN
        first := greatest(first, least(value, c.head + 1));
    ELSIF kind = 'forget' THEN
        since := greatest(since, value);
    ELSIF kind = 'delete' THEN
        first := c.head + 1;
        since := 9223372036854775807;
        DELETE FROM twofold.cursor WHERE channel = c.id;
        INSERT INTO twofold.garbage VALUES (c.id, 'tombstones', NULL, NULL, now() + interval '25 hours');
    END IF;
    IF first > c.first_seq THEN
        INSERT INTO twofold.garbage VALUES (c.id, 'messages', c.first_seq, first);
        c.trimmed_bytes := coalesce((SELECT bytes_before FROM twofold.message WHERE channel = c.id AND seq >= first
                                     ORDER BY seq LIMIT 1), c.appended_bytes);
    END IF;
    IF since > c.keys_since_ms THEN
        INSERT INTO twofold.garbage VALUES (c.id, 'keys', c.keys_since_ms, since);
    END IF;
    UPDATE twofold.channel
    SET first_seq = first, keys_since_ms = since, trimmed_bytes = c.trimmed_bytes, closed = closed OR kind = 'close',
        deleted = kind = 'delete', epoch = CASE kind WHEN 'epoch' THEN op_epoch ELSE epoch END,
        changed = pg_current_xact_id()
    WHERE id = c.id;
END $$;

-- All that was committed after the snapshot `known`, read in one snapshot. The rows, by `part`:
--   0  the new snapshot in `name`, the clock in `ms`, and in `flags` whether garbage is due
--   1  channels; flags: 1 closed, 2 deleted
--   2  cursors, with their position in `seq`; deleted ones come first
CREATE FUNCTION twofold.changes(known pg_snapshot)
RETURNS TABLE (part bigint, id bigint, name bytea, owner bytea, epoch bigint, seq bigint, ms bigint, flags bigint,
               first_seq bigint, keys_since_ms bigint, appended_bytes bigint, trimmed_bytes bigint)
LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
DECLARE
    newer xid8 := pg_snapshot_xmax(known);
    running xid8[] := ARRAY(SELECT pg_snapshot_xip(known));
BEGIN
    name := pg_current_snapshot()::text::bytea;
    part := 0;
    ms := twofold.now_ms();
    flags := (EXISTS (SELECT FROM twofold.garbage WHERE due <= now()))::integer;
    RETURN NEXT;
    RETURN QUERY
    SELECT 1::bigint, c.id, c.name::bytea, NULL::bytea, c.epoch, c.head, c.head_ms,
           (c.closed::integer + 2 * c.deleted::integer)::bigint, c.first_seq, c.keys_since_ms, c.appended_bytes,
           c.trimmed_bytes
    FROM (SELECT * FROM twofold.channel WHERE changed >= newer
          UNION ALL SELECT * FROM twofold.channel WHERE changed = ANY (running)) c
    ORDER BY c.id + 0;
    RETURN QUERY
    SELECT 2::bigint, c.channel, c.name, c.owner, c.epoch, c.next, c.moved_ms, 0::bigint, 0::bigint, 0::bigint,
           0::bigint, 0::bigint
    FROM (SELECT * FROM twofold.cursor WHERE changed >= newer
          UNION ALL SELECT * FROM twofold.cursor WHERE changed = ANY (running)) c
    ORDER BY c.next;
END $$;

-- An estimate: every message from the oldest key on has a key.
CREATE FUNCTION twofold.count_keys(target bigint) RETURNS bigint LANGUAGE sql STABLE AS $$
    SELECT c.head + 1 - (SELECT k.seq FROM twofold.key k
                         WHERE k.channel = c.id AND k.stored_ms >= c.keys_since_ms AND k.seq > 0
                         ORDER BY k.stored_ms LIMIT 1)
    FROM twofold.channel c WHERE c.id = target
$$;

-- Deletes garbage for a few milliseconds, without waiting for a writer. Returns 1 if there may be more.
CREATE FUNCTION twofold.sweep() RETURNS bigint LANGUAGE plpgsql
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
DECLARE
    job record;
    reached bigint;
BEGIN
    LOOP
        SELECT ctid AS place, * INTO job FROM twofold.garbage WHERE due <= now() ORDER BY due
        LIMIT 1 FOR UPDATE SKIP LOCKED;
        IF NOT FOUND THEN
            RETURN 0;
        END IF;
        reached := NULL;
        IF job.kind = 'messages' THEN
            SELECT max(seq) + 1 INTO reached
            FROM (SELECT seq, bytes_before - min(bytes_before) OVER () AS bytes
                  FROM (SELECT seq, bytes_before FROM twofold.message
                        WHERE channel = job.channel AND seq >= job.low AND seq < job.high ORDER BY seq LIMIT 2000) m) m
            WHERE bytes < 4194304;
            DELETE FROM twofold.message WHERE channel = job.channel AND seq >= job.low AND seq < reached;
        ELSIF job.kind = 'keys' THEN
            WITH gone AS (
                DELETE FROM twofold.key WHERE ctid = ANY (ARRAY(
                    SELECT ctid FROM twofold.key
                    WHERE channel = job.channel AND stored_ms >= job.low AND stored_ms < job.high AND seq > 0
                    ORDER BY stored_ms LIMIT 2000 FOR UPDATE SKIP LOCKED))
                RETURNING stored_ms)
            SELECT max(stored_ms) INTO reached FROM gone;
        ELSE
            DELETE FROM twofold.cursor WHERE ctid = ANY (ARRAY(
                SELECT ctid FROM twofold.cursor
                WHERE channel = job.channel AND next = 0 AND moved_ms < twofold.now_ms() - 86400000
                FOR UPDATE SKIP LOCKED));
            DELETE FROM twofold.channel WHERE id = job.channel AND deleted;
        END IF;
        IF reached IS NULL THEN
            DELETE FROM twofold.garbage WHERE ctid = job.place;
        ELSE
            UPDATE twofold.garbage SET low = reached, due = now() WHERE ctid = job.place;
        END IF;
        IF clock_timestamp() > statement_timestamp() + interval '5 milliseconds' THEN
            RETURN 1;
        END IF;
    END LOOP;
END $$;
