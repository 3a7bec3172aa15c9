#!/bin/sh
# The truck's command in outage.scenario.
twofold pub local orders tea
twofold-lab --now 'both truck cut'
if twofold pub local orders milk --timeout 1s; then exit 1; fi
twofold-lab --now heal
twofold pub local orders milk
