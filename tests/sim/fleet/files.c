/* Takes depot.conf and vehicle.conf from the examples, and edits them as an operator would. */
#include <stdarg.h>
#include <stdlib.h>

#include "tests/sim/fleet/fleet.h"

/* Of MQTT_PASSWORD, in the format of mosquitto_passwd. */
#define HASH                                                                                                           \
    "$6$dHdvZm9sZC1zYWx0$BIh5nVQUWiwJEthagIsT2U0OGMh7I9BpvVkWP3MMh0yYIoRFE6gw58cZ8wKXOYpO9JUZVxSzC8KFiJTQCsVntA=="
#define STAFF_RIGHTS "user backend\ntopic read cars/#\nuser dispatcher\ntopic write cars/+/agent/#\n"
#define LINE_LEN (TF_TICKET_TEXT_MAX + PATH_LEN)

typedef struct file {
    char text[8 * LINE_LEN];
} file;

static void read_example(file *out, const char *path)
{
    size_t len = 0;
    char *text = world_read_file(path, &len);
    FORMAT(out->text, "%s", text);
    free(text);
}

static void splice_text(file *f, char *at, size_t removed, const char *added)
{
    static file rest;
    FORMAT(rest.text, "%s%s", added, at + removed);
    REQUIRE(strlen(f->text) + strlen(added) < sizeof(f->text));
    memcpy(at, rest.text, strlen(rest.text) + 1);
}

/* Returns the end of the section's header, which is appended if it is missing. */
static char *find_section(file *f, const char *section)
{
    char header[LINE_LEN];
    FORMAT(header, "\n[%s]\n", section);
    char *at = strstr(f->text, header);
    if (at == NULL) {
        at = f->text + strlen(f->text);
        splice_text(f, at, 0, header);
    }
    return at + strlen(header) - 1;
}

static void unset(file *f, const char *section, const char *key)
{
    char start[LINE_LEN];
    FORMAT(start, "\n%.*s =", (int)strcspn(key, " "), key);
    char *header = find_section(f, section);
    char *line = strstr(header, start);
    const char *next = strstr(header, "\n[");
    if (line != NULL && (next == NULL || line < next)) {
        splice_text(f, line, 1 + strcspn(line + 1, "\n"), "");
    }
}

static void add(file *f, const char *section, const char *line)
{
    char *at = find_section(f, section);
    splice_text(f, at, 0, line);
    splice_text(f, at, 0, "\n");
}

/* Replaces the line with the same key. */
__attribute__((format(printf, 3, 4))) static void set(file *f, const char *section, const char *format, ...)
{
    char line[LINE_LEN];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(line, sizeof(line), format, arguments);
    va_end(arguments);
    unset(f, section, line);
    add(f, section, line);
}

static void set_common(file *out, const fleet *f, const machine *m)
{
    set(out, "node", "data = %s", m->data);
    set(out, "mqtt", "address = 127.0.0.1:%u", MQTT_PORT);
    if (m->config.database != NULL) { /* the machine supplies the store, so nothing dials this */
        set(out, "store", "kind = postgres");
        set(out, "store", "url = postgresql:///twofold?host=%s", m->data);
    } else if (!HAS(f->plan->setup, SHARED_CARDS) || m->config.capacity == LARGE_DISK) {
        set(out, "store", "segment_size = 256KiB");
    }
    if (HAS(f->shift.active, RELOAD)) {
        set(out, "topic \"unused/#\"", "channel = unused");
    }
}

