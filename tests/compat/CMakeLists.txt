tf_program(frozen SOURCES frozen.c LINK tf_node)
