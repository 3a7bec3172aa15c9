#include "node/relay/load.h"

#include <limits.h>
#include <stdlib.h>

#include "node/admin/view.h"
#include "node/config/config_relays.h"
#include "node/relay/store.h"
#include "node/relay/without_mqtt.h"
#include "node/sys/log_copy.h"

void tf_relay_collect_line(void *array, const char *text)
{
    (void)json_array_append_new(array, tf_admin_string(text));
}

/* Applies --service and --allow group:. False: one is invalid. */
static bool apply_service_flags(const tf_relay_flags *flags, tf_config *config, char why[TF_WHY_MAX])
{
    char problem[TF_WHY_MAX] = "out of memory";
    const char *flag = NULL;
    for (size_t i = 0; flag == NULL && i < flags->service_count; i++) {
        flag = tf_config_service_flag(config, flags->services[i], problem) != TF_OK ? "--service" : NULL;
    }
    for (size_t i = 0; flag == NULL && i < flags->group_count; i++) {
        flag = tf_config_allow_group(config, tf_slice_str(flags->groups[i]), problem) != TF_OK ? "--allow" : NULL;
    }
    if (flag != NULL) {
        (void)tf_why(why, "%s: %s", flag, problem);
    }
    return flag == NULL;
}

static void report_finding(void *ctx, const char *text)
{
    const tf_relay_load *load = ctx;
    tf_relay_collect_line(load->messages, text);
    if (!load->is_json) {
        tf_log_line_at(load->log, load->is_valid ? TF_LOG_WARN : TF_LOG_ERROR, text);
        return;
    }
    tf_log_set_burst(load->log, UINT_MAX); /* the parser has bounded them */
    TF_LOG(load->log, load->is_valid ? TF_LOG_WARN : TF_LOG_ERROR, load->is_valid ? "config_warning" : "config_error",
           NULL, tf_log_str("why", text));
    tf_log_set_burst(load->log, TF_LOG_BURST);
}

static void note_error(tf_relay_load *load, const char *text)
{
    load->is_valid = false;
    (void)snprintf(load->first_error, sizeof(load->first_error), "%s", text);
}

const tf_ticket *tf_relay_flag_ticket(const tf_relay_flags *flags)
{
    return flags->ticket.relays.count > 0 ? &flags->ticket : NULL;
}

tf_err tf_relay_make_data_directory(char out[TF_PATH_MAX], const tf_config *config, const tf_relay_flags *flags,
                                    char why[TF_WHY_MAX])
{
    tf_err err = TF_OK;
    const tf_config *chosen = TF_CONFIG_CHOOSE(config, &flags->settings, data);
    if (chosen != NULL && (chosen != config || chosen->data[0] != '\0')) {
        (void)snprintf(out, TF_PATH_MAX, "%s", chosen->data);
    } else {
        err = tf_data_default_path(out, why);
    }
    return err != TF_OK ? err : tf_directory_make(out, why);
}

static tf_err parse(tf_config **out, tf_relay_load *load, tf_config_errors *errors)
{
    const tf_ticket *ticket = tf_relay_flag_ticket(load->flags);
    if (load->path == NULL) {
        return tf_config_parse_enrolling(out, "the command line", "", ticket, errors);
    }
    const tf_err err = load->given == NULL ? tf_config_read_text(&load->text, load->path, errors) : TF_OK;
    if (err != TF_OK) {
        return err;
    }
    const char *text = load->given != NULL ? load->given : load->text;
    return load->is_saved ? tf_config_parse_saved(out, load->path, text, ticket, errors)
                          : tf_config_parse_enrolling(out, load->path, text, ticket, errors);
}

static tf_err read_config(tf_config **out, tf_relay_load *load)
{
    tf_config_errors *errors = calloc(1, sizeof(*errors));
    if (errors == NULL) {
        return TF_ERR_NOMEM;
    }
    tf_err err = parse(out, load, errors);
    if (err == TF_OK) {
        tf_config *config = *out;
        TF_ASSERT(config != NULL);
        tf_config_override(config, &load->flags->settings);
        tf_config_mqtt_warn_if_open(config, load->path, errors);
        const tf_config *current = load->current != NULL ? load->current : config;
        load->is_json = load->is_json || config->log_format == TF_LOG_JSON;
        tf_log_set(load->log, TF_LOG_WARN, load->is_json ? TF_LOG_JSON : TF_LOG_LOGFMT);
        tf_config_report(errors, report_finding, load);
        tf_log_set(load->log, current->log_level, current->log_format);
        load->is_json = current->log_format == TF_LOG_JSON;
    } else {
        note_error(load, errors->count > 0 ? errors->list[0].text : tf_err_text(err));
        load->error_line = errors->count > 0 ? errors->list[0].line : 0;
        tf_config_report(errors, report_finding, load);
    }
    free(errors);
    return err;
}

/* Applies --allow and --join. */
static tf_err apply_peer_flags(const tf_relay_flags *flags, tf_config *config, char why[TF_WHY_MAX])
{
    tf_err err = TF_OK;
    for (size_t i = 0; err == TF_OK && i < flags->allow_count; i++) {
        err = tf_config_allow(config, &flags->allow[i]);
    }
    for (size_t i = 0; err == TF_OK && i < flags->join_count; i++) {
        tf_target uri;
        err = tf_target_parse(&uri, flags->joins[i], why); /* fails if its remote was removed */
        err = err != TF_OK ? err : tf_config_join(config, &uri);
    }
    return err;
}

static tf_err apply_flags(tf_config *config, tf_relay_load *load, char why[TF_WHY_MAX])
{
    tf_err err = tf_relay_store_configure(load->flags->store_url, config, why);
    if (err != TF_OK) {
        return err;
    }
    if (!apply_service_flags(load->flags, config, why)) {
        load->has_bad_flag = true;
        return TF_ERR_USAGE;
    }
    err = apply_peer_flags(load->flags, config, why);
    return err != TF_OK ? err : tf_config_check_groups(config, false, why);
}

tf_err tf_relay_load_config(tf_config **out, tf_relay_load *load)
{
    char why[TF_WHY_MAX] = "";
    load->is_json = load->current != NULL && load->current->log_format == TF_LOG_JSON;
    load->is_valid = true;
    tf_err err = read_config(out, load);
    if (err == TF_OK) {
        err = apply_flags(*out, load, why);
    }
    if (err == TF_OK) {
        err = tf_without_mqtt_check_config(*out, why);
    }
    if (err == TF_OK) {
        return TF_OK;
    }
    tf_config_free(*out);
    *out = NULL;
    free(load->text);
    load->text = NULL;
    if (load->is_valid) {
        note_error(load, why[0] != '\0' ? why : tf_err_text(err));
        if (!load->has_bad_flag || load->current != NULL) {
            report_finding(load, load->first_error);
        }
    }
    return err;
}
