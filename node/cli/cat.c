/* cat: prints what is stored of a channel, and ends. */
#include "node/cli/cli.h"
#include "proto/limits.h"

typedef struct cat {
    tf_cli cli;
    uint64_t from;  /* 0: the first that is kept */
    uint64_t to;    /* 0: the last that is stored when it begins */
    uint64_t count; /* 0: without end */
    bool raw;
    bool null;
    bool escape;
    bool holes;     /* something in the range cannot be had */
    uint64_t epoch; /* as it was when it began */
    uint64_t next;  /* to be asked for */
    uint64_t seen;
} cat;

/* A seq, or the word that stands for 0. */
static bool seq_value(const tf_options *o, void *field)
{
    uint64_t *seq = field;
    const char *word = o->option->offset == offsetof(cat, from) ? "first" : "last";
    *seq = 0;
    return strcmp(o->value, word) == 0 || (tf_seq_parse(seq, o->value) && *seq <= (uint64_t)INT64_MAX) ||
           tf_option_error(o, "invalid value '%s': expected %s or a sequence number (1 or more)", o->value, word);
}

const tf_option tf_cat_flags[] = {
    {0, "from", "WHERE", "start at a sequence number, or first (default: first)",
     TF_FIELD(cat, from, uint64_t, seq_value)},
    {0, "to", "WHERE", "stop after a sequence number, or last (default: last)", TF_FIELD(cat, to, uint64_t, seq_value)},
    {'n', "count", "COUNT", "exit after COUNT messages", TF_COUNT(cat, count, 1, UINT64_MAX)},
    {'0', "null", NULL, "end each message with a NUL byte instead of a newline", TF_FLAG(cat, null)},
    {0, "raw", NULL, "do not escape control bytes on a terminal", TF_FLAG(cat, raw)},
    TF_CLI_COMMON_OPTIONS,
    {0},
};

/* -- answers ------------------------------------------------------------------------------------------------------- */

/* The code to exit with when all of the range was looked at. */
static int verdict(const cat *c)
{
    return c->holes ? TF_EXIT_NEGATIVE : TF_EXIT_OK;
}

static int ask_on(cat *c)
{
    if (c->next > c->to) {
        return verdict(c);
    }
    tf_err err = tf_remote_ask_read(c->cli.channel, c->next, c->to, 0);
    return err == TF_OK ? -1 : tf_cli_error(&c->cli, err);
}

/* What there is says what the range is. */
static int begin(cat *c, tf_slice data)
{
    tf_result_info info;
    if (tf_result_info_read(data, &info) != TF_OK) {
        return tf_cli_error(&c->cli, TF_ERR_PEER_SYNTAX);
    }
    if (c->from > info.state.head + 1) {
        tf_complain("cat", "--from %llu is beyond the head of the channel (seq %llu)", (unsigned long long)c->from,
                    (unsigned long long)info.state.head);
    }
    c->epoch = info.state.epoch;
    c->next = c->from != 0 ? c->from : info.state.first;
    if (c->to == 0 || c->to > info.state.head) {
        c->to = info.state.head;
    }
    return ask_on(c);
}

static void tell_hole(cat *c, const tf_hole *hole)
{
    tf_complain("cat", "gap: %.*s: seq %llu to %llu", (int)hole->reason.len, (const char *)hole->reason.data,
                (unsigned long long)hole->first, (unsigned long long)hole->last);
    c->holes = true;
}

static void print(cat *c, const tf_activity *activity)
{
    if (c->cli.json) {
        tf_out_activity_json(activity, tf_remote_name(c->cli.channel));
    } else {
        tf_out_record(activity->body, !c->escape, c->null ? '\0' : '\n');
    }
    c->seen++;
}

static int page_answered(cat *c, tf_slice data)
{
    tf_result_read page;
    tf_activity activity;
    tf_hole hole;
    tf_slice bytes;
    if (tf_result_read_read(data, &page) != TF_OK) {
        return tf_cli_error(&c->cli, TF_ERR_PEER_SYNTAX);
    }
    if (page.epoch != c->epoch || page.next <= c->next) {
        tf_complain("cat", "the channel was recreated while it was being read");
        return TF_EXIT_NEGATIVE;
    }
    while (tf_items_next(&page.gaps, &bytes) && tf_hole_read(bytes, &hole) == TF_OK) {
        tell_hole(c, &hole);
    }
    while (tf_items_next(&page.items, &bytes) && tf_activity_read(bytes, &activity) == TF_OK) {
        print(c, &activity);
        if (c->count != 0 && c->seen == c->count) {
            return verdict(c);
        }
    }
    c->next = page.next;
    return ask_on(c);
}

static int answered(cat *c, const tf_node_event *event)
{
    if (event->code.len > 0) {
        tf_complain("cat", "refused: %.*s: %.*s", (int)event->code.len, (const char *)event->code.data,
                    (int)event->text.len, (const char *)event->text.data);
        return TF_EXIT_REFUSED;
    }
    return event->asked == TF_ASKED_INFO ? begin(c, event->data) : page_answered(c, event->data);
}

static int take(void *ctx, const tf_node_event *event)
{
    return event->type == TF_EVENT_ANSWER ? answered(ctx, event) : -1;
}

static int check(cat *c, const tf_options *o)
{
    if (o->operand_count != 2) {
        return tf_usage("cat", "needs a URI and a channel: twofold cat twofold://NODEID@HOST:PORT CHANNEL");
    }
    if (c->from != 0 && c->to != 0 && c->from > c->to) {
        return tf_usage("cat", "--from %llu is greater than --to %llu", (unsigned long long)c->from,
                        (unsigned long long)c->to);
    }
    c->escape = tf_out_is_terminal() && !c->raw;
    c->cli.existing_only = true;
    return TF_EXIT_OK;
}

int tf_cmd_cat(int argc, char **argv)
{
    tf_options o;
    cat c = {.cli = {.command = "cat"}};
    if (!tf_options_parse(&o, tf_cat_flags, argc, argv, &c)) {
        return TF_EXIT_USAGE;
    }
    int code = check(&c, &o);
    if (code == TF_EXIT_OK) {
        code = tf_cli_start(&c.cli, o.operands[0], o.operands[1]);
    }
    if (code == TF_EXIT_OK) {
        code = tf_cli_error(&c.cli, tf_remote_ask_info(c.cli.channel, 0));
    }
    if (code == TF_EXIT_OK) {
        tf_streams_open(c.cli.node, &c.cli, TF_NEVER);
        code = tf_streams_close(tf_cli_run(&c.cli, take, &c));
    }
    tf_cli_end(&c.cli);
    return code;
}
