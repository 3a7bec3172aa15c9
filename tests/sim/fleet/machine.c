#include "tests/sim/fleet/machine.h"

#include <dirent.h>
#include <limits.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "node/runtime/inspect.h"
#include "node/runtime/node_api.h"
#include "node/store/tools/backup.h"
#include "node/sys/edge_mem.h"
#include "paths/system.h"

#define RESTART_DELAY (2 * TF_SECOND) /* after a start has failed */

/* -- the disk ------------------------------------------------------------------------------------------------------ */

static void apply_weather(machine *m)
{
    disk_weather weather = m->weather;
    if (m->card != NULL) {
        card_set_weather(m->card, &weather, m->config.capacity, m->taken);
        return;
    }
    if (m->relay != NULL) {
        tf_store_stats stats;
        m->store.table->get_stats(m->store.ctx, &stats);
        weather.full = weather.full || stats.bytes >= m->config.capacity;
    }
    disk_set_weather(m->config.database, world_now(), &weather);
}

void machine_set_weather(machine *m, const disk_weather *weather)
{
    m->weather = *weather;
    apply_weather(m);
    sim_host_wake_at(m->process.host, world_now());
}

void machine_enlarge_disk(machine *m)
{
    m->config.capacity = LARGE_DISK;
    machine_set_weather(m, &m->weather);
}

uint64_t machine_free_bytes(const machine *m)
{
    const uint64_t used = card_store_bytes(m->card) + m->taken;
    return used < m->config.capacity ? m->config.capacity - used : 0;
}

void machine_set_taken(machine *m, uint64_t bytes)
{
    m->taken = bytes;
    apply_weather(m);
}

static void close_database(void *ctx)
{
    disk_kill(ctx, world_now());
}

static bool mount(machine *m)
{
    if (m->card != NULL) {
        card_mount(m->card);
        return true;
    }
    if (!disk_start(m->config.database, world_now(), false)) {
        return false;
    }
    m->store = disk_store(m->config.database);
    m->env = (tf_node_env){.store = &m->store, .close_store = close_database, .ctx = m->config.database};
    return true;
}

/* -- the relay ----------------------------------------------------------------------------------------------------- */

static void on_log(void *ctx, tf_log_level level, const char *line)
{
    machine *m = ctx;
    const char *event = strstr(line, "event=");
    (void)level;
    world_log("%s: %s", m->label, event != NULL ? event : line);
    if (strstr(line, "event=store_") != NULL) {
        m->is_full = strstr(line, " state=full ") != NULL;
    }
    m->config.on_log(m->config.ctx, line);
}

static void set_clock(machine *m, int64_t error_ms)
{
    m->clock_error_ms = error_ms;
    sim_host_set_clock_offset(m->process.host, error_ms);
}

/* NTP comes before the depot in some boots, and long after it in others. */
static void boot(machine *m)
{
    if (m->config.lacks_battery) {
        set_clock(m, m->clock_error_ms - (int64_t)((world_now() - m->off_since) / TF_MS));
        const tf_time delays[] = {20 * TF_MS, 5 * TF_SECOND, 3 * MINUTE};
        m->ntp_at = m->config.clock_sources.lacks_ntp ? 0 : world_now() + delays[world_draw(3)];
    }
    m->off_since = 0;
    m->booted_at = world_now();
}

static void run_ntp(machine *m)
{
    if (m->ntp_at != 0 && world_now() >= m->ntp_at) {
        m->ntp_at = 0;
        if (!m->is_clock_upset) {
            world_log("%s gets NTP", m->label);
            set_clock(m, 0);
            m->synchronized_at = world_now();
        }
    }
}

static void start(machine *m)
{
    tf_daemon_failure failure;
    const tf_daemon_options options = {.flags = {.config_path = m->file, .settings = m->flags},
                                       .fallback = m->config.falls_back ? TF_FALLBACK_STRICT : TF_FALLBACK_OFF,
                                       .log = m->log,
                                       .env = &m->env,
                                       .no_admin_socket = true};
    m->start_at = world_now() + RESTART_DELAY;
    if (!mount(m)) {
        return;
    }
    if (m->off_since != 0) {
        boot(m);
    }
    world_log("%s starts, with a clock that is off by %.0f s", m->label, (double)m->clock_error_ms / 1000);
    m->started_at = world_now();
    sim_host_set_state(m->process.host, SIM_HOST_RUNNING);
    if (tf_daemon_open(&m->relay, &options, &failure) == TF_OK) {
        tf_node_id_format(tf_node_get_id(tf_daemon_node(m->relay)), m->id);
        m->config.on_change(m->config.ctx);
        sim_host_enter(m->process.host);
    } else if (failure.stage != TF_DAEMON_STORE || !(m->weather.full || m->weather.failing)) {
        world_fail("%s cannot start: %s", m->label, failure.why);
    }
}

