/* libpq is loaded at its first use. With the libraries that it needs, loading it takes a third of the time of a short
 * command such as `twofold pub`. */
#ifndef TF_NODE_STORE_POSTGRES_LIBPQ_H
#define TF_NODE_STORE_POSTGRES_LIBPQ_H

#include <libpq-fe.h>

#include "node/sys/why.h"

/* Without their prefix PQ. */
#define TF_LIBPQ_FUNCTIONS(X)                                                                                          \
    X(backendPID)                                                                                                      \
    X(clear)                                                                                                           \
    X(connectdb)                                                                                                       \
    X(conninfo)                                                                                                        \
    X(conninfoFree)                                                                                                    \
    X(conninfoParse)                                                                                                   \
    X(consumeInput)                                                                                                    \
    X(enterPipelineMode)                                                                                               \
    X(errorMessage)                                                                                                    \
    X(finish)                                                                                                          \
    X(flush)                                                                                                           \
    X(freemem)                                                                                                         \
    X(getlength)                                                                                                       \
    X(getResult)                                                                                                       \
    X(getvalue)                                                                                                        \
    X(host)                                                                                                            \
    X(isBusy)                                                                                                          \
    X(nfields)                                                                                                         \
    X(notifies)                                                                                                        \
    X(ntuples)                                                                                                         \
    X(pipelineSync)                                                                                                    \
    X(port)                                                                                                            \
    X(resultErrorField)                                                                                                \
    X(resultMemorySize)                                                                                                \
    X(resultStatus)                                                                                                    \
    X(sendPrepare)                                                                                                     \
    X(sendQuery)                                                                                                       \
    X(sendQueryParams)                                                                                                 \
    X(sendQueryPrepared)                                                                                               \
    X(serverVersion)                                                                                                   \
    X(setnonblocking)                                                                                                  \
    X(setNoticeProcessor)                                                                                              \
    X(setNoticeReceiver)                                                                                               \
    X(socket)                                                                                                          \
    X(sslStruct)                                                                                                       \
    X(status)

typedef struct tf_libpq_functions {
#define TF_X(name) typeof(PQ##name) *(name);
    TF_LIBPQ_FUNCTIONS(TF_X)
#undef TF_X
    int (*ssl_pending)(const void *ssl); /* of libpq's OpenSSL, which may be another version; NULL: it has none */
} tf_libpq_functions;

/* Valid once tf_libpq_load has succeeded. */
extern tf_libpq_functions tf_libpq;

/* Any thread may call it, repeatedly. TF_ERR_USAGE: libpq is missing or too old. */
TF_MUST_CHECK tf_err tf_libpq_load(char why[TF_WHY_MAX]);

#endif
