#include "node/front/front.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <strings.h>
#include <unistd.h>

#include "node/config/secret.h"
#include "node/front/token.h"
#include "node/runtime/local_hub.h"
#include "node/sys/edge_mem.h"

bool tf_fronts_have_password_user(const tf_front_host *host, tf_slice name)
{
    for (const tf_front *f = host->fronts; f < host->fronts + host->front_count; f++) {
        if (f->state != NULL && f->kind->has_password_user != NULL && f->kind->has_password_user(f->state, name)) {
            return true;
        }
    }
    return false;
}

bool tf_fronts_metrics(const tf_front_host *host, struct evbuffer *out)
{
    bool ok = true;
    for (const tf_front *f = host->fronts; f < host->fronts + host->front_count; f++) {
        ok = ok && (f->kind->metrics == NULL || f->kind->metrics(f->state, out));
    }
    return ok;
}

json_t *tf_fronts_status(const tf_front_host *host, tf_slice match, uint64_t limit)
{
    json_t *all = json_object();
    for (const tf_front *f = host->fronts; f < host->fronts + host->front_count; f++) {
        bool has_status = f->state != NULL && f->kind->status != NULL;
        json_t *status = has_status ? f->kind->status(f->state, match, limit) : json_null();
        if (!json_is_null(status) && json_object_set_new(all, f->kind->name, status) != 0) {
            json_decref(all);
            return NULL;
        }
    }
    return all;
}

const tf_front_route *tf_fronts_find_route(const tf_front_host *host, tf_slice path, void **front)
{
    for (const tf_front *f = host->fronts; f < host->fronts + host->front_count; f++) {
        for (const tf_front_route *r = f->kind->routes; f->state != NULL && r != NULL && r->path != NULL; r++) {
            if (tf_slice_eq(path, tf_slice_str(r->path))) {
                *front = f->state;
                return r;
            }
        }
    }
    return NULL;
}

void *tf_fronts_find(const tf_front_host *host, const tf_front_kind *kind)
{
    for (size_t i = 0; i < host->front_count; i++) {
        if (host->fronts[i].kind == kind) {
            return host->fronts[i].state;
        }
    }
    return NULL;
}

bool tf_front_matches(tf_slice text, tf_slice match)
{
    for (size_t at = 0; match.len > 0 && at + match.len <= text.len; at++) {
        if (strncasecmp((const char *)text.data + at, (const char *)match.data, match.len) == 0) {
            return true;
        }
    }
    return match.len == 0;
}

static tf_err line_step(void *text, struct evbuffer *out)
{
    return evbuffer_add_printf(out, "%s\n", (const char *)text) > 0 ? TF_OK : TF_ERR_NOMEM;
}

tf_http_reply tf_front_json_reply(const char *status, json_t *value)
{
    char *text = json_dumps(value, JSON_COMPACT);
    json_decref(value);
    return (tf_http_reply){status, "Content-Type: application/json\r\n", NULL, {line_step, free, text}};
}

void tf_findings_error(tf_findings *findings, const char *key, char why[TF_WHY_MAX])
{
    tf_config_errors *errors = &findings->errors;
    if (errors->count == TF_CONFIG_ERRORS_MAX) {
        errors->more++;
        return;
    }
    (void)tf_withhold_secrets(why, true);
    (void)snprintf(errors->list[errors->count++].text, TF_CONFIG_TEXT_MAX, "%.160s: %.30s: %.310s", findings->path, key,
                   why);
}

void tf_findings_warn(tf_findings *findings, const char *key, const char *why)
{
    tf_config_errors *errors = &findings->errors;
    if (errors->warning_count++ < TF_CONFIG_ERRORS_MAX) {
        (void)snprintf(errors->warnings[errors->warning_count - 1], TF_CONFIG_TEXT_MAX,
                       "%.200s: warning: %.30s: %.250s", findings->path, key, why);
    }
}

void tf_findings_check_secret(tf_findings *findings, const char *key, const char *path, bool is_created_if_missing)
{
    char why[TF_WHY_MAX];
    tf_token_secret secret;
    bool is_created = is_created_if_missing && access(path, F_OK) != 0 && errno == ENOENT;
    if (!is_created && tf_token_secret_load(&secret, path, false, why) != TF_OK) {
        tf_findings_error(findings, key, why);
    }
    tf_wipe(&secret, sizeof(secret));
}

bool tf_metrics_head(struct evbuffer *out, const char *name, const char *help)
{
    int len = (int)strcspn(name, "{");
    return evbuffer_add_printf(out, "# HELP %.*s %s\n# TYPE %.*s %s\n", len, name, help, len, name,
                               strstr(name, "_total") != NULL ? "counter" : "gauge") > 0;
}

const char *tf_metrics_escape(const char *text, char *out)
{
    char *end = out;
    do {
        if (*text == '\\' || *text == '"') {
            *end++ = '\\';
        }
        *end++ = *text;
    } while (*text++ != '\0');
    return out;
}

bool tf_metrics_put(struct evbuffer *out, const char *name, const char *help, bool exists, int64_t value)
{
    return tf_metrics_head(out, name, help) &&
           (!exists || evbuffer_add_printf(out, "%s %" PRId64 "\n", name, value) > 0);
}

void tf_front_arm(struct event *timer, tf_time deadline)
{
    tf_node_arm(timer, deadline == TF_NEVER ? TF_NEVER : tf_time_min(deadline, tf_edge_now() + 3600 * TF_SECOND));
}
