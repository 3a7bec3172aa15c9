/* Nodes that are created and run without structs. */
#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "handshake/offer.h"
#include "node/api/error.h"
#include "node/api/event.h"
#include "node/api/new_key.h"
#include "node/api/notifier.h"
#include "node/api/text_calls.h"
#include "node/runtime/node_api.h"
#include "node/runtime/node_env.h"
#include "node/sys/uri_remotes.h"

/* Any node gets one when it is first needed. */
typedef struct attachment {
    tf_node_attachment base;
    tf_identity *identity; /* this and the log: only of tf_node_open */
    tf_log *log;
    tf_event *event;
    tf_notifier *notifier;
    char new_key[TF_PATH_MAX];
} attachment;

enum { NODE_IDENTITY, NODE_CREATE_KEY, NODE_REMOTE, NODE_STORE, NODE_EXCLUSIVE, NODE_LOG, NODE_OPTIONS };

const tf_named tf_node_option_table[NODE_OPTIONS + 1] = {
    [NODE_IDENTITY] = {.name = "identity"},
    [NODE_CREATE_KEY] = {.name = "create_key", .kind = TF_NAMED_FLAG, .fallback = 1},
    [NODE_REMOTE] = {.name = "remote"},
    [NODE_STORE] = {.name = "store"},
    [NODE_EXCLUSIVE] = {.name = "exclusive", .kind = TF_NAMED_FLAG},
    [NODE_LOG] = {.name = "log", .kind = TF_NAMED_CHOICE, .choices = "error, warn, info, debug"}};

enum {
#define TF_X(type, name, ...) LIMIT_##name,
    TF_LIMITS(TF_X)
#undef TF_X
        LIMIT_COUNT
};

