#include "tests/sim/fleet/card.h"

#include <stdlib.h>
#include <sys/stat.h>

#include "node/store/disk/disk_internal.h"
#include "node/sys/edge_mem.h"
#include "tests/sim/fleet/world.h"
#include "tests/sim/nodes/disk_files.h"
#include "tests/sim/nodes/threads.h"
#include "tests/support/files_vfs.h"

#define FILES_MAX 1024u /* in one folder */

struct card {
    disk disk; /* only its name, weather and randomness are used */
    disk_files files;
    tf_files_table functions;
    tf_files table;
    tf_files_vfs *vfs;
    tf_disk_store *store; /* the relay's; NULL: not open */
    uint64_t capacity;
    uint64_t turns; /* of the store's state, at the last look */
};

static const char *const folders[] = {"", "log"};
static card *mounted;

/* -- images -------------------------------------------------------------------------------------------------------- */

static int compare_names(const void *a, const void *b)
{
    return strcmp(a, b);
}

static void copy_file(const tf_files *from, const tf_files *to, const char *name)
{
    tf_file *source = NULL;
    tf_file *target = NULL;
    uint64_t size = 0;
    size_t got = 0;
    REQUIRE(tf_files_open(from, name, TF_FILE_READ, &source) == TF_OK);
    REQUIRE(tf_files_open(to, name, TF_FILE_CREATE, &target) == TF_OK);
    REQUIRE(from->table->size(from->ctx, source, &size) == TF_OK);
    uint8_t *bytes = world_alloc((size_t)size + 1);
    REQUIRE(tf_files_read(from, source, 0, bytes, (size_t)size, &got) == TF_OK);
    REQUIRE(got == 0 || tf_files_write(to, target, 0, tf_slice_of(bytes, got)) == TF_OK);
    free(bytes);
    tf_files_close(from, source);
    tf_files_close(to, target);
}

static void copy_folder(const tf_files *from, const tf_files *to, const char *folder)
{
    static tf_file_name names[FILES_MAX];
    char name[PATH_LEN];
    size_t count = 0;
    if (from->table->list(from->ctx, folder, names, FILES_MAX, &count) == TF_ERR_CLOSED) {
        return;
    }
    REQUIRE(count <= FILES_MAX && (folder[0] == '\0' || to->table->make_dir(to->ctx, folder) == TF_OK));
    qsort(names, count, sizeof(names[0]), compare_names); /* the order in a real directory differs between runs */
    for (size_t i = 0; i < count; i++) {
        FORMAT(name, "%s%s%s", folder, folder[0] != '\0' ? "/" : "", names[i].text);
        copy_file(from, to, name);
    }
}

static void copy_image(card *c, const char *image, bool saves)
{
    tf_disk_files *directory = NULL;
    REQUIRE(tf_disk_files_new(&directory, image, tf_edge_mem()) == TF_OK);
    const tf_files real = tf_disk_files_get(directory);
    threads_hold(true);
    for (size_t i = 0; i < COUNT(folders); i++) {
        copy_folder(saves ? &c->files.inner : &real, saves ? &real : &c->files.inner, folders[i]);
    }
    threads_hold(false);
    tf_disk_files_free(directory);
}

void card_save(card *c, const char *image)
{
    REQUIRE(mkdir(image, 0700) == 0);
    tf_lossy_files_fail_at(c->files.lossy, UINT64_MAX, TF_LOSSY_ERROR, false);
    copy_image(c, image, true);
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

static bool measure(void *ctx, uint64_t *size, uint64_t *free_bytes)
{
    const card *c = TF_CONTAINER((disk_files *)ctx, card, files);
    *size = c->capacity;
    return c->functions.free_bytes(ctx, free_bytes) == TF_OK;
}

card *card_new(const char *name, const char *image)
{
    card *c = world_alloc(sizeof(*c));
    c->disk.name = name;
    tf_test_random_init(&c->disk.random, world_draw(UINT32_MAX));
    disk_files_init(&c->files, &c->disk);
    c->functions = *disk_files_get(&c->files).table;
    c->functions.measure = measure;
    c->table = (tf_files){&c->functions, &c->files};
    c->vfs = tf_files_vfs_new(name, c->table);
    if (image != NULL) {
        copy_image(c, image, false);
        tf_lossy_files_settle(c->files.lossy);
    }
    return c;
}

void card_free(card *c)
{
    if (c == mounted) {
        mounted = NULL;
    }
    if (c != NULL) {
        tf_files_vfs_free(c->vfs);
        disk_files_clear(&c->files);
        free(c);
    }
}

uint64_t card_store_bytes(card *c)
{
    tf_lossy_counts counts;
    tf_lossy_files_get_counts(c->files.lossy, &counts);
    return counts.bytes;
}

void card_set_weather(card *c, const disk_weather *weather, uint64_t capacity, uint64_t taken)
{
    tf_lossy_files_set_capacity(c->files.lossy, weather->full ? card_store_bytes(c) : capacity - taken);
    c->disk.weather = *weather;
    c->capacity = capacity;
}

/* The linker sends the relay's call of tf_disk_store_open to open_on_card. */
tf_err open_store(tf_disk_store **out, const tf_disk_store_config *config,
                  char why[TF_WHY_MAX]) __asm__("__real_tf_disk_store_open");
tf_err open_on_card(tf_disk_store **out, const tf_disk_store_config *config,
                    char why[TF_WHY_MAX]) __asm__("__wrap_tf_disk_store_open");

tf_err open_on_card(tf_disk_store **out, const tf_disk_store_config *config, char why[TF_WHY_MAX])
{
    tf_disk_store_config on_card = *config;
    on_card.directory = "";
    on_card.files = &mounted->table;
    on_card.vfs = mounted->disk.name;
    const tf_err err = open_store(out, &on_card, why);
    if (err == TF_OK) {
        mounted->store = *out;
    }
    return err;
}

/* A start that fails, or is only tried, closes the store while the card stays mounted. */
void close_store(tf_disk_store *store) __asm__("__real_tf_disk_store_close");
void close_on_card(tf_disk_store *store) __asm__("__wrap_tf_disk_store_close");

void close_on_card(tf_disk_store *store)
{
    if (mounted != NULL && mounted->store == store) {
        mounted->store = NULL;
    }
    close_store(store);
}

void card_mount(card *c)
{
    mounted = c;
}

bool card_has_news(card *c)
{
    if (c->store == NULL) { /* the relay has started on a full card */
        return false;
    }
    const uint64_t before = c->turns;
    c->turns = tf_disk_store_turns(c->store);
    return c->turns != before || tf_disk_store_has_news(c->store) || atomic_load(&c->store->reads_done);
}

void card_begin_unmount(card *c, disk_end how)
{
    if (how != DISK_STOP) {
        tf_lossy_files_stop_at(c->files.lossy, 0);
    }
    c->files.hurries = true;
    threads_hurry(&c->disk);
}

void card_end_unmount(card *c, disk_end how)
{
    c->store = NULL;
    c->files.hurries = false;
    if (how == DISK_KILL) {
        tf_lossy_files_kill(c->files.lossy);
    } else if (how == DISK_CRASH) {
        tf_lossy_files_crash(c->files.lossy, world_draw(UINT32_MAX));
    }
}
