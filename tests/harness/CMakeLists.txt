# Peers that do not keep to what is fair, and many at once: for tests/integration.
tf_program(tf-hostile SOURCES hostile.c hostile_acts.c hostile_clients.c hostile_peer.c LINK tf_node)
