# Whole nodes in virtual time (README.md). No Check in here: twofold-lab links these, too.
tf_library(tf_sim_support SOURCES bloat.c support.c LINK tf_proto)
# Apart from the rest, which does not link the product's edges.
tf_library(tf_lossy_files
    SOURCES
        files_vfs.c
        files_vfs_lock.c
        lossy_disk.c
        lossy_files.c
        lossy_inode.c
        lossy_names.c
    LINK
        tf_node
        tf_sim_support
)
tf_library(tf_sim_net SOURCES congestion.c net.c net_bottleneck.c net_path.c net_stream.c tcp.c LINK tf_sim_support)
# Threads as coroutines: who links it has these in place of the C library's (threads.h).
tf_library(tf_sim_threads SOURCES threads.c threads_calls.c LINK tf_sim_support)
foreach(call pthread_create pthread_join pthread_mutex_init pthread_mutex_destroy pthread_mutex_lock pthread_mutex_unlock
             pthread_cond_init pthread_cond_destroy pthread_cond_wait pthread_cond_timedwait pthread_cond_signal
             pthread_cond_broadcast sched_yield nanosleep clock_gettime)
    target_link_options(tf_sim_threads PUBLIC LINKER:--wrap=${call})
endforeach()
tf_library(tf_sim_disk
    SOURCES
        disk.c
        disk_files.c
        disk_real.c
        disk_slow.c
        slow_store.c
    LINK
        tf_sim_threads
        tf_lossy_files
        tf_node
        tf_sim_support
)
tf_library(tf_sim_nodes
    SOURCES
        bearer.c
        bearer_datagram.c
        bearer_dial.c
        bearer_older.c
        bearer_stream.c
        bearer_uplinks.c
        cluster.c
        cluster_node.c
        mesh.c
        mesh_call.c
    LINK
        tf_sim_net
        tf_sim_disk
        tf_handshake
        tf_node
        tf_sim_support
)
