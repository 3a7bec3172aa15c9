/* A preloaded library that lets a test move a program's clocks, hold its disk I/O, and imitate an older or
 * restricted system (integration/machine.py). */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/timex.h>
#include <time.h>
#include <unistd.h>
#include <unwind.h>

/* The file named by TF_MACHINE. */
static struct {
    _Atomic int64_t stepped_s; /* added to the wall clock */
    _Atomic int64_t passed_s;  /* added to the wall clock and the boot clock */
    _Atomic int64_t holds_reads;
    _Atomic int64_t reads_held;
    _Atomic int64_t holds_syncs;
    _Atomic int64_t bad_inode; /* unless 0: reads of this file fail at bad_offset */
    _Atomic int64_t bad_offset;
    _Atomic int64_t syncs;           /* calls of fdatasync and fsync so far */
    _Atomic int64_t refuses_devices; /* as Linux before 5.7 does without CAP_NET_RAW */
    _Atomic int64_t thread_error;    /* unless 0: the result of pthread_create */
    _Atomic int64_t moves_timers;    /* passed_s also applies to the timers of libevent */
    _Atomic int64_t fails_syncs;     /* fdatasync reports EIO */
    _Atomic int64_t is_synchronized; /* as systemd-timesyncd reports it */
    _Atomic int64_t has_rtc;         /* a hardware clock agrees with the wall clock */
    _Atomic int64_t boot;            /* unless 0: the boot id */
    _Atomic int64_t has_chrony;      /* only the kernel knows that the clock is synchronized */
    _Atomic int64_t uptime_s;        /* with `boot`, unless 0: in /proc/uptime */
    _Atomic int64_t sync_us;         /* added to the time of each sync; under a second */
} unset, *control = &unset;

/* As a sandbox does. Every commit then ends in fdatasync, where it can be held. */
static void refuse_io_uring(void)
{
    struct sock_filter rules[] = {BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
                                  BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_io_uring_setup, 0, 1),
                                  BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EPERM),
                                  BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW)};
    struct sock_fprog filter = {sizeof(rules) / sizeof(rules[0]), rules};
    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0 || prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter) != 0) {
        abort();
    }
}

