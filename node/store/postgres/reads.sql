-- The functions that read messages. In a fleet's history, each message of a channel lies in another page of the table, so
-- each row that they visit may cost a read from the disk.
--
-- A relay also runs this file at its start if an earlier release has created the functions.

-- Up to 512 messages from `start` on, of about 256 KiB. Without any, one row tells the channel's first seq.
-- The setting twofold.page_rows asks for fewer. Unlike an argument, it does no harm with the earlier version.
CREATE OR REPLACE FUNCTION twofold.read_page(target bigint, start bigint)
RETURNS TABLE (first_seq bigint, seq bigint, epoch bigint, stored_ms bigint, expires_ms bigint, instance bigint,
               origin bytea, client_id bytea, meta bytea, body bytea)
LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
DECLARE
    most bigint := coalesce(nullif(current_setting('twofold.page_rows', true), '')::bigint, 512);
    first bigint;
    kept bigint;
    base bigint := (SELECT m.bytes_before FROM twofold.message m WHERE m.channel = target AND m.seq >= start
                    ORDER BY m.seq LIMIT 1);
BEGIN
    SELECT c.first_seq, c.head + 1 - c.first_seq INTO first, kept FROM twofold.channel c WHERE c.id = target;
    IF kept <= 1024 THEN -- two pages hold the channel, and cost less than a search or a replay in short ones
        most := 512;
    END IF;
    IF base IS NULL THEN
        first_seq := coalesce(first, 9223372036854775807);
        RETURN NEXT;
    END IF;
    RETURN QUERY
    SELECT first, p.seq, p.epoch, p.stored_ms, p.expires_ms, p.instance, p.origin, p.client_id, p.meta, p.body
    FROM (SELECT * FROM twofold.message m WHERE m.channel = target AND m.seq >= start ORDER BY m.seq LIMIT most) p
    WHERE p.bytes_before < base + 262144 ORDER BY p.seq;
END $$;

-- The first kept seq that is not older than `value`, or from which on at most `value` bytes are kept.
-- Retention's answer is near the first seq, so the search takes growing steps from there before it bisects.
CREATE OR REPLACE FUNCTION twofold.find_seq(target bigint, value bigint, by_bytes boolean)
RETURNS bigint LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
DECLARE
    low bigint;
    high bigint;
    total bigint;
    middle bigint;
    step bigint := 0;
BEGIN
    SELECT first_seq, head + 1, appended_bytes INTO low, high, total FROM twofold.channel WHERE id = target;
    WHILE low < high LOOP
        step := least(step, (high - low) / 2);
        middle := low + step;
        step := 4 * step + 3;
        IF (SELECT CASE WHEN by_bytes THEN total - bytes_before > value ELSE stored_ms < value END
            FROM twofold.message WHERE channel = target AND seq >= middle ORDER BY seq LIMIT 1) THEN
            low := middle + 1;
        ELSE
            high := middle;
        END IF;
    END LOOP;
    RETURN low;
END $$;
