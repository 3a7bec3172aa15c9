# Benchmarks are built with the tests, so that they keep compiling, and run by hand (README.md).
tf_program(bench_blocking SOURCES bench_blocking.c measure.c LINK twofold::twofold)
target_link_options(bench_blocking PRIVATE LINKER:--enable-new-dtags) # so that LD_LIBRARY_PATH can select another build
tf_program(bench_codec SOURCES bench_codec.c LINK tf_proto tf_support)
tf_program(bench_commit SOURCES bench_commit.c measure.c LINK tf_node)
tf_program(bench_dedup SOURCES bench_dedup.c LINK tf_dedup tf_support)
tf_program(bench_refs SOURCES bench_refs.c LINK tf_ref_nodes)
tf_test(bench_refs unit 600 2000) # that tables and heap are back where they began
tf_program(bench_session SOURCES bench_session.c LINK tf_router tf_support)
tf_program(bench_keys SOURCES bench_keys.c measure.c LINK tf_handshake tf_support)
tf_program(bench_stream SOURCES bench_stream.c measure.c LINK tf_node)
tf_program(bench_store_layout
    SOURCES bench_store_layout.c bench_store_runs.c measure.c LINK tf_proto PkgConfig::SQLITE PkgConfig::XXHASH)
tf_program(bench_link SOURCES bench_link.c LINK tf_paths tf_support)
tf_program(tf-websocket-load SOURCES websocket_load.c LINK tf_node)
tf_program(tf-bridge SOURCES bridge.c LINK tf_node)
tf_program(tf-fleet SOURCES fleet.c measure.c LINK tf_node)
tf_program(tf-history SOURCES fleet_history.c LINK tf_node)
add_library(turns MODULE turns.c)
target_compile_definitions(turns PRIVATE _GNU_SOURCE)
target_compile_options(turns PRIVATE -fno-sanitize=all)
target_link_options(turns PRIVATE -fno-sanitize=all)
tf_program(tf-load SOURCES load.c load_idle.c load_pub.c load_replay.c load_sub.c acks.c measure.c LINK tf_node)
set_target_properties(tf-fleet tf-load PROPERTIES TF_WHOLE ON) # like the shared library

# The load generators for other brokers, of which `compare` uses those that could be built.
tf_program(peer-nats-raw SOURCES peers/nats_raw.c peers/peer.c acks.c measure.c LINK tf_proto PkgConfig::OPENSSL)
find_package(Threads REQUIRED)
pkg_check_modules(TF_LIBNATS QUIET IMPORTED_TARGET libnats)
if(TF_LIBNATS_FOUND)
    tf_program(peer-nats-lib SOURCES peers/nats_lib.c peers/peer.c acks.c measure.c
        LINK tf_proto PkgConfig::TF_LIBNATS PkgConfig::OPENSSL Threads::Threads)
endif()
pkg_check_modules(TF_LIBMOSQUITTO QUIET IMPORTED_TARGET libmosquitto)
if(TF_LIBMOSQUITTO_FOUND)
    tf_program(peer-mosquitto SOURCES peers/mosquitto.c peers/peer.c acks.c measure.c
        LINK tf_app PkgConfig::TF_LIBMOSQUITTO PkgConfig::OPENSSL)
endif()

# Acked messages, for `acked`. Before 3.4 libnats has no callback for acks.
if(TF_LIBNATS_FOUND AND TF_LIBNATS_VERSION VERSION_GREATER_EQUAL 3.4)
    tf_program(peer-jetstream SOURCES peers/jetstream.c peers/peer.c acks.c measure.c
        LINK tf_proto PkgConfig::TF_LIBNATS PkgConfig::OPENSSL Threads::Threads)
endif()
pkg_check_modules(TF_HIREDIS QUIET IMPORTED_TARGET hiredis)
if(TF_HIREDIS_FOUND)
    tf_program(peer-redis SOURCES peers/redis.c peers/peer.c acks.c measure.c
        LINK tf_proto PkgConfig::TF_HIREDIS PkgConfig::OPENSSL)
endif()
if(TARGET PkgConfig::LIBPQ)
    tf_program(peer-postgres SOURCES peers/postgres.c measure.c LINK tf_postgres PkgConfig::LIBPQ)
    tf_program(peer-insert SOURCES peers/insert.c measure.c LINK PkgConfig::LIBPQ)
endif()
