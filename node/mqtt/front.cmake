tf_library(tf_mqtt
    SOURCES
        mqtt/records.c
        mqtt/records_node.c
        mqtt/records_rows.c
    LINK
        tf_app
)
list(APPEND tf_fronts tf_mqtt)
