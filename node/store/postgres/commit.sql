-- The function that commits a group. A relay runs this file after schema.sql, or at its start if the function has no
-- short path for a lone message.

-- Commits one group: the appends, then the other ops. Returns a row for each, in that order. It can be repeated.
-- The locks are logged, so the commit waits for a synchronous standby even if every append is a duplicate.
CREATE OR REPLACE FUNCTION twofold.commit_group(this_batch bigint, channels bigint[], lookups bigint[],
    instances bigint[], digests bigint[], times bigint[], expiries bigint[], origins bytea[], client_ids bytea[],
    metas bytea[], bodies bytea[], op_kinds bytea[], op_channels bigint[], op_epochs bigint[], op_values bigint[],
    op_times bigint[], op_owners bytea[], op_names bytea[])
RETURNS SETOF twofold.result LANGUAGE plpgsql
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
DECLARE
    c twofold.channel;
    kind text;
    outcome bigint;
    is_appended boolean := false;
BEGIN
    -- Short path: one new message for an open channel. Starting the plan of twofold.append costs more than these writes.
    IF cardinality(channels) = 1 AND lookups[1] = 0 AND cardinality(op_kinds) = 0 THEN
        SELECT * INTO c FROM twofold.channel WHERE id = channels[1] FOR NO KEY UPDATE;
        IF NOT c.closed AND NOT c.deleted AND c.keys_since_ms <= times[1] THEN
            c.head := c.head + 1;
            c.head_ms := greatest(c.head_ms, times[1]);
            INSERT INTO twofold.key
            VALUES (c.id, c.head, c.epoch, c.head_ms, digests[1], this_batch, origins[1], client_ids[1])
            ON CONFLICT DO NOTHING;
            IF FOUND THEN
                INSERT INTO twofold.message
                VALUES (c.id, c.head, c.epoch, c.head_ms, expiries[1], instances[1], c.appended_bytes, origins[1],
                        client_ids[1], metas[1], bodies[1]);
                UPDATE twofold.channel
                SET head = c.head, head_ms = c.head_ms, changed = pg_current_xact_id(),
                    appended_bytes = appended_bytes + length(client_ids[1]) + length(metas[1]) + length(bodies[1])
                WHERE id = c.id;
                RETURN NEXT (0::bigint, c.head, c.epoch, c.head_ms, digests[1]);
                RETURN;
            END IF;
        END IF;
        c := NULL;
    END IF;
    IF 'create'::bytea = ANY (op_kinds) THEN
        PERFORM FROM twofold.store FOR NO KEY UPDATE;
    END IF;
    PERFORM FROM twofold.channel WHERE id = ANY (channels || op_channels) ORDER BY id FOR NO KEY UPDATE;
    IF cardinality(channels) >= 16 AND channels[1] = ALL (channels) AND 0 = ALL (lookups) THEN
        SELECT * INTO c FROM twofold.channel
        WHERE id = channels[1] AND NOT closed AND NOT deleted AND keys_since_ms <= times[1];
    END IF;
    IF c.id IS NOT NULL THEN
        BEGIN
            RETURN QUERY SELECT * FROM twofold.append_new(c, this_batch, instances, digests, times, expiries, origins,
                                                          client_ids, metas, bodies);
            is_appended := true;
        EXCEPTION WHEN unique_violation THEN
        END;
    END IF;
    IF cardinality(channels) > 0 AND NOT is_appended THEN
        RETURN QUERY SELECT * FROM twofold.append(this_batch, channels, lookups, instances, digests, times, expiries,
                                                  origins, client_ids, metas, bodies);
    END IF;
    FOR i IN 1 .. cardinality(op_kinds) LOOP
        kind := encode(op_kinds[i], 'escape');
        IF kind = 'create' THEN
            RETURN NEXT twofold.create_channel(encode(op_names[i], 'escape'), op_epochs[i]);
            CONTINUE;
        END IF;
        outcome := 0;
        SELECT * INTO c FROM twofold.channel WHERE id = op_channels[i];
        IF NOT FOUND OR c.deleted THEN
            outcome := CASE kind WHEN 'delete' THEN 0 ELSE 3 END;
        ELSIF kind = 'confirm' AND op_epochs[i] <> c.epoch THEN
            NULL; -- a position in a history that was lost
        ELSIF kind IN ('cursor', 'confirm') THEN
            outcome := twofold.set_cursor(c.id, op_owners[i], op_names[i], op_epochs[i], op_values[i], op_times[i]);
        ELSE
            PERFORM twofold.change_channel(c, kind, op_epochs[i], op_values[i]);
        END IF;
        RETURN NEXT (outcome, 0::bigint, 0::bigint, 0::bigint, 0::bigint);
    END LOOP;
END $$;
