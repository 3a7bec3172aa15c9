#include "node/store/postgres/libpq.h"

#include <dlfcn.h>
#include <pthread.h>
#include <string.h>

tf_libpq_functions tf_libpq;

static char failure[TF_WHY_MAX];

static bool find(void *library, const char *name, void *pointer)
{
    void *function = dlsym(library, name);
    memcpy(pointer, (const void *)&function, sizeof(function));
    return function != NULL;
}

static void load(void)
{
    void *library = dlopen("libpq.so.5", RTLD_NOW);
    bool is_whole = library != NULL;
#define TF_X(name) is_whole = is_whole && find(library, "PQ" #name, (void *)&tf_libpq.name);
    TF_LIBPQ_FUNCTIONS(TF_X)
#undef TF_X
    if (!is_whole) {
        (void)tf_why(failure, "PostgreSQL needs libpq 14 or later: %s", dlerror());
        return;
    }
    (void)find(library, "SSL_pending", (void *)&tf_libpq.ssl_pending);
}

tf_err tf_libpq_load(char why[TF_WHY_MAX])
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    (void)pthread_once(&once, load);
    return failure[0] == '\0' ? TF_OK : tf_why(why, "%s", failure);
}
