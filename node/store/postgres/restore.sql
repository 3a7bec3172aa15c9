-- Starts new epochs if the database lacks commits that a relay saw in its last run, and returns the number of channels.
-- $1 to $5: the records of last_commit.h, oldest first.
--
-- The first relay to use the store after a loss renews every channel, because other relays may have seen more. Any later
-- one renews only the channels that have lost commits and still have their epoch, as twofold.resume does.
--
-- A row of twofold.garbage that is never due records when a loss was handled. That needs no change of the schema, and the
-- next restore takes the row away.
WITH seen AS (
    SELECT DISTINCT ON (id) *
    FROM unnest($1, $2, $3, $4, $5) WITH ORDINALITY AS s (id, epoch, head, head_ms, seen_ms, place)
    ORDER BY id, place DESC
), missing AS (
    SELECT s.id, s.epoch FROM seen s
    LEFT JOIN twofold.channel c USING (id)
    LEFT JOIN LATERAL (SELECT epoch, stored_ms FROM twofold.message WHERE channel = s.id AND seq = s.head LIMIT 1) m ON true
    WHERE CASE WHEN s.epoch = 0
        THEN NOT c.deleted OR (SELECT last_channel < s.id FROM twofold.store)
        WHEN c.id IS NULL -- The row of a deleted channel stays for a day.
        THEN (SELECT last_channel < s.id OR s.seen_ms > twofold.now_ms() - 86400000 FROM twofold.store)
        ELSE c.head < s.head OR (c.head = s.head AND c.head_ms <> s.head_ms) OR m.stored_ms <> s.head_ms OR
             (c.epoch <> s.epoch AND m.epoch IS DISTINCT FROM s.epoch) END
), used (ms) AS (
    SELECT low FROM twofold.garbage WHERE due = 'infinity' UNION ALL SELECT head_ms FROM twofold.channel
), as_first AS (
    INSERT INTO twofold.garbage (channel, kind, low, due)
    SELECT 0, 'tombstones', twofold.now_ms(), 'infinity' WHERE EXISTS (SELECT FROM missing) AND NOT EXISTS
        (SELECT FROM used WHERE ms > (SELECT seen_ms FROM seen ORDER BY place DESC LIMIT 1) AND ms <= twofold.now_ms())
        AND pg_try_advisory_xact_lock(1953984358, 4) -- No relay is connected (TF_PG_ANNOUNCE_SQL).
    RETURNING low
), renewed AS (
    UPDATE twofold.channel SET epoch = twofold.random_epoch(), changed = pg_current_xact_id()
    WHERE id = ANY (ARRAY(SELECT id FROM twofold.channel
                          WHERE NOT deleted AND (EXISTS (SELECT FROM as_first) OR (id, epoch) IN (TABLE missing))
                          ORDER BY id FOR NO KEY UPDATE))
    RETURNING id
)
SELECT count(*) FROM renewed
