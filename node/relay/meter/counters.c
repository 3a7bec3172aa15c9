#include "node/relay/meter/counters.h"

#include <stdio.h>
#include <stdlib.h>
#include <xxhash.h>

#include "paths/egress.h"
#include "paths/system.h"

/* The counters of getifaddrs have only 32 bits, and /sys may show another network namespace. */
#define COUNTERS_PATH "/proc/net/dev"
#define BOOT_ID_PATH "/proc/sys/kernel/random/boot_id"
#define TEXT_MAX 512 /* a name and 16 numbers of 20 digits */

enum { RECEIVED_COLUMN = 0, SENT_COLUMN = 8 };

static bool is_metered(const tf_config *config, const char *name)
{
    for (size_t i = 0; i < config->peer_count; i++) {
        if (tf_egress_matches(config->peers[i].uri.metered, name)) {
            return true;
        }
    }
    return false;
}

static uint64_t hash_selection(const tf_config *config)
{
    uint64_t hash = 0;
    for (size_t i = 0; i < config->peer_count; i++) {
        const char *list = config->peers[i].uri.metered;
        if (list[0] != '\0') {
            hash = XXH3_64bits_withSeed(list, strlen(list), hash);
        }
    }
    return hash | 1;
}

/* A line has a name, a colon and the counters. The headings have no colon. */
static void add_line(tf_meter_reading *reading, const tf_config *config, char *line)
{
    char *rest = strchr(line, ':');
    if (rest == NULL) {
        return;
    }
    *rest++ = '\0';
    const char *name = line + strspn(line, " ");
    const unsigned index = is_metered(config, name) ? tf_os->if_nametoindex(name) : 0;
    if (index == 0) {
        return;
    }
    uint64_t columns[SENT_COLUMN + 1];
    for (size_t i = 0; i <= SENT_COLUMN; i++) {
        columns[i] = strtoull(rest, &rest, 10);
    }
    reading->interfaces[reading->count++] = (tf_meter_interface){index, columns[RECEIVED_COLUMN], columns[SENT_COLUMN]};
}

bool tf_meter_read_counters(tf_meter_reading *out, const tf_config *config)
{
    char line[TEXT_MAX];
    if (!tf_os->read_line(BOOT_ID_PATH, line, sizeof(line))) {
        return false;
    }
    *out = (tf_meter_reading){.boot = XXH3_64bits(line, strlen(line)), .selection = hash_selection(config)};
    FILE *file = fopen(COUNTERS_PATH, "re");
    if (file == NULL) {
        return false;
    }
    while (out->count < TF_METER_INTERFACES_MAX && fgets(line, sizeof(line), file) != NULL) {
        add_line(out, config, line);
    }
    const bool is_whole = ferror(file) == 0;
    (void)fclose(file);
    return is_whole;
}
