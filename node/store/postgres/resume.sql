-- Every relay calls twofold.resume when it connects, so this function also keeps out the releases before 0.8. They lack
-- the first lock of TF_PG_ANNOUNCE_SQL. A relay runs this file after schema.sql, or if the function has no such check.

-- A relay calls this whenever it connects, with the store and the heads that it has seen. A channel whose head is gone
-- or different has lost commits, and gets a new epoch. So has one that vanished without a deleted row, unless the relay
-- was away for long enough to have missed that row. Returns the number of these channels.
CREATE OR REPLACE FUNCTION twofold.resume(known_version bigint, known_id bytea, known_ms bigint, ids bigint[],
                                          epochs bigint[], heads bigint[], times bigint[], names bytea[])
RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    lost bigint[];
    vanished bigint;
BEGIN
    -- Only an unlock shows that this session has a lock. Meanwhile, other relays see the lock of the transaction.
    PERFORM pg_advisory_xact_lock(1953984360, pg_backend_pid());
    IF NOT pg_advisory_unlock(1953984360, pg_backend_pid()) THEN
        RAISE 'this store needs twofold 0.8 or later, and a role that may use twofold.position';
    END IF;
    PERFORM pg_advisory_lock(1953984360, pg_backend_pid());
    IF NOT EXISTS (SELECT FROM twofold.store WHERE uuid_send(id) = known_id) THEN
        RAISE 'the database now holds a different store; restart the relay to use it';
    ELSIF NOT EXISTS (SELECT FROM twofold.store WHERE version = known_version) THEN
        RAISE 'the schema has a newer version; upgrade twofold';
    ELSIF EXISTS (SELECT FROM unnest('{store,channel,message,key,cursor,garbage}'::text[]) t,
                              unnest('{select,insert,update,delete}'::text[]) p
                  WHERE NOT has_table_privilege('twofold.' || t, p)) THEN
        RAISE 'permission denied: role % needs SELECT, INSERT, UPDATE and DELETE on all tables in schema twofold',
              current_user;
    END IF;
    -- A restored dump holds transaction ids of another server.
    UPDATE twofold.channel SET changed = pg_current_xact_id() WHERE changed >= pg_snapshot_xmax(pg_current_snapshot());
    UPDATE twofold.cursor SET changed = pg_current_xact_id() WHERE changed >= pg_snapshot_xmax(pg_current_snapshot());
    lost := ARRAY(
        SELECT c.id FROM unnest(ids, epochs, heads, times) AS seen (id, epoch, head, ms)
        JOIN twofold.channel c ON c.id = seen.id AND c.epoch = seen.epoch AND NOT c.deleted
        WHERE c.head < seen.head OR (c.head = seen.head AND c.head_ms <> seen.ms) OR
              (c.head > seen.head AND
               (SELECT m.stored_ms FROM twofold.message m WHERE m.channel = c.id AND m.seq = seen.head) <> seen.ms)
        ORDER BY c.id FOR NO KEY UPDATE OF c);
    UPDATE twofold.channel SET epoch = twofold.random_epoch(), changed = pg_current_xact_id() WHERE id = ANY (lost);
    WITH missing AS (
        SELECT * FROM unnest(ids, names) AS seen (id, name)
        WHERE known_ms > twofold.now_ms() - 86400000 AND NOT EXISTS (SELECT FROM twofold.channel c WHERE c.id = seen.id)
    ), again AS (
        INSERT INTO twofold.channel (id, epoch, name)
        SELECT id, twofold.random_epoch(), encode(name, 'escape') FROM missing ORDER BY id ON CONFLICT DO NOTHING
    )
    SELECT count(*) INTO vanished FROM missing;
    RETURN cardinality(lost) + vanished;
END $$;