const tf_named tf_limit_option_table[LIMIT_COUNT + 1] = {
#define TF_X(type, name, unit, least, most, fallback, is_live)                                                         \
    {#name, TF_NAMED_##unit, (uint64_t)(least), (uint64_t)(most), (uint64_t)(fallback), NULL},
    TF_LIMITS(TF_X)
#undef TF_X
};

static void stop_attachment(tf_node_attachment *base)
{
    tf_notifier_free(((attachment *)base)->notifier);
}

static void free_attachment(tf_node_attachment *base)
{
    attachment *state = (attachment *)base;
    tf_fields_free(state->event);
    tf_log_free(state->log);
    tf_identity_free(state->identity);
    free(state);
}

static attachment *new_attachment(void)
{
    attachment *state = calloc(1, sizeof(*state));
    if (state == NULL || (state->event = tf_fields_new()) == NULL) {
        free(state);
        return NULL;
    }
    state->base = (tf_node_attachment){stop_attachment, free_attachment};
    return state;
}

/* NULL: no node, or no memory. */
static attachment *attachment_of(tf_node *node)
{
    tf_node_attachment **slot = node != NULL ? tf_node_attachment_slot(node) : NULL;
    if (slot != NULL && *slot == NULL) {
        *slot = (tf_node_attachment *)new_attachment();
    }
    return slot != NULL ? (attachment *)*slot : NULL;
}

const char *tf_node_new_key(const tf_node *node)
{
    const attachment *state = (const attachment *)*tf_node_attachment_slot((tf_node *)(uintptr_t)node);
    return state != NULL ? state->new_key : "";
}

/* A remote's key is not created if it is missing, because the relay would refuse a new one. */
static tf_err load_identity(attachment *state, const char *path, const tf_named_value *creates, const char *uri)
{
    tf_identity **out = &state->identity;
    char found[TF_PATH_MAX] = "";
    char why[TF_WHY_MAX] = "";
    bool made = false;
    tf_target parsed;
    const bool may_name_key = uri != NULL && !tf_remotes_means_local(uri);
    tf_err err = path == NULL && may_name_key ? tf_target_read(&parsed, uri, true, found) : TF_OK;
    if (err != TF_OK) {
        return err;
    }
    if (found[0] != '\0') {
        err = tf_keyfile_load(out, found, why);
    } else {
        err = path == NULL ? tf_keyfile_default_path(found, why) : TF_OK;
        if (err == TF_OK && creates->number == 0) {
            err = tf_keyfile_load(out, path ? path : found, why);
        } else if (err == TF_OK) {
            err = tf_keyfile_load_or_create(out, path ? path : found, tf_edge_rand(), &made, why);
        }
    }
    if (made) {
        (void)snprintf(state->new_key, sizeof(state->new_key), "%s", path ? path : found);
    }
    if (made && path != NULL && creates->text == NULL) { /* a wrong path would lose durable positions unnoticed */
        (void)fprintf(stderr, "twofold: %s did not exist; created a new key there\n", path);
    }
    return err == TF_OK ? err : tf_fail(err, "%s", why[0] != '\0' ? why : tf_err_text(err));
}

static void set_limit(tf_limits *limits, size_t row, uint64_t value)
{
    switch (row) {
#define TF_X(type, name, ...)                                                                                          \
    case LIMIT_##name:                                                                                                 \
        limits->name = (type)value;                                                                                    \
        return;
        TF_LIMITS(TF_X)
#undef TF_X
    default:
        TF_UNREACHABLE();
    }
}

static tf_err create(tf_node **out, const attachment *state, const tf_named_value *values, const tf_limits *limits)
{
    char why[TF_WHY_MAX];
    const tf_node_config config = {.identity = state->identity,
                                   .exclusive = values[NODE_EXCLUSIVE].number != 0,
                                   .store = {.directory = values[NODE_STORE].text},
                                   .log = state->log};
    tf_err err = config.store.directory != NULL ? tf_directory_make(config.store.directory, why) : TF_OK;
    err = err != TF_OK ? err : tf_node_new_on(out, &config, &(tf_node_env){.limits = limits}, why);
    return err == TF_OK ? err : tf_fail(err, "%s", why);
}

static tf_log_level level_of(const tf_named_value *option)
{
    return option->text != NULL ? (tf_log_level)option->number : TF_LOG_WARN;
}

/* Without a callback, only the option turns the log on. */
static tf_err open_log(attachment *state, const tf_named_value *option, tf_log_callback *callback, void *user)
{
    if (callback != NULL) {
        return tf_fail_if(tf_log_new_callback(&state->log, level_of(option), callback, user));
    }
    const tf_log_config config = {.level = level_of(option), .fd = STDERR_FILENO};
    return option->text != NULL ? tf_fail_if(tf_log_new(&state->log, &config)) : TF_OK;
}

static tf_err open_node(tf_node **out, const char *uri, tf_options_list options, tf_log_callback *callback, void *user)
{
    tf_named_value values[NODE_OPTIONS];
    tf_named_value numbers[LIMIT_COUNT];
    tf_limits limits;
    if (tf_named_read(options, tf_node_option_table, values) != TF_OK ||
        tf_named_read(options, tf_limit_option_table, numbers) != TF_OK) {
        return TF_ERR_USAGE;
    }
    for (size_t i = 0; i < LIMIT_COUNT; i++) {
        set_limit(&limits, i, numbers[i].number);
    }
    attachment *state = new_attachment();
    if (state == NULL) {
        return tf_fail_if(TF_ERR_NOMEM);
    }
    uri = values[NODE_REMOTE].text != NULL ? values[NODE_REMOTE].text : uri;
    tf_err err = load_identity(state, values[NODE_IDENTITY].text, &values[NODE_CREATE_KEY], uri);
    err = err != TF_OK ? err : open_log(state, &values[NODE_LOG], callback, user);
    err = err != TF_OK ? err : create(out, state, values, &limits);
    if (err != TF_OK) {
        free_attachment(&state->base);
        return err;
    }
    *tf_node_attachment_slot(*out) = &state->base;
    return TF_OK;
}

tf_err tf_node_open_checked(tf_node **out, const char *uri, tf_options_list options)
{
    return open_node(out, uri, options, NULL, NULL);
}

tf_log_level tf_node_log_level(tf_options_list options)
{
    tf_named_value values[NODE_OPTIONS];
    return tf_named_read(options, tf_node_option_table, values) == TF_OK ? level_of(&values[NODE_LOG]) : TF_LOG_WARN;
}

tf_err tf_node_open_with_log(tf_node **out, tf_options_list options, tf_log_callback *callback, void *user)
{
    if (out == NULL) {
        return tf_fail_if(TF_ERR_USAGE);
    }
    tf_err err = tf_named_check(options, (const tf_named *const[]){tf_node_option_table, tf_limit_option_table, NULL});
    return err != TF_OK ? err : open_node(out, NULL, options, callback, user);
}

tf_err tf_node_open(tf_node **out, tf_options_list options)
{
    return tf_node_open_with_log(out, options, NULL, NULL);
}

tf_err tf_node_set(tf_node *node, const char *name, const char *value)
{
    static const bool is_live[] = {
#define TF_X(type, name, unit, least, most, fallback, is_live) is_live,
        TF_LIMITS(TF_X)
#undef TF_X
    };
    tf_named_value numbers[LIMIT_COUNT];
    if (node == NULL || name == NULL) {
        return tf_fail_if(TF_ERR_USAGE);
    }
    if (tf_named_parse(TF_OPTIONS(name, value), tf_limit_option_table, numbers) != TF_OK) {
        return TF_ERR_USAGE;
    }
    size_t row = (size_t)(tf_named_find(tf_limit_option_table, name) - tf_limit_option_table);
    if (!is_live[row]) {
        return tf_fail(TF_ERR_USAGE, "%s cannot be changed while the node runs; pass it to tf_node_open", name);
    }
    set_limit(tf_node_get_limits(node), row, numbers[row].number);
    return TF_OK;
}

tf_err tf_node_bind(tf_node *node, const char *address)
{
    char why[TF_WHY_MAX];
    tf_err err = tf_node_listen(node, address, why, sizeof(why));
    return err == TF_OK ? err : tf_fail(err, "%s", why);
}

/* libevent continues its wait after a signal, so this waits outside it. */
tf_err tf_node_wait_masked(tf_node *node, int timeout_ms, const sigset_t *blocked)
{
    struct pollfd fd = {tf_node_fd(node), POLLIN, 0};
    if (fd.fd < 0) {
        tf_node_run(node, timeout_ms < 0 ? TF_NEVER : (tf_time)timeout_ms * TF_MS);
        return TF_OK;
    }
    int due_ms = timeout_ms == 0 ? 0 : tf_node_timeout(node);
    int wait_ms = timeout_ms < 0 || (due_ms >= 0 && due_ms < timeout_ms) ? due_ms : timeout_ms;
    const struct timespec limit = {.tv_sec = wait_ms / 1000, .tv_nsec = wait_ms % 1000 * 1000000L};
    bool polls = wait_ms != 0 || blocked != NULL; /* the mask may admit a pending signal */
    bool is_interrupted = polls && ppoll(&fd, 1, wait_ms < 0 ? NULL : &limit, blocked) < 0 && errno == EINTR;
    tf_node_run(node, 0);
    return is_interrupted ? tf_fail_code(TF_ERR_AGAIN, "interrupted", "interrupted by a signal") : TF_OK;
}

tf_err tf_node_wait(tf_node *node, int timeout_ms)
{
    return node == NULL ? tf_fail_if(TF_ERR_USAGE) : tf_node_wait_masked(node, timeout_ms, NULL);
}

const tf_event *tf_node_pull(tf_node *node)
{
    tf_node_event event;
    attachment *state = attachment_of(node);
    if (state == NULL || !tf_node_next_event(node, &event)) {
        return NULL;
    }
    tf_fields_set(state->event, &event);
    return state->event;
}

int tf_node_notify(tf_node *node)
{
    attachment *state = attachment_of(node);
    if (state == NULL || (state->notifier == NULL && tf_notifier_new(&state->notifier, tf_node_fd(node)) != TF_OK)) {
        return -1;
    }
    return tf_notifier_arm(state->notifier, tf_node_timeout(node));
}