static void end(machine *m, disk_end how)
{
    static const char *const verbs[] = {"stops", "is killed", "loses power"};
    static const sim_host_state states[] = {SIM_HOST_RUNNING, SIM_HOST_KILLED, SIM_HOST_OFF};
    sim_host_enter(m->process.host);
    sim_host_set_state(m->process.host, states[how]);
    if (how == DISK_CRASH && m->off_since == 0) {
        m->off_since = world_now();
    }
    if (m->relay == NULL) {
        return;
    }
    world_log("%s %s", m->label, verbs[how]);
    if (m->card != NULL) {
        card_begin_unmount(m->card, how);
    }
    tf_daemon_free(m->relay);
    if (m->card != NULL) {
        card_end_unmount(m->card, how);
    }
    if (how == DISK_STOP) {
        sim_host_set_state(m->process.host, SIM_HOST_KILLED);
    }
    m->relay = NULL;
    m->is_draining = false;
    m->admin = -1;
    REQUIRE(m->heap.live_blocks == 0);
    m->config.on_change(m->config.ctx);
}

static void read_reply(machine *m)
{
    char bytes[4096];
    ssize_t got = 0;
    while ((got = tf_os->recv(m->admin, bytes, sizeof(bytes))) > 0) {
        REQUIRE(evbuffer_add(m->reply, bytes, (size_t)got) == 0);
    }
    if (got == 0) {
        (void)tf_os->close(m->admin);
        m->admin = -1;
    }
}

static void run(void *ctx)
{
    machine *m = ctx;
    if (m->relay == NULL && m->holds == 0 && world_now() >= m->start_at) {
        start(m);
    }
    if (m->relay == NULL) {
        return;
    }
    if (m->card == NULL) {
        apply_weather(m);
        disk_advance(m->config.database, world_now());
    } else {
        card_mount(m->card); /* a relay without its store tries to open it */
    }
    run_ntp(m);
    tf_daemon_run(m->relay, 0);
    if (m->admin >= 0) {
        read_reply(m);
    }
    tf_node *node = tf_daemon_node(m->relay);
    if ((m->is_draining && tf_daemon_is_drained(m->relay)) || tf_daemon_needs_restart(m->relay)) {
        end(m, DISK_STOP);
    } else if (tf_node_inspect(node).awake || tf_hub_has_work(tf_hub_rpc(tf_node_inspect(node).hub))) {
        sim_host_wake_at(m->process.host, world_now());
    } else if (m->is_draining) {
        sim_host_wake_at(m->process.host, world_now() + 100 * TF_MS);
    }
}

static tf_time deadline(void *ctx)
{
    const machine *m = ctx;
    if (m->relay == NULL) {
        return m->holds == 0 ? m->start_at : TF_NEVER;
    }
    if (m->card == NULL) {
        return disk_deadline(m->config.database);
    }
    if (card_has_news(m->card)) {
        return world_now();
    }
    return m->ntp_at != 0 ? m->ntp_at : TF_NEVER;
}

static void enter(const machine *m)
{
    sim_host_enter(m->process.host);
    sim_host_wake_at(m->process.host, world_now());
    if (m->card == NULL) {
        disk_advance(m->config.database, world_now());
    }
}

void machine_hold(machine *m, disk_end how)
{
    m->holds++;
    if (how != DISK_STOP) {
        end(m, how);
    } else if (m->relay != NULL) {
        enter(m);
        tf_daemon_drain(m->relay);
        m->is_draining = true;
    }
}

void machine_release(machine *m, tf_time delay)
{
    m->holds--;
    m->start_at = world_now() + delay;
}

void machine_restart(machine *m, disk_end how, tf_time delay)
{
    machine_hold(m, how);
    machine_release(m, delay);
}

void machine_reload(machine *m)
{
    if (m->relay != NULL) {
        enter(m);
        REQUIRE(tf_daemon_reload(m->relay));
    }
}

void machine_delete_key(machine *m)
{
    char path[PATH_LEN];
    FORMAT(path, "%s/key", m->data);
    machine_restart(m, DISK_KILL, TF_SECOND);
    REQUIRE(unlink(path) == 0);
}

void machine_install_ntp(machine *m)
{
    m->config.clock_sources.lacks_ntp = false;
    sim_host_set_clock_sources(m->process.host, m->config.clock_sources);
    set_clock(m, 0);
}

