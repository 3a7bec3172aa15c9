/* Messages that the relay refuses permanently, or that pub has read but cannot spool. None is discarded. */
#include <errno.h>

#include "node/cli/pub_reserve.h"

/* Reports a failure of opening, writing or closing the file. */
static bool finish(const tf_pub_spool *s, FILE *file)
{
    bool ok = tf_spooler_close_refused(&s->sender, file);
    if (!ok) {
        tf_complain("pub", "cannot append to %s/" TF_SPOOL_REFUSED_FILE ": %s", s->sender.parts[0].path,
                    strerror(errno));
    }
    return ok;
}

static void append_unspooled(void *file, const tf_spool_message *message)
{
    tf_spooler_append_refused(file, message, tf_slice_str("not_spooled"));
}

void tf_pub_spool_save_rest(tf_pub_spool *s, const tf_pub_input *input)
{
    size_t count = tf_spooler_get_stats(&s->sender).unsynced;
    tf_slice rest = tf_pub_input_rest(input);
    if (count == 0 && rest.len == 0) {
        return;
    }
    FILE *file = tf_pub_reserve_open(s);
    tf_spool_each_unsynced(tf_spooler_in(&s->sender), append_unspooled, file);
    for (; rest.len > 0; count++) {
        tf_spool_message message = {0};
        bool is_complete = tf_pub_input_split(input, &rest, &message.body);
        tf_spooler_append_refused(file, &message, tf_slice_str(is_complete ? "not_spooled" : "incomplete"));
    }
    if (finish(s, file)) {
        tf_complain("pub", "%zu messages were read but not spooled; they are saved in %s/" TF_SPOOL_REFUSED_FILE, count,
                    s->sender.parts[0].path);
    } else {
        tf_complain("pub", "%zu messages were read but not spooled, and are lost", count);
    }
}

bool tf_pub_spool_set_aside(tf_pub_spool *s, const tf_node_event *refusal)
{
    if (tf_spooler_is_refusal_of_one(refusal->code)) {
        tf_spool_message message = tf_spool_get(tf_spooler_out(&s->sender), refusal->cookie);
        bool has_room = !s->blocked || tf_pub_reserve_add(s, &message);
        FILE *file = has_room ? tf_pub_reserve_open(s) : NULL;
        tf_spooler_append_refused(file, &message, refusal->code);
        if (finish(s, file)) {
            if (!s->told_aside) {
                tf_complain("pub", "refused messages are saved in %s/" TF_SPOOL_REFUSED_FILE, s->sender.parts[0].path);
            }
            s->told_aside = true;
            return true;
        }
    }
    tf_complain("pub", "the unacknowledged messages are kept in %s", s->path);
    return false;
}