void files_write_vehicle(const vehicle *v)
{
    static file out;
    const circumstances setup = v->fleet->plan->setup;
    read_example(&out, TF_EXAMPLES "/vehicle.conf");
    set(&out, "node", "name = car%u", v->name);
    set(&out, "peer \"depot\"", "ticket = %s", v->ticket);
    if ((setup & (BIT(ONE_UPLINK) | BIT(UNMETERED) | BIT(COMPRESS))) != 0) {
        const char *second = HAS(setup, UNMETERED) ? ",wwan0" : ",wwan0&metered=wwan0";
        set(&out, "peer \"depot\"", "options = uplinks=wlan0%s%s%s", HAS(setup, ONE_UPLINK) ? "" : second,
            HAS(setup, BOND) ? "&bond=yes" : "", HAS(setup, COMPRESS) ? "&compress=yes" : "");
    } else { /* as printed with --uplinks and --modem */
        set(&out, "peer \"depot\"", "options = uplinks=wlan0,wwan0&metered=wwan0");
    }
    add(&out, "bridge \"fleet\"", "push = parts/* cars/{self}/parts");
    set(&out, "mqtt", "anonymous = yes");
    unset(&out, "channel \"*\"", "write"); /* with any rule in the file, MQTT clients would need rights */
    unset(&out, "channel \"files/*\"", "write");
    set(&out, "topic \"alarm/#\"", "channel = up/alarm");
    set(&out, "topic \"data/#\"", "channel = up/data");
    set(&out, "topic \"photo/#\"", "channel = up/photo");
    set(&out, "topic \"counter/#\"", "channel = up/counter");
    set(&out, "topic \"parts/engine\"", "channel = parts/engine");
    set(&out, "topic \"parts/tires\"", "channel = parts/tires");
    set(&out, "topic \"agent/cmd/#\"", "channel = cmd");
    set(&out, "channel \"up/alarm\"", "priority = high");
    if (HAS(setup, SHORT_QUEUES)) {
        set(&out, "channel \"up/*\"", "max_count = %u", SHORT_QUEUE);
        set(&out, "channel \"up/*\"", "max_age = %ud", (unsigned)(SHORT_AGE / DAY));
        unset(&out, "channel \"up/*\"", "max_bytes");
        unset(&out, "channel \"up/*\"", "keep_unread");
    }
    if (HAS(setup, NO_LIMITS)) {
        unset(&out, "channel \"up/*\"", "max_age");
        unset(&out, "channel \"up/*\"", "max_bytes");
        unset(&out, "channel \"up/*\"", "keep_unread");
        unset(&out, "channel \"cmd\"", "max_bytes");
    }
    if (HAS(setup, SMALL_MQTT)) {
        set(&out, "channel \"mqtt\"", "max_bytes = %u", LOCAL_SHARE);
    }
    if (HAS(setup, SHARED_CARDS)) {
        set(&out, "topic \"video/#\"", "channel = up/video");
    }
    if (HAS(setup, SHARED_CARDS) && HAS(setup, SMALL_MQTT) && !HAS(setup, SHORT_QUEUES)) {
        set(&out, "channel \"up/video\"", "max_bytes = 1GiB"); /* a written size that the card never reaches */
    }
    if (v->fleet->plan->has_readers) { /* a rename turns it into a typo */
        set(&out, "store", "keep_for = fleet");
    }
    if (v->fleet->is_renamed[v->name]) {
        splice_text(&out, find_section(&out, "bridge \"fleet\"") - strlen("fleet\"]"), strlen("fleet"), "depot");
    }
    set_common(&out, v->fleet, &v->machine);
    set(&out, "topic \"#\"", "channel = mqtt"); /* the remaining topics are local */
    world_write_file(v->machine.file, tf_slice_str(out.text));
}

/* Shows one channel of every vehicle to MQTT subscribers. */
static void add_topic(file *out, const plan *p, const char *level)
{
    char section[64];
    char channels[NAMES_MAX * LABEL_LEN] = "";
    for (unsigned name = 0; name < p->vehicles + p->surplus; name++) {
        (void)snprintf(channels + strlen(channels), LABEL_LEN, " cars/car%u/%s", name, level);
    }
    FORMAT(section, "topic \"cars/{sender}/%s/#\"", level);
    set(out, section, "channel =%s", channels);
}

