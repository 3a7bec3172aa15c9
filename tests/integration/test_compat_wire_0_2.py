"""The client, relay and mesh member of release 0.2 work with this build's (tests/compat/README.md)."""
# only in: all
# takes long
import lib
import release_wire

lib.main(release_wire.tests("0.2"))
