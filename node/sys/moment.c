#include "node/sys/moment.h"

#include <time.h>

#include "node/sys/quantity.h"

/* Takes one character if it is among `marks`. */
static bool take_mark(const char **text, const char *marks)
{
    bool found = **text != '\0' && strchr(marks, **text) != NULL;
    *text += found ? 1 : 0;
    return found;
}

static bool take_number(const char **text, size_t digits, int max, int *out)
{
    if (strspn(*text, "0123456789") < digits) {
        return false;
    }
    for (*out = 0; digits > 0; digits--) {
        *out = *out * 10 + (*(*text)++ - '0');
    }
    return *out <= max;
}

static bool take_time(const char **text, struct tm *date, int *ms)
{
    if (!take_number(text, 2, 23, &date->tm_hour) || !take_mark(text, ":") ||
        !take_number(text, 2, 59, &date->tm_min)) {
        return false;
    }
    if (!take_mark(text, ":")) {
        return true;
    }
    if (!take_number(text, 2, 60, &date->tm_sec)) {
        return false;
    }
    if (!take_mark(text, ".,")) {
        return true;
    }
    int digit = -1;
    for (int weight = 100; take_number(text, 1, 9, &digit); weight /= 10) {
        *ms += digit * weight;
    }
    return digit >= 0;
}

/* The whole text must be a zone. */
static bool parse_zone(const char *text, int *east_seconds)
{
    int hours = 0;
    int minutes = 0;
    int sign = text[0] == '-' ? -1 : 1;
    if (take_mark(&text, "Zz")) {
        return *text == '\0';
    }
    if (!take_mark(&text, "+-") || !take_number(&text, 2, 23, &hours)) {
        return false;
    }
    if ((take_mark(&text, ":") || *text != '\0') && !take_number(&text, 2, 59, &minutes)) {
        return false;
    }
    *east_seconds = sign * (hours * 3600 + minutes * 60);
    return *text == '\0';
}

static bool parse_date(const char *text, int64_t *out_ms)
{
    struct tm date = {.tm_isdst = -1};
    int ms = 0;
    int east = 0;
    if (!take_number(&text, 4, 9999, &date.tm_year) || !take_mark(&text, "-") ||
        !take_number(&text, 2, 12, &date.tm_mon) || !take_mark(&text, "-") ||
        !take_number(&text, 2, 31, &date.tm_mday)) {
        return false;
    }
    date.tm_year -= 1900;
    date.tm_mon--;
    struct tm day = date;
    (void)timegm(&day); /* moves a day that does not exist into another month */
    if (day.tm_mon != date.tm_mon || (*text != '\0' && !(take_mark(&text, "Tt ") && take_time(&text, &date, &ms)))) {
        return false;
    }
    bool has_zone = *text != '\0';
    (void)take_mark(&text, " ");
    if (has_zone && !parse_zone(text, &east)) {
        return false;
    }
    *out_ms = ((int64_t)(has_zone ? timegm(&date) : mktime(&date)) - east) * 1000 + ms;
    return true;
}

tf_err tf_moment_parse(uint64_t *out_ms, const char *text, int64_t now_ms)
{
    static const char suffix[] = " ago";
    tf_slice duration = tf_slice_str(text);
    tf_time ago = 0;
    int64_t ms = 0;
    if (duration.len > strlen(suffix) && strcmp(text + duration.len - strlen(suffix), suffix) == 0) {
        duration.len -= strlen(suffix);
    }
    if (tf_duration_parse(&ago, duration) == TF_OK) {
        ms = now_ms - (int64_t)(ago / TF_MS);
    } else if (!parse_date(text, &ms)) {
        return TF_ERR_USAGE;
    }
    *out_ms = ms > 0 ? (uint64_t)ms : 1;
    return TF_OK;
}

const char *tf_moment_text(int64_t ms, char out[TF_MOMENT_TEXT_MAX])
{
    struct tm utc = {0};
    (void)gmtime_r(&(time_t){(time_t)(ms / 1000)}, &utc);
    if (strftime(out, TF_MOMENT_TEXT_MAX, "%Y-%m-%dT%H:%M:%S", &utc) == 0) {
        out[0] = '\0';
    }
    return out;
}
