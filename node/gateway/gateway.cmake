tf_require(JANSSON libjansson-dev jansson>=2.13)

# Debian ships no pkg-config file for these two.
foreach(name wslay http_parser)
    find_library(TF_LIB_${name} ${name})
    if(NOT TF_LIB_${name})
        string(REPLACE "_" "-" package lib${name}-dev)
        message(FATAL_ERROR "The library ${name} is missing. On Debian 12: apt-get install ${package}")
    endif()
endforeach()

tf_library(tf_gateway
    SOURCES
        gateway/activity.c
        gateway/conn.c
        gateway/gateway.c
        gateway/join.c
        gateway/join_port.c
        gateway/json.c
        gateway/native.c
        gateway/output.c
        gateway/phoenix.c
        gateway/position.c
        gateway/request.c
        gateway/send.c
        gateway/send_queue.c
        gateway/settings.c
        gateway/token.c
        gateway/token_secret.c
        gateway/users.c
        http/base64.c
        http/socket.c
        http/upgrade.c
        http/websocket.c
    LINK
        tf_app
        PkgConfig::JANSSON
        ${TF_LIB_wslay}
        ${TF_LIB_http_parser}
)
