# Parts of the twofold program that are not in libtwofold.
tf_library(tf_app
    SOURCES
        admin/admin.c
        admin/ref_line.c
        admin/socket.c
        config/config.c
        config/config_check.c
        config/config_gateway.c
        config/config_keys.c
        config/config_parse.c
        config/config_report.c
        config/config_section.c
        config/config_value.c
        config/config_warn.c
        config/secret.c
        http/http.c
        http/server.c
        spool/spool.c
        spool/spool_state.c
    LINK
        tf_node
        PkgConfig::INIH
)

include(gateway/gateway.cmake)

tf_library(tf_cli SOURCES cli/ping_report.c cli/serve_child.c cli/stats.c LINK tf_app)

tf_program(twofold
    SOURCES
        cli/admin_get.c
        cli/backup.c
        cli/call.c
        cli/cat.c
        cli/channel.c
        cli/connect.c
        cli/data.c
        cli/data_owner.c
        cli/help.c
        cli/keys.c
        cli/main.c
        cli/options.c
        cli/outlet.c
        cli/output.c
        cli/ping.c
        cli/pub.c
        cli/pub_input.c
        cli/pub_refused.c
        cli/pub_spool.c
        cli/ref.c
        cli/relay.c
        cli/relay_gateway.c
        cli/relay_policy.c
        cli/serve.c
        cli/store.c
        cli/streams.c
        cli/sub.c
        cli/sub_wait.c
        cli/token.c
    LINK
        tf_cli
        tf_gateway
        tf_node
)
install(TARGETS twofold RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR})