void machine_set_clock_error(machine *m, int64_t error_ms)
{
    set_clock(m, error_ms);
    m->clock_set_at = world_now();
    m->is_clock_upset = error_ms != 0;
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

static void set_data_flag(machine *m)
{
    size_t count = 0;
    const config_key *key = tf_config_keys(&count);
    while (strcmp(key->name, "data") != 0) {
        key++;
    }
    REQUIRE(tf_config_new(&m->flags.values) == TF_OK && tf_config_set_flag(&m->flags, key, m->data, NULL) == TF_OK);
}

void machine_init(machine *m, const machine_config *config)
{
    *m = (machine){.config = *config, .process = {.run = run, .deadline = deadline, .ctx = m}, .admin = -1};
    FORMAT(m->label, "%s", config->label);
    FORMAT(m->data, "%s/%s", world_directory(), config->label);
    FORMAT(m->file, "%s/%s.conf", world_directory(), config->label);
    set_data_flag(m);
    tf_test_heap_init(&m->heap);
    world_add(&m->process, &m->heap.mem);
    sim_host_set_clock_sources(m->process.host, config->clock_sources);
    sim_host_enter(m->process.host);
    m->reply = evbuffer_new();
    REQUIRE(m->reply != NULL && tf_log_new_callback(&m->log, TF_LOG_INFO, on_log, m) == TF_OK);
    tf_log_set_burst(m->log, UINT_MAX);
    if (config->database == NULL) {
        m->card = card_new(m->label, NULL);
    }
    apply_weather(m);
}

void machine_scrap(machine *m)
{
    machine_hold(m, DISK_CRASH);
    card_free(m->card);
    tf_config_free(m->flags.values);
    tf_log_free(m->log);
    evbuffer_free(m->reply);
}

void machine_attach(machine *m, sim_host *host)
{
    if (m->loopback == NULL) {
        m->loopback = sim_interface_new(m->process.host, "lo");
        sim_interface_set_address(m->loopback, INADDR_LOOPBACK);
    }
    sim_interface *other = sim_interface_new(host, "lo");
    sim_interface_set_address(other, INADDR_LOOPBACK + ++m->neighbors);
    world_connect(other, m->loopback);
}

/* -- images -------------------------------------------------------------------------------------------------------- */

/* Without its folders. */
static void copy_directory(const char *from, const char *to)
{
    char path[2 * PATH_LEN];
    struct stat file;
    size_t len = 0;
    world_remove_tree(to);
    DIR *directory = opendir(from);
    REQUIRE(directory != NULL && mkdir(to, 0700) == 0);
    for (const struct dirent *entry; (entry = readdir(directory)) != NULL;) {
        FORMAT(path, "%s/%s", from, entry->d_name);
        if (stat(path, &file) == 0 && S_ISREG(file.st_mode)) {
            char *bytes = world_read_file(path, &len);
            FORMAT(path, "%s/%s", to, entry->d_name);
            world_write_file(path, tf_slice_of(bytes, len));
            free(bytes);
        }
    }
    (void)closedir(directory);
}

static void change_card(machine *m, const char *store)
{
    machine_restart(m, DISK_CRASH, TF_SECOND);
    card_free(m->card);
    m->taken = 0;
    m->card = card_new(m->label, store);
    apply_weather(m);
}

void machine_save(machine *m, const char *image)
{
    char store[PATH_LEN];
    FORMAT(store, "%s/store", image);
    copy_directory(m->data, image);
    card_save(m->card, store);
}

void machine_load(machine *m, const char *image)
{
    char store[PATH_LEN];
    FORMAT(store, "%s/store", image);
    change_card(m, store);
    copy_directory(image, m->data);
}

void machine_wipe_store(machine *m)
{
    change_card(m, NULL);
}

void machine_restore(machine *m, const char *image)
{
    char store[PATH_LEN];
    char backup[PATH_LEN];
    char why[TF_WHY_MAX];
    tf_manifest manifest;
    static tf_check_report damage;
    FORMAT(store, "%s/store", image);
    FORMAT(backup, "%s/backup", image);
    sim_host_enter(m->process.host);
    const tf_backup_config config = {.store = store, .backup = backup, .mem = tf_edge_mem(), .rand = tf_edge_rand()};
    if (tf_backup_write(&config, &manifest, &damage, why) != TF_OK) {
        world_fail("backup: %s", why);
    }
    world_remove_tree(store);
    if (tf_backup_restore(&config, &manifest, why) != TF_OK) {
        world_fail("restore: %s", why);
    }
    change_card(m, store);
}

/* -- the admin socket ---------------------------------------------------------------------------------------------- */

bool machine_request(machine *m, const char *request)
{
    char text[256];
    if (m->relay == NULL || m->admin >= 0) {
        return false;
    }
    FORMAT(text, "%s HTTP/1.0\r\n\r\n", request);
    enter(m);
    (void)evbuffer_drain(m->reply, evbuffer_get_length(m->reply));
    m->admin = tf_daemon_connect_admin(m->relay);
    REQUIRE(m->admin >= 0 && tf_os->send(m->admin, text, strlen(text)) == (ssize_t)strlen(text));
    return true;
}

bool machine_take_reply(machine *m, json_t **out)
{
    if (m->admin >= 0) {
        return false;
    }
    REQUIRE(evbuffer_add(m->reply, "", 1) == 0);
    const char *body = strstr((const char *)evbuffer_pullup(m->reply, -1), "\r\n\r\n");
    *out = body != NULL ? json_loads(body, JSON_DECODE_INT_AS_REAL, NULL) : NULL; /* some exceed 63 bits */
    return true;
}

json_t *machine_ask(machine *m, const char *request)
{
    json_t *reply = NULL;
    const tf_time limit = world_now() + MINUTE;
    if (machine_request(m, request)) {
        while (!machine_take_reply(m, &reply)) {
            REQUIRE(world_now() < limit);
            world_run(TF_MS);
        }
    }
    return reply;
}
