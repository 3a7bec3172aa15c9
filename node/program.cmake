# Parts of the twofold program that are not in libtwofold.
tf_require(JANSSON libjansson-dev jansson>=2.13)

# Debian ships no pkg-config file for these two.
foreach(name wslay http_parser)
    find_library(TF_LIB_${name} ${name})
    if(NOT TF_LIB_${name})
        string(REPLACE "_" "-" package lib${name}-dev)
        message(FATAL_ERROR "The library ${name} is missing. On Debian 12: apt-get install ${package}")
    endif()
endforeach()

include(admin/page.cmake)

tf_library(tf_app
    SOURCES
        admin/access.c
        admin/admin.c
        admin/front.c
        admin/metrics.c
        admin/metrics_node.c
        admin/ref_line.c
        admin/socket.c
        admin/status.c
        admin/status_fleet.c
        config/config.c
        config/config_bridge.c
        config/config_broker.c
        config/config_check.c
        config/config_deny.c
        config/config_gateway.c
        config/config_keys.c
        config/config_mosquitto.c
        config/config_mqtt.c
        config/config_mqtt_listener.c
        config/config_parse.c
        config/config_relays.c
        config/config_report.c
        config/config_section.c
        config/config_service.c
        config/config_ticket.c
        config/config_value.c
        config/config_warn.c
        config/secret.c
        front/connector.c
        front/front.c
        front/json.c
        front/listeners.c
        front/token.c
        front/token_key.c
        front/token_note.c
        front/token_secret.c
        front/users.c
        http/base64.c
        http/http.c
        http/server.c
        http/socket.c
        monitor/channels.c
        monitor/events.c
        monitor/expiries.c
        monitor/fleet.c
        monitor/health.c
        monitor/peers.c
        monitor/sightings.c
        monitor/summary.c
        monitor/waiting.c
        mqtt/codec/meta.c
        mqtt/codec/packet.c
        mqtt/codec/properties.c
        mqtt/codec/topic.c
        mqtt/codec/trie.c
        tunnel/bridge.c
        tunnel/tcp_service.c
        tunnel/udp_bridge.c
        tunnel/udp_port.c
    LINK
        tf_node
        PkgConfig::INIH
        PkgConfig::JANSSON
        ${TF_LIB_http_parser}
)

# A front end with a library of its own adds it to tf_fronts.
file(GLOB front_files CONFIGURE_DEPENDS */front.cmake)
foreach(file ${front_files})
    include(${file})
endforeach()
include(store/postgres/postgres.cmake)

tf_library(tf_daemon
    SOURCES
        relay/bridging.c
        relay/delete_sent.c
        mqtt/disk_fit.c
        relay/disk_fit.c
        relay/enroll.c
        relay/enrollment/changes.c
        relay/enrollment/enrollment.c
        relay/enrollment/listing.c
        relay/enrollment/report.c
        relay/enrollment/roll_call.c
        relay/enrollment/rollback.c
        relay/enrollment/shedding.c
        relay/fronts.c
        relay/key_history.c
        relay/load.c
        relay/moved.c
        relay/policy.c
        relay/relay.c
        relay/store.c
    LINK
        ${tf_fronts}
        tf_postgres
)

tf_library(tf_cli SOURCES cli/output.c cli/ping_report.c cli/report.c cli/serve_child.c cli/stats.c LINK tf_app)

tf_program(twofold
    SOURCES
        cli/admin_get.c
        cli/backup.c
        cli/call.c
        cli/cat.c
        cli/channel.c
        cli/check.c
        cli/completion.c
        cli/connect.c
        cli/data.c
        cli/data_owner.c
        cli/doctor.c
        cli/doctor_probe.c
        cli/doctor_report.c
        cli/enroll.c
        cli/forward.c
        cli/help.c
        cli/invite.c
        cli/keys.c
        cli/main.c
        cli/operands.c
        cli/options.c
        cli/outlet.c
        cli/peer.c
        cli/ping.c
        cli/progress.c
        cli/pub.c
        cli/pub_input.c
        cli/pub_refused.c
        cli/pub_spool.c
        cli/ref.c
        cli/relay.c
        cli/relay_flags.c
        cli/relay_local.c
        cli/relay_notify.c
        cli/reload.c
        cli/remote.c
        cli/restored_fleet.c
        cli/serve.c
        cli/status.c
        cli/status_text.c
        cli/store.c
        cli/store_copy.c
        cli/streams.c
        cli/sub.c
        cli/sub_exec.c
        cli/sub_wait.c
        cli/token.c
    LINK
        tf_cli
        tf_daemon
        tf_node
)
set_source_files_properties(cli/main.c PROPERTIES COMPILE_DEFINITIONS TF_COMMIT="${tf_commit}")
install(TARGETS twofold RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR})
