# Whole nodes in virtual time (README.md). Code that only tests need belongs in tests/.
tf_library(tf_sim_support SOURCES bloat.c fault.c profile.c recording.c support.c trace.c LINK tf_proto)
tf_library(tf_sim_net
    SOURCES congestion.c host.c host_network.c host_socket.c host_tcp.c net.c net_bottleneck.c net_path.c net_stream.c tcp.c
    LINK tf_sim_support tf_paths
)
tf_library(tf_sim_cluster
    SOURCES
        cluster.c
        cluster_bearer.c
        cluster_node.c
        disk.c
        disk_slow.c
        slow_store.c
    LINK
        tf_sim_net
        tf_handshake
        tf_node
        tf_sim_support
)
