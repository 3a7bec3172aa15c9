#include "node/rpc/small.h"

#include "node/rpc/service.h"
#include "paths/link_metered.h"

#define TINY ((size_t)TF_SEGMENT_DATA_MAX / 2) /* a backlog fills its batches */
#define URGENT_MAX (2 * TF_SMALL_MAX)
#define LIGHT_RATE 32768u /* bytes a second; as for a light flow */
#define LIGHT_BURST TF_SECOND
#define HEAVY_SPAN (10 * TF_SECOND) /* a backlog sends another piece in this time, even on a crawling uplink */

bool tf_small_is_heavy(const tf_source *source, const tf_conn *conn)
{
    return conn->rpc->now < source->heavy_until;
}

/* Video, a backlog in a circuit, and one with a small window all look fresh, so only their rate shows them (scenario
 * default-frames). A slow route hides that rate, so large messages then prolong the verdict. */
static void count_output(tf_source *source, tf_conn *conn, size_t len)
{
    const tf_time now = conn->rpc->now;
    const tf_time until = tf_time_max(source->loaded_until, now) + len * TF_SECOND / LIGHT_RATE;
    const bool continues = tf_small_is_heavy(source, conn) && len > TINY && tf_link_reserves_main(conn->link);
    source->loaded_until = tf_time_min(until, now + LIGHT_BURST);
    if (until > now + LIGHT_BURST || continues) {
        source->heavy_until = now + HEAVY_SPAN;
        if (source->is_prompt) {
            conn->scheduler.heavy_circuit_until = source->heavy_until;
        }
    }
}

/* A session replaces a circuit that is too slow, and continues its backlog there (scenario default-relayed-backlog). */
void tf_small_note_circuit(const tf_conn *conn, tf_source *source)
{
    if (tf_link_reserves_main(conn->link)) {
        source->heavy_until = conn->scheduler.heavy_circuit_until;
    }
}

/* A circuit joins small messages into large records (scenario default-relayed-fades). */
static bool is_small(const tf_source *source, const tf_conn *conn, size_t len)
{
    const bool is_heavy = tf_small_is_heavy(source, conn);
    if (source->traffic.unmetered_only || (is_heavy && source->is_prompt)) {
        return false;
    }
    if (is_heavy || source->has_flows) {
        return len <= TINY;
    }
    return source->is_prompt || len <= (source->traffic.priority == TF_PRIORITY_HIGH ? URGENT_MAX : TF_SMALL_MAX);
}

bool tf_small_excludes(const tf_source *source, const tf_conn *conn, size_t len)
{
    return tf_link_reserves_main(conn->link) && !is_small(source, conn, len);
}

/* The acks and credits for a backlog are short too, but would keep the metered uplink busy as long as it lasts. They are
 * sent outside turns. A circuit sends the acks of its inner link once. */
void tf_small_note_message(tf_conn *conn, tf_outgoing message)
{
    const tf_turn *turn = &conn->scheduler.turn;
    tf_small_output *output = &conn->scheduler.small;
    bool fits = message.len <= TF_SMALL_MAX;
    bool may_be_ack = !message.is_for_program;
    if (turn->source != NULL) {
        count_output(turn->source, conn, message.len);
        fits = turn->is_fresh && is_small(turn->source, conn, message.len);
        may_be_ack = turn->source->sends_once;
    }
    output->has_earlier = output->has_earlier || output->is_newest;
    output->is_newest = fits && !(may_be_ack && tf_link_receives_bulk(conn->link));
}

void tf_small_note_deferred(tf_conn *conn)
{
    conn->scheduler.small.is_newest = false;
}

void tf_small_note_source(tf_conn *conn, tf_source *source, size_t len)
{
    if (conn->scheduler.turn.source == NULL) {
        count_output(source, conn, len);
        conn->scheduler.small.is_newest = is_small(source, conn, len);
    }
}

void tf_small_note_opening(tf_conn *conn)
{
    conn->scheduler.small.is_newest = true;
}

void tf_small_note_flushed(tf_conn *conn)
{
    tf_small_output *output = &conn->scheduler.small;
    if (output->has_earlier || output->is_newest) {
        *output = (tf_small_output){0};
        tf_link_mark_small(conn->link, conn->rpc->now);
    }
}
