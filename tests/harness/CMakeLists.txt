# Peers that do not keep to what is fair, and many at once: for tests/integration.
tf_program(tf-hostile SOURCES hostile.c hostile_acts.c hostile_clients.c hostile_peer.c LINK tf_node)
# The fault injectors of the lab as programs that take commands.
tf_program(tf-forwarder SOURCES command.c forwarder.c forwarder_control.c LINK tf_impair)
tf_program(tf-path SOURCES command.c path.c path_command.c LINK tf_impair)
# The blocking client of the shared library, one call per input line.
tf_program(tf-blocking SOURCES blocking.c LINK twofold::twofold)
# Prints the settings of a configuration file.
tf_program(tf-settings SOURCES settings.c LINK tf_app)
