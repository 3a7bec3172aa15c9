# The sources of the public functions, relative to node/.
set(TF_API_SOURCES
    api/bridge.c
    api/enroll.c
    api/error.c
    api/event.c
    api/named.c
    api/node.c
    api/notifier.c
    api/objects.c
    api/peer.c
    api/relay.c
    api/relay_inbox.c
    api/relay_outbox.c
    api/relay_signals.c
    api/relay_thread.c
    api/state.c
)