__attribute__((constructor)) static void attach(void)
{
    const char *path = getenv("TF_MACHINE");
    int fd = path == NULL ? -1 : open(path, O_RDWR | O_CLOEXEC);
    control = mmap(NULL, sizeof(*control), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (control == MAP_FAILED) {
        abort();
    }
    (void)close(fd);
    refuse_io_uring();
}

typedef struct caller_search {
    const void *own_base;
    int frames_left;
    int is_libevent;
} caller_search;

static _Unwind_Reason_Code examine_frame(struct _Unwind_Context *frame, void *ctx)
{
    caller_search *search = ctx;
    Dl_info info;
    if (dladdr((const void *)_Unwind_GetIP(frame), &info) == 0) {
        return _URC_END_OF_STACK;
    }
    if (search->own_base == NULL || search->own_base == info.dli_fbase) {
        search->own_base = info.dli_fbase;
        return _URC_NO_REASON;
    }
    search->is_libevent = strstr(info.dli_fname, "libevent") != NULL;
    return search->is_libevent || --search->frames_left == 0 ? _URC_END_OF_STACK : _URC_NO_REASON;
}

/* Other users of the monotonic clock pass its times to the kernel. A sanitizer's interceptor may stand in between. */
static int is_called_by_libevent(void)
{
    caller_search search = {.frames_left = 2};
    (void)_Unwind_Backtrace(examine_frame, &search);
    return search.is_libevent;
}

static int moved_clock(clockid_t clock, struct timespec *out)
{
    int result = (int)syscall(SYS_clock_gettime, clock, out);
    out->tv_sec += clock == CLOCK_REALTIME ? control->stepped_s : 0;
    out->tv_sec += clock == CLOCK_REALTIME || clock == CLOCK_BOOTTIME ? control->passed_s : 0;
    const int is_monotonic = clock == CLOCK_MONOTONIC || clock == CLOCK_MONOTONIC_COARSE;
    if (is_monotonic && control->moves_timers && is_called_by_libevent()) {
        out->tv_sec += control->passed_s;
    }
    return result;
}

static ssize_t held_read(int fd, void *out, size_t len, int64_t offset)
{
    control->reads_held += control->holds_reads;
    while (control->holds_reads != 0) {
        (void)nanosleep(&(struct timespec){.tv_nsec = 1000000}, NULL);
    }
    struct stat file;
    if (control->bad_inode != 0 && offset <= control->bad_offset && control->bad_offset < offset + (int64_t)len &&
        fstat(fd, &file) == 0 && (int64_t)file.st_ino == control->bad_inode) {
        errno = EIO;
        return -1;
    }
    return syscall(SYS_pread64, fd, out, len, offset);
}

static void begin_sync(void)
{
    control->syncs++;
    if (control->sync_us != 0) {
        (void)nanosleep(&(struct timespec){.tv_nsec = (long)control->sync_us * 1000}, NULL);
    }
}

static int held_sync(int fd)
{
    begin_sync();
    while (control->holds_syncs != 0) {
        (void)nanosleep(&(struct timespec){.tv_nsec = 1000000}, NULL);
    }
    if (control->fails_syncs != 0) {
        errno = EIO;
        return -1;
    }
    return (int)syscall(SYS_fdatasync, fd);
}

static int counted_sync(int fd)
{
    begin_sync();
    return (int)syscall(SYS_fsync, fd);
}

static int refused_option(int fd, int level, int option, const void *value, socklen_t len)
{
    if (control->refuses_devices != 0 && level == SOL_SOCKET && option == SO_BINDTODEVICE) {
        errno = EPERM;
        return -1;
    }
    return (int)syscall(SYS_setsockopt, fd, level, option, value, len);
}

static int refused_thread(pthread_t *out, const pthread_attr_t *attributes, void *(*run)(void *), void *argument)
{
    typeof(pthread_create) *create = __extension__(typeof(create)) dlsym(RTLD_NEXT, "pthread_create");
    return control->thread_error != 0 ? (int)control->thread_error : create(out, attributes, run, argument);
}

static int imitated_access(const char *path, int mode)
{
    if (strcmp(path, "/run/systemd/timesync/synchronized") == 0) {
        errno = ENOENT;
        return control->is_synchronized != 0 ? 0 : -1;
    }
    return faccessat(AT_FDCWD, path, mode, 0);
}

static int imitated_adjtimex(struct timex *state)
{
    state->status = control->has_chrony != 0 ? 0 : STA_UNSYNC;
    return control->has_chrony != 0 ? TIME_OK : TIME_ERROR;
}

#ifdef __GLIBC__
static FILE *file_with(int64_t number)
{
    FILE *file = fmemopen(NULL, 32, "w+");
    if (file == NULL || fprintf(file, "%lld\n", (long long)number) < 0 || fseek(file, 0, SEEK_SET) != 0) {
        abort();
    }
    return file;
}

/* By default it is over a year, so that no test's time off resembles it by chance. */
static FILE *uptime_file(void)
{
    struct timespec now = {.tv_sec = (time_t)control->uptime_s};
    if (control->uptime_s == 0) {
        (void)syscall(SYS_clock_gettime, CLOCK_BOOTTIME, &now);
        now.tv_sec += (time_t)400 * 24 * 3600;
    }
    FILE *file = fmemopen(NULL, 32, "w+");
    if (file == NULL || fprintf(file, "%lld.%02ld\n", (long long)now.tv_sec, now.tv_nsec / 10000000) < 0 ||
        fseek(file, 0, SEEK_SET) != 0) {
        abort();
    }
    return file;
}

static FILE *imitated_open(const char *path, const char *mode)
{
    if (strcmp(path, "/sys/class/rtc/rtc0/since_epoch") == 0) {
        struct timespec now = {0};
        (void)moved_clock(CLOCK_REALTIME, &now);
        return file_with(control->has_rtc != 0 ? now.tv_sec : 0);
    }
    if (control->boot != 0 && strcmp(path, "/proc/sys/kernel/random/boot_id") == 0) {
        return file_with(control->boot);
    }
    if (control->boot != 0 && strcmp(path, "/proc/uptime") == 0) {
        return uptime_file();
    }
    typeof(fopen) *real = __extension__(typeof(real)) dlsym(RTLD_NEXT, "fopen64");
    return real(path, mode);
}
#endif

__attribute__((alias("imitated_access"), visibility("default"))) typeof(access) access;
__attribute__((alias("imitated_adjtimex"), visibility("default"))) typeof(adjtimex) adjtimex;
__attribute__((alias("refused_option"), visibility("default"))) typeof(setsockopt) setsockopt;
__attribute__((alias("refused_thread"), visibility("default"))) typeof(pthread_create) pthread_create;
__attribute__((alias("counted_sync"), visibility("default"))) typeof(fsync) fsync;
__attribute__((alias("held_sync"), visibility("default"))) typeof(fdatasync) fdatasync;
__attribute__((alias("moved_clock"), visibility("default"))) typeof(clock_gettime) clock_gettime;
#ifdef __GLIBC__
__attribute__((alias("held_read"), visibility("default"))) typeof(pread64) pread64;
__attribute__((alias("imitated_open"), visibility("default"))) typeof(fopen64) fopen64;
#else
__attribute__((alias("held_read"), visibility("default"))) typeof(pread) pread;
#endif
