/* Only in the statically linked programs. The system's modules for users and groups belong to another C library, and can
 * crash this one. So it reads only /etc/passwd and /etc/group, which needs no module. */
#include <nss.h>

__attribute__((constructor)) static void use_only_files(void)
{
    (void)__nss_configure_lookup("passwd", "files");
    (void)__nss_configure_lookup("group", "files");
    (void)__nss_configure_lookup("initgroups", "files");
}
