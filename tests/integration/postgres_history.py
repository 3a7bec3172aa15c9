"""Writes a fleet's history into a PostgreSQL store, and counts the work that relays cause in its server."""
from typing import NamedTuple

import postgres

SETTINGS = "shared_preload_libraries = pg_stat_statements\n"
STEP_MS = 20_000  # between two messages of a channel, as in the manual's fleet
BODY = 128
CLIENT_ID = 40  # about the length of a bridge's
ROWS_PER_COMMIT = 200_000

# The rows are in the order of their arrival, so the messages of a channel lie in different pages. twofold.append would
# need a call for each round to achieve that. Every tenth vehicle sends without a bridge, so its messages have keys.
APPEND = """
WITH fleet AS MATERIALIZED (SELECT *, sha256(split_part(name, '/', 3)::bytea) AS origin FROM twofold.channel
                            WHERE name LIKE 'cars/%' ORDER BY id FOR NO KEY UPDATE),
added AS (
    INSERT INTO twofold.message
    SELECT m.* FROM generate_series(1, {rounds}) n, LATERAL (
        SELECT id, head + n, epoch, head_ms + n * {step}::bigint, 0, 1, appended_bytes + (n - 1) * {size}, origin,
               lpad((head + n)::text, {client_id}, '0')::bytea, ''::bytea, '{body}'::bytea FROM fleet OFFSET 0) m
    RETURNING channel, seq, epoch, stored_ms, 0 AS digest, 0 AS batch, origin, client_id)
INSERT INTO twofold.key SELECT * FROM added WHERE channel IN (SELECT id FROM fleet WHERE name LIKE '%0/_') IS TRUE;
UPDATE twofold.channel SET head = head + {rounds}, head_ms = head_ms + {rounds} * {step}::bigint,
    appended_bytes = appended_bytes + {rounds} * {size}, changed = pg_current_xact_id() WHERE name LIKE 'cars/%'
"""


class Work(NamedTuple):
    statements: int
    rows: int  # that they returned
    buffers: int  # visits of a page


def create(server: postgres.Server, channels: int, rounds: int) -> None:
    """Makes the channels cars/GROUP/VEHICLE/0 to 3, with 700 in a group. That many rounds of messages will end now."""
    server.sql("CREATE EXTENSION pg_stat_statements; "
               "SELECT twofold.create_channel(format('cars/%s/%s/%s', n / 700, n / 4, n % 4), twofold.random_epoch()) "
               f"FROM generate_series(0, {channels - 1}) n; "
               f"UPDATE twofold.channel SET head_ms = twofold.now_ms() - {rounds * STEP_MS} - id * 5 % {STEP_MS} "
               "WHERE name LIKE 'cars/%'")


def append(server: postgres.Server, rounds: int, body: int = BODY, step_ms: int = STEP_MS) -> None:
    """Adds that many messages to each channel."""
    most = ROWS_PER_COMMIT // int(server.sql("SELECT count(*) FROM twofold.channel WHERE name LIKE 'cars/%'"))
    for done in range(0, rounds, most):
        server.sql("SET jit = off;" + APPEND.format(rounds=min(most, rounds - done), step=step_ms, body="x" * body,
                                                    client_id=CLIENT_ID, size=CLIENT_ID + body))


def plans(server: postgres.Server, pattern: str) -> int:
    """How often the statements that match were planned since reset_work. It needs pg_stat_statements.track_planning."""
    return int(server.sql(f"SELECT coalesce(sum(plans), 0) FROM pg_stat_statements WHERE query ~ '{pattern}'"))


def reset_work(server: postgres.Server) -> None:
    server.sql("SELECT pg_stat_statements_reset()")


def work(server: postgres.Server, pattern: str = "") -> Work:
    """Sums up the statements since reset_work that match a regular expression."""
    sums = server.sql("SELECT sum(calls), sum(rows), sum(shared_blks_hit + shared_blks_read) FROM pg_stat_statements "
                      f"WHERE query ~ '{pattern}'")
    return Work(*(int(value or 0) for value in sums.split("|")))
