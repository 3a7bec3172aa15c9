/* Adapts Debian's static libraries to any Linux. Only a build with TF_STATIC has this file, and its linker redirects
 * each call of NAME to __wrap_NAME (.cmake/TwofoldStatic.cmake). */
#undef _TIME_BITS /* Debian 13 sets it for armhf, but the replaced stat functions are those with a 32-bit time_t */

#include <errno.h>
#include <fcntl.h>
#include <openssl/crypto.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "paths/system.h"

/* The machine's openssl.cnf belongs to another OpenSSL. It may name providers and engines, which this one cannot load.
 * The priority follows that of handshake/openssl_exit.c, which must initialize OpenSSL first. */
__attribute__((constructor(102))) static void ignore_openssl_config(void)
{
    (void)OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG, NULL);
}

/* Debian's OpenSSL looks only in /usr/lib/ssl. SSL_CERT_FILE still takes precedence. */
const char *tf_bundled_cert_file(void) __asm__("__wrap_X509_get_default_cert_file");
const char *tf_bundled_cert_file(void)
{
    static const char *const files[] = {
        "/etc/ssl/certs/ca-certificates.crt", /* Debian, Arch, Yocto, Buildroot */
        "/etc/pki/tls/certs/ca-bundle.crt",   /* Red Hat */
        "/etc/ssl/ca-bundle.pem",             /* SUSE */
        "/etc/ssl/cert.pem",                  /* Alpine, OpenWrt */
    };
    for (size_t i = 0; i < sizeof(files) / sizeof(files[0]); i++) {
        if (access(files[i], R_OK) == 0) {
            return files[i];
        }
    }
    return files[0];
}

/* libevent uses these two, which would make the shared library need glibc 2.36 instead of 2.34. */
void tf_bundled_random_bytes(void *out, size_t len) __asm__("__wrap_arc4random_buf");
void tf_bundled_random_bytes(void *out, size_t len)
{
    tf_real_system.random(out, len);
}

uint32_t tf_bundled_random(void) __asm__("__wrap_arc4random");
uint32_t tf_bundled_random(void)
{
    uint32_t value = 0;
    tf_real_system.random(&value, sizeof(value));
    return value;
}

/* On amd64, libevent and zstd are compiled for programs, and expect stderr to lie in their own file. */
__attribute__((visibility("hidden"))) FILE *tf_bundled_stderr __asm__("__wrap_stderr");
extern FILE *tf_glibc_stderr __asm__("__real_stderr");

__attribute__((constructor(102))) static void copy_stderr(void)
{
    tf_bundled_stderr = tf_glibc_stderr;
}

#if __TIMESIZE == 32
/* With a 32-bit time_t, stat fails for a file that was touched after January 2038. A clock that was once wrong would
 * thus lock the relay out of its key and SQLite out of its database. These report the last possible time instead. */
static struct timespec clamped(struct statx_timestamp time)
{
    int64_t seconds = time.tv_sec > INT32_MAX ? INT32_MAX : time.tv_sec;
    return (struct timespec){(time_t)(seconds < INT32_MIN ? INT32_MIN : seconds), (long)time.tv_nsec};
}

int tf_glibc_fstatat(int directory, const char *path, struct stat *out, int flags) __asm__("__real_fstatat64");
int tf_bundled_fstatat(int directory, const char *path, struct stat *out, int flags) __asm__("__wrap_fstatat64");
int tf_bundled_fstatat(int directory, const char *path, struct stat *out, int flags)
{
    struct statx wide;
    int result = tf_glibc_fstatat(directory, path, out, flags);
    if (result == 0 || errno != EOVERFLOW) {
        return result;
    }
    if (syscall(SYS_statx, directory, path, flags | AT_NO_AUTOMOUNT, STATX_BASIC_STATS, &wide) != 0) {
        return -1;
    }
    *out = (struct stat){.st_dev = makedev(wide.stx_dev_major, wide.stx_dev_minor),
                         .st_ino = wide.stx_ino,
                         .st_mode = wide.stx_mode,
                         .st_nlink = wide.stx_nlink,
                         .st_uid = wide.stx_uid,
                         .st_gid = wide.stx_gid,
                         .st_rdev = makedev(wide.stx_rdev_major, wide.stx_rdev_minor),
                         .st_size = (off_t)wide.stx_size,
                         .st_blksize = (blksize_t)wide.stx_blksize,
                         .st_blocks = (blkcnt_t)wide.stx_blocks,
                         .st_atim = clamped(wide.stx_atime),
                         .st_mtim = clamped(wide.stx_mtime),
                         .st_ctim = clamped(wide.stx_ctime)};
    return 0;
}

int tf_bundled_stat(const char *path, struct stat *out) __asm__("__wrap_stat64");
int tf_bundled_stat(const char *path, struct stat *out)
{
    return tf_bundled_fstatat(AT_FDCWD, path, out, 0);
}

int tf_bundled_lstat(const char *path, struct stat *out) __asm__("__wrap_lstat64");
int tf_bundled_lstat(const char *path, struct stat *out)
{
    return tf_bundled_fstatat(AT_FDCWD, path, out, AT_SYMLINK_NOFOLLOW);
}

int tf_bundled_fstat(int fd, struct stat *out) __asm__("__wrap_fstat64");
int tf_bundled_fstat(int fd, struct stat *out)
{
    return tf_bundled_fstatat(fd, "", out, AT_EMPTY_PATH);
}
#endif
