"""The client, relay, mesh member, vehicle and depot of release 0.3 work with this build's (tests/compat/README.md)."""
# takes long
# only in: all
import lib
import release_wire

lib.main(release_wire.tests("0.3"))