static void add_login_file(file *out, const char *key, const char *content)
{
    char path[PATH_LEN];
    FORMAT(path, "%s/%s", world_directory(), key);
    world_write_file(path, tf_slice_str(content));
    set(out, "mqtt", "%s = %s", key, path);
}

static void add_mqtt(file *out, const fleet *f)
{
    const char *cloud = "bridge \"cloud\"";
    add_login_file(out, "password_file", "backend:" HASH "\ndispatcher:" HASH "\nguest:" HASH "\n");
    add_login_file(out, "acl_file",
                   HAS(f->shift.active, GUEST_BARRED) ? STAFF_RIGHTS
                                                      : STAFF_RIGHTS "user guest\ntopic read cars/+/alarm/#\n");
    set(out, "topic \"cars/{peer}/agent/#\"", "channel = cmd/{peer}");
    add_topic(out, f->plan, "alarm");
    add_topic(out, f->plan, "data");
    add_topic(out, f->plan, "photo");
    set(out, cloud, "broker = mqtt://192.0.2.100");
    set(out, cloud, "client_id = depot");
    set(out, cloud, "version = %s", HAS(f->plan->setup, OLD_MQTT) ? "3.1.1" : "5");
    add(out, cloud, "push = cars/+/alarm/# fleet/");
    add(out, cloud, "push = cars/+/data/# fleet/");
    add(out, cloud, "pull = cars/+/agent/# orders/");
}

/* Takes a vehicle's right to write to some of its channels. */
static void close_channels(file *out, unsigned name, const char *level)
{
    char section[64];
    FORMAT(section, "channel \"cars/car%u/%s\"", name, level);
    set(out, section, "read = group:ops");
}

void files_write_depot(const depot *d)
{
    static file out;
    const fleet *f = d->fleet;
    const unsigned index = (unsigned)(d - f->depots);
    const incident *unlisted = fleet_incident(f, RELAY_UNLISTED, NAMES_MAX);
    read_example(&out, TF_EXAMPLES "/depot.conf");
    set(&out, "node", "public_address = 192.0.2.%u:7420", 1 + index);
    if (unlisted != NULL && unlisted->variant % f->depot_count == index) {
        unset(&out, "node", "public_address");
    }
    if (HAS(f->plan->setup, SMALL_DEPOT)) {
        set(&out, "channel \"cars/{peer}/*\"", "max_bytes = %u", DEPOT_SHARE);
        unset(&out, "channel \"cars/{peer}/*\"", "keep_unread");
    }
    if (HAS(f->plan->setup, NO_LIMITS)) {
        unset(&out, "channel \"cars/{peer}/*\"", "max_age");
        unset(&out, "channel \"cars/{peer}/*\"", "keep_unread");
        unset(&out, "channel \"cmd/{peer}\"", "max_age");
    }
    if (f->plan->has_readers) {
        set(&out, "channel \"cars/{peer}/*\"", "max_count = %u", READ_KEPT);
        set(&out, "mqtt", "max_queued = 1"); /* or copies would hide a deletion from the sessions */
        set(&out, "store", "keep_for = billing, absent");
    }
    if (f->archive != NULL) {
        set(&out, "store", "max_size = %u", ARCHIVE_LIMIT);
        set(&out, "store", "keep_for = archive");
        add(&out, "channel \"bulk/*\"", "read = group:ops\nwrite = group:ops\nkeep_unread = yes");
    }
    if (HAS(f->shift.active, MAY_NOT_WRITE)) {
        close_channels(&out, f->shift.focus->name, "*");
    } else if (HAS(f->shift.active, CLOSED_CHANNEL)) {
        close_channels(&out, f->shift.focus->name, "video");
    }
    add_mqtt(&out, f);
    set_common(&out, f, &d->machine);
    world_write_file(d->machine.file, tf_slice_str(out.text));
}
