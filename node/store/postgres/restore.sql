-- Starts new epochs if the database lacks a commit that a relay has seen, and returns the number of channels.
-- $1 to $4: the channel's id, epoch, head and head_ms after that commit. $5: when the relay saw it.
--
-- A row of twofold.garbage that is never due records the time, so that the store's other relays do not repeat this. That
-- needs no change of the schema, and the next restore takes the row away. A relay that runs through a failover renews only
-- the channels whose loss it has seen, so its row covers only the period from `high` to `low`, in which it was connected.
WITH verdict AS (
    SELECT coalesce(
        (SELECT c.head < $3 OR (c.head = $3 AND c.head_ms <> $4) OR
                (c.epoch <> $2 AND NOT EXISTS (SELECT FROM twofold.message WHERE channel = $1 AND seq = $3 AND epoch = $2)) OR
                EXISTS (SELECT FROM twofold.message m WHERE m.channel = $1 AND m.seq = $3 AND m.stored_ms <> $4)
         FROM twofold.channel c WHERE c.id = $1),
        -- The row of a deleted channel stays for a day.
        (SELECT last_channel < $1 OR $5 > twofold.now_ms() - 86400000 FROM twofold.store)) AS is_missing,
        EXISTS (SELECT FROM twofold.garbage WHERE due = 'infinity' AND low > $5 AND low <= twofold.now_ms() AND
                (high IS NULL OR (high <= $5 AND (SELECT epoch <> $2 FROM twofold.channel WHERE id = $1)))) AS is_handled
), recorded AS (
    INSERT INTO twofold.garbage (channel, kind, low, due)
    SELECT 0, 'tombstones', twofold.now_ms(), 'infinity' FROM verdict WHERE is_missing AND NOT is_handled
    RETURNING low
), renewed AS (
    UPDATE twofold.channel SET epoch = twofold.random_epoch(), changed = pg_current_xact_id()
    WHERE id = ANY (ARRAY(SELECT id FROM twofold.channel WHERE NOT deleted AND EXISTS (SELECT FROM recorded)
                          ORDER BY id FOR NO KEY UPDATE))
    RETURNING id
)
SELECT count(*) FROM renewed
