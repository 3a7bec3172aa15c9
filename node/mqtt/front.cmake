tf_library(tf_mqtt
    SOURCES
        mqtt/access.c
        mqtt/access_files.c
        mqtt/acl.c
        mqtt/lines.c
        mqtt/passwords.c
        mqtt/peers.c
        mqtt/records.c
        mqtt/records_node.c
        mqtt/records_rows.c
        mqtt/retained.c
        mqtt/retained_set.c
        mqtt/routes.c
    LINK
        tf_app
)
list(APPEND tf_fronts tf_mqtt)
