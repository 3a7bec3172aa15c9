-- Replaces twofold.set_cursor by a version in which a transaction can lift the limit of 1024 cursors in a channel. The
-- relay runs this file whenever it connects. It fails silently for a role that does not own the function, and the limit
-- then stays.
DO $upgrade$
BEGIN
    IF pg_get_functiondef('twofold.set_cursor'::regproc) LIKE '%twofold.cursor_limit%' THEN
        RETURN;
    END IF;
    CREATE OR REPLACE FUNCTION twofold.set_cursor(target bigint, who bytea, label bytea, new_epoch bigint,
                                                  new_next bigint, at_ms bigint)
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
        IF current_setting('twofold.cursor_limit', true) IS DISTINCT FROM 'off' THEN
            IF NOT EXISTS (SELECT FROM twofold.cursor
                           WHERE channel = target AND owner = who AND name = label AND next > 0) THEN
                IF (SELECT count(*) FROM twofold.cursor WHERE channel = target AND next > 0) >= 1024 THEN
                    RETURN 4;
                END IF;
            END IF;
        END IF;
        INSERT INTO twofold.cursor AS c (channel, epoch, next, moved_ms, owner, name)
        VALUES (target, new_epoch, new_next, at_ms, who, label)
        ON CONFLICT (channel, owner, name) DO UPDATE
        SET epoch = new_epoch, next = new_next, moved_ms = at_ms, changed = pg_current_xact_id()
        WHERE c.epoch <> new_epoch OR c.next < new_next;
        RETURN 0;
    END $$;
EXCEPTION WHEN OTHERS THEN
    NULL;
END $upgrade$;

SELECT pg_get_functiondef('twofold.set_cursor'::regproc) LIKE '%twofold.cursor_limit%';
